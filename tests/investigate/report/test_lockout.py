"""Pastes the report's lock-out into one shell, in its order, against an intruder on a real cluster."""

import base64
import html
import json
import os
import re
import shlex
import sys
import time

import pytest
import requests
from cryptography.hazmat.primitives.asymmetric import padding, rsa
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

import snapkit
from tests.conftest import ROOT
from tests.runbooks.running import shell
from tests.support.agents import binary, bootstrap, real_client, servers, until, wait_for_key

SECRET = "/v1/var/nomad/jobs/web"
READS_VARIABLES = 'namespace "default" { variables { path "*" { capabilities = ["read"] } } }'
HONEST = {"deploy": 'namespace "default" { policy = "write" }', "viewer": 'node { policy = "read" }'}
#: A part of each command with placeholders -> the responder's decisions.
DECISIONS = {
    "--overwrite": ["OBJECT=acl_policies/anonymous"],
    "${KIND": ["KIND=auth-method NAME=sso", "KIND=policy NAME=planted"],
    "job stop": ["JOB=planted"],
    "job restart": ["JOB=web"],
    "acl_tokens/": ["TOKEN=ci"],
}


def put_policy(client, name, rules, **fields):
    client.put(f"/v1/acl/policy/{name}", {"Name": name, "Rules": rules, **fields})


def run_job(client, name, folder):
    """Start a job, and return the workload identity of its task."""
    file = folder / f"{name}.jwt"
    script = f"printenv NOMAD_TOKEN >{file}.new && mv {file}.new {file} && exec sleep 600"
    config = {"command": "/bin/sh", "args": ["-c", script]}
    task = {"Name": "app", "Driver": "raw_exec", "Config": config, "Identity": {"Env": True}}
    task["Resources"] = {"CPU": 10, "MemoryMB": 32}
    group = {"Name": "main", "Tasks": [task], "Update": {"MaxParallel": 0}}
    client.put("/v1/jobs", {"Job": {"ID": name, "Datacenters": ["*"], "TaskGroups": [group]}})
    until(file.exists)
    return file.read_text().strip()


def add_login(client):
    """Add an auth method whose logins get management tokens. Return the body of a login."""

    def encoded(data):
        return base64.urlsafe_b64encode(data).rstrip(b"=")

    key = rsa.generate_private_key(65537, 2048)
    public = key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()
    method = {"Name": "sso", "Type": "JWT", "TokenLocality": "local", "MaxTokenTTL": "1h"}
    client.put("/v1/acl/auth-method", method | {"Config": {"JWTValidationPubKeys": [public]}})
    client.put("/v1/acl/binding-rule", {"AuthMethod": "sso", "BindType": "management"})
    claims = {"iat": int(time.time()), "exp": int(time.time()) + 3600}
    message = b".".join(encoded(json.dumps(part).encode()) for part in ({"alg": "RS256"}, claims))
    signature = key.sign(message, padding.PKCS1v15(), SHA256())
    return {"AuthMethodName": "sso", "LoginToken": b".".join((message, encoded(signature))).decode()}


def printed_commands(page):
    """Yield the commands of the lock-out in their order, with the decisions filled in."""
    steps = page.partition("lock out, in this order")[2].partition("<h")[0]
    for block in re.findall("<pre[^>]*>(.*?)</pre>", steps):
        command = html.unescape(block)
        if ":?}" not in command:
            yield command
            continue
        [decisions] = (values for part, values in DECISIONS.items() if part in command)
        yield from (f"{values}; {command}" for values in decisions)


class Intruder:
    """Has copies of secrets, and uses each of them to get more."""

    def __init__(self, address, login, secrets):
        self.address, self.login, self.secrets = address, login, set(secrets)

    def get(self, path, secret):
        return requests.get(self.address + path, headers={"X-Nomad-Token": secret}, timeout=60)

    def log_in(self):
        response = requests.post(f"{self.address}/v1/acl/login", json=self.login, timeout=60)
        if response.ok:
            self.secrets.add(response.json()["SecretID"])
        return response.ok

    def copy_tokens(self):
        self.log_in()
        for secret in list(self.secrets):
            tokens = self.get("/v1/acl/tokens", secret)
            for token in tokens.json() if tokens.ok else ():
                self.secrets.add(self.get(f"/v1/acl/token/{token['AccessorID']}", secret).json()["SecretID"])

    def working_secrets(self):
        return {secret for secret in self.secrets if self.get(SECRET, secret).ok or self.get("/v1/jobs", secret).ok}


@pytest.mark.nomad
@pytest.mark.skipif(os.geteuid() != 0, reason="a client needs root")
def test_the_lock_out_leaves_the_intruder_nothing_and_brings_ci_back(tmp_path):
    with servers(tmp_path, 1) as (server,), real_client(tmp_path, f"127.0.0.1:{server.ports['rpc']}"):
        secret = bootstrap(server.address)
        wait_for_key(server.address, secret)
        admin = snapkit.Client(server.address, token=secret)
        for name, rules in (HONEST | {"anonymous": HONEST["viewer"]}).items():
            put_policy(admin, name, rules)
        ci = admin.put("/v1/acl/token", {"Name": "ci", "Type": "client", "Policies": ["deploy"]}).value["SecretID"]
        admin.put(SECRET, {"Items": {"password": "hunter2"}})
        copied_identity = run_job(admin.with_token(ci), "web", tmp_path)
        before = admin.save(tmp_path / "before.snap").path

        put_policy(admin, "deploy", HONEST["deploy"])  # applied again
        put_policy(admin, "viewer", 'agent { policy = "read" }')  # an approved change
        honest = [admin.get(f"/v1/acl/policy/{name}").value for name in HONEST]
        put_policy(admin, "anonymous", READS_VARIABLES)
        put_policy(admin, "planted", READS_VARIABLES, JobACL={"Namespace": "default", "JobID": "planted"})
        planted_identity = run_job(admin, "planted", tmp_path)
        intruder = Intruder(server.address, add_login(admin), ["", secret, copied_identity, planted_identity])
        after = admin.save(tmp_path / "after.snap").path
        admin.put("/v1/acl/token", {"Name": "newer than the evidence", "Type": "management"})
        assert intruder.log_in()
        intruder.copy_tokens()
        assert ci in intruder.secrets
        assert intruder.working_secrets() == intruder.secrets

        # The function answers the prompt of `recover`. The intruder has a turn after each command.
        confirmed = f'snapkit() {{ {shlex.quote(sys.executable)} -m snapkit "$@" --confirm "$NOMAD_ADDR"; }}'
        variables = {"NOMAD_ADDR": server.address, "BASELINE": before, "NAMESPACE": "default"}
        variables |= {"HOME": tmp_path, "PYTHONPATH": ROOT}
        for command in printed_commands(snapkit.handout(before, after).to_html()):
            script = f'{confirmed}\n{command} || exit\nprintf %s "$NOMAD_TOKEN" >current-token'
            output = shell(script, tmp_path, binary(), NOMAD_TOKEN=secret, **variables)
            secret = (tmp_path / "current-token").read_text()
            intruder.copy_tokens()

        until(lambda: not intruder.working_secrets())  # A client reports the end of an allocation a moment later.
        assert not intruder.log_in()
        responder = admin.with_token(secret)
        assert [responder.get(f"/v1/acl/policy/{name}").value for name in HONEST] == honest
        tokens = {token["Name"]: token["AccessorID"] for token in responder.get("/v1/acl/tokens").value}
        assert set(tokens) == {"incident-2", "ci"}
        new_ci = responder.get(f"/v1/acl/token/{tokens['ci']}").value["SecretID"]
        assert new_ci in output
        assert run_job(admin.with_token(new_ci), "release", tmp_path)
        until(lambda: intruder.get(SECRET, (tmp_path / "web.jwt").read_text().strip()).ok)  # `web` runs again
        [evidence] = tmp_path.glob("evidence-*.snap")
        with snapkit.open(evidence) as saved:
            assert saved.find("acl_tokens", "newer than the evidence")
