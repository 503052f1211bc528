"""The manual's crontabs run in the environment of cron, and its mail has no secret."""

import re
import subprocess

import pytest
import trustme

import snapkit
from tests.conftest import DATA, ROOT, path_of
from tests.support.backup_keys import write_backup_keys
from tests.support.recipes import below, crontab, install_snapkit, recipe
from tests.support.shells import quoted

TOO_OLD = "prod: The newest good backup is "  # The served snapshot was taken more than 26 hours ago.


@pytest.fixture
def token(tmp_path):
    """Serve a cluster with mutual TLS, prepare a machine as steps 1 and 2 do, and return the token."""
    install_snapkit(tmp_path)
    write_backup_keys(tmp_path / "etc/snapkit")
    for folder in ("etc/nomad.d", "var/log", "var/lib/prometheus/node-exporter"):  # Packages create these.
        (tmp_path / folder).mkdir(parents=True)
    files, authority = tmp_path / "etc/nomad.d", trustme.CA()
    authority.cert_pem.write_to_path(str(files / "nomad-agent-ca.pem"))
    for name, owner in (("global-cli-nomad", "cli.global.nomad"), ("server", "127.0.0.1")):
        certificate = authority.issue_cert(owner)
        certificate.private_key_pem.write_to_path(str(files / f"{name}-key.pem"))
        certificate.cert_chain_pems[0].write_to_path(str(files / f"{name}.pem"))
    with snapkit.serve(
        path_of("v2.0.5/friday"),
        tls_cert=files / "server.pem",
        tls_key=files / "server-key.pem",
        tls_client_ca=files / "nomad-agent-ca.pem",
    ) as cluster:
        login = below(tmp_path, recipe("nightly-backups", "NOMAD_CACERT"))
        login = login.replace("https://10.0.0.5:4646", cluster.address).replace("…", cluster.token)
        (tmp_path / "etc/snapkit/env").write_text(login, encoding="utf-8")
        yield cluster.token


def mails(table, root):
    """Run each line once, and return its mail, or "". Debian's cron copies the variables into the headers."""
    variables = {"PATH": "/usr/bin:/bin", "SHELL": "/bin/sh", "HOME": str(root), "LOGNAME": "root"}
    variables |= {name: below(root, value) for name, value in table.variables.items()}
    headers = "".join(f"X-Cron-Env: <{name}={value}>\n" for name, value in variables.items())
    sent = []
    for line in table.commands:
        command = below(root, line).replace("/opt/nomad/data", quoted(DATA / "who-did-it/server"))
        done = subprocess.run(["/bin/sh", "-c", command], env=variables, capture_output=True, text=True, check=False)
        printed = done.stdout + done.stderr
        sent.append(printed and f"Subject: {command}\n{headers}\n{printed}")
    return sent


def test_the_crontab_for_a_directory(token, tmp_path):
    table = crontab("nightly-backups", "raft-log")
    table.variables["CHECK"] += " " + recipe("backup-scheduling", "--metrics").strip()
    fetch, check, monthly_check, test, audit_log = mails(table, tmp_path)

    assert (fetch, audit_log) == ("", "")
    assert [path.suffix for path in (tmp_path / "srv/backups/prod").iterdir()] == [".age"]
    for mail in (check, monthly_check, test):
        assert TOO_OLD in mail
        assert token not in mail
    metrics = (tmp_path / "var/lib/prometheus/node-exporter/snapkit.prom").read_text(encoding="utf-8")
    rules = recipe("backup-scheduling", "alert:") + recipe("fleet", "alert:")
    assert [name for name in re.findall(r"snapkit_fleet_\w+", rules) if f"\n{name}" not in metrics] == []


def test_the_crontab_for_a_bucket(token, s3, tmp_path):
    credentials = re.sub(r"(\w+)=…", lambda name: f"{name[1]}={s3.variables[name[1]]}", recipe("storage", "export AWS"))
    credentials += f"export AWS_ENDPOINT_URL={s3.address} AWS_EC2_METADATA_DISABLED=true\n"
    for name in ("env", "check.env"):
        with (tmp_path / "etc/snapkit" / name).open("a", encoding="utf-8") as file:
            file.write(credentials)
    fetch, *checks = mails(crontab("storage"), tmp_path)

    assert fetch == ""
    assert [name.endswith(".snap.age") for name in s3.names()] == [True]
    assert len(checks) == 3
    for mail in checks:
        assert TOO_OLD in mail
        assert token not in mail
        assert s3.variables["AWS_SECRET_ACCESS_KEY"] not in mail


def test_no_crontab_has_a_variable_that_can_be_secret():
    pages = [path.relative_to(ROOT / "docs").with_suffix("").as_posix() for path in (ROOT / "docs").rglob("*.md")]
    assert crontab(*pages).variables.keys() == {"MAILTO", "CHECK"}
