"""The rotation list: the ACL objects that were written in a period, and then the probable secrets."""

import shlex
import subprocess

import pytest

import snapkit
from snapkit.analysis.access.rotation import _root_keys, delete_command, unseen_jobs
from tests.analysis.triage.stories import env, gone, job, policy, snapshots, template, token, variable
from tests.conftest import DATA, path_of
from tests.histories.operations import PUBLIC_KEY
from tests.support.agents import binary, bootstrap, release, servers, wait_for_key

WEEK = [path_of(f"v2.0.5/{day}") for day in ("monday", "tuesday", "wednesday", "thursday")]


def rows(frame, step, *columns):
    return list(frame[frame["Step"] == step][list(columns)].itertuples(index=False, name=None))


def test_changed_acl_objects_come_first_and_no_token_is_listed_twice():
    listed = snapkit.rotation_list(*reversed(WEEK[:3]))
    assert list(listed["Step"].unique()) == ["review", "rotate", "check"]
    names = [(kind, name.partition(" (")[0]) for kind, name in rows(listed, "review", "Kind", "Name")]
    assert names == [("policy", "shop-deploy"), ("policy", "anonymous"), ("token", "intern"), ("token", "svc-backup")]
    tokens = listed[listed["Kind"] == "token"]
    everything = snapkit.secrets_to_rotate(WEEK[2])
    assert sorted(tokens["Name"]) == sorted(everything["Name"][everything["Kind"] == "token"])
    assert tokens["When"].str.startswith("2026-11-23 22:").all()


def test_each_masked_field_of_a_job_is_listed_or_counted():
    listed = snapkit.rotation_list(WEEK[-1])
    jobs = listed[listed["Kind"] == "job"]
    assert rows(jobs, "rotate", "Name", "What") == [("shop/web", "Env.DB_PASSWORD, Templates.EmbeddedTmpl")]
    everything = snapkit.secrets_to_rotate(WEEK[-1])
    masked = everything["What"][everything["Kind"] == "job"].str.split(", ").explode()
    assert rows(jobs, "check", "What") == [(f"{len(masked) - 2} other masked fields",)]


@pytest.mark.parametrize(
    ("write", "fields"),
    [
        (env(DB_PASSWORD="hunter2", LOCALE="de_DE"), ["Env.DB_PASSWORD"]),
        (env(DATABASE_URL="postgres://app:hunter2@db/shop"), ["Env.DATABASE_URL"]),
        (env(DB_PASSWORD="${NOMAD_META_password}", USE_TOKEN="true"), []),
        (job(config={"args": ["--password", "hunter2"]}), ["Config.args"]),
        (job(config={"auth": [{"username": "ci", "password": "hunter2"}]}), ["auth.password"]),
        (template("password = hunter2"), ["Templates.EmbeddedTmpl"]),
        (template('{{ with nomadVar "app" }}URL=postgres://{{.user}}:{{.password}}@db{{ end }}'), []),
    ],
)
def test_only_probable_secrets_of_a_job_are_listed(write, fields):
    listed = snapkit.rotation_list(*snapshots([], write))
    assert [what for kind, what in rows(listed, "rotate", "Kind", "What") if kind == "job"] == fields
    assert "hunter2" not in listed.to_csv()


def test_what_was_deleted_is_listed_only_if_it_stays_valid_elsewhere():
    writes = [token("thief"), policy("write"), variable(password="x"), env(API_KEY="hunter2")]
    listed = snapkit.rotation_list(*snapshots([], writes, [gone(write) for write in writes]))
    assert rows(listed, "review", "Name") == []
    assert {("variable", "default/app/db"), ("job", "default/web")} < set(rows(listed, "rotate", "Kind", "Name"))
    assert not listed["Name"].str.contains("thief").any()


def test_a_deleted_client_token_is_judged_by_the_last_snapshot_that_has_it():
    listed = snapkit.rotation_list(*WEEK, token="ops dashboard")
    assert {kind for (kind,) in rows(listed, "rotate", "Kind")} == {"job"}
    with pytest.raises(snapkit.SnapshotError, match="nobody"):
        snapkit.rotation_list(*WEEK, token="nobody")


def test_a_log_adds_the_authors():
    with snapkit.open_log(DATA / "who-did-it/server") as log:
        listed = snapkit.rotation_list(DATA / "who-did-it/monday.snap", DATA / "who-did-it/friday.snap", log=log)
    assert rows(listed, "review", "Name", "Why") == [("anonymous", "changed by svc-metrics")]


def test_each_command_has_its_argument():
    listed = snapkit.rotation_list(*snapshots([], [token("thief"), policy("write", name="-x; y")]))
    assert rows(listed, "review", "Label", "Command") == [
        ("-x; y", "nomad acl policy delete -- '-x; y'"),
        ("thief", "nomad acl token delete thief"),
    ]
    assert not listed["Instruction"].str.contains("nomad ").any()


def test_a_name_that_can_not_be_shown_gets_no_command():
    assert delete_command("policy", "a\nb") == ""


@pytest.mark.parametrize(
    ("folder", "options"), [("v1.4.14", "-full"), ("v1.8.4", "-full -now"), ("v2.0.5", "-full -now")]
)
def test_the_key_is_rotated_with_the_options_of_its_release(folder, options):
    with snapkit.open(path_of(f"{folder}/monday")) as snapshot:
        commands = [key.command for key in _root_keys(snapshot, "")]
    assert commands == [f"nomad operator root keyring rotate {options}"]


def test_a_job_is_decoded_once_although_its_status_and_the_order_of_its_maps_differ():
    writes = [env(A="1", B="2"), env(B="2", A="1"), env(A="1", B="3")]
    seen, counts = set(), []
    for write, status in zip(writes, ("pending", "running", "running"), strict=True):
        [archive] = snapshots(write._replace(record=write.record | {"Status": status}))
        with snapkit.open(archive) as snapshot:
            counts.append([key for key, _ in unseen_jobs(snapshot, seen)].count(("default", "web")))
    assert counts == [1, 0, 1]


@pytest.mark.nomad
def test_the_commands_work_on_a_real_server(tmp_path, each_release):
    with servers(tmp_path, 1) as (server,):
        secret = bootstrap(server.address)
        client = snapkit.Client(server.address, token=secret)
        wait_for_key(server.address, secret)
        before = client.save(tmp_path / "before.snap").path
        client.put("/v1/acl/policy/-wide", {"Name": "-wide", "Rules": 'node { policy = "write" }'})
        client.put("/v1/acl/role", {"Name": "ops", "Policies": [{"Name": "-wide"}]})
        client.put("/v1/acl/token", {"Name": "ci-deploy", "Type": "management"})
        kinds = ["policy", "role", "token", "root key"]
        if release() >= (1, 6):  # JWT logins
            method = {"Name": "sso", "Type": "JWT", "TokenLocality": "local", "MaxTokenTTL": "1h"}
            client.put("/v1/acl/auth-method", method | {"Config": {"JWTValidationPubKeys": [PUBLIC_KEY]}})
            client.put("/v1/acl/binding-rule", {"AuthMethod": "sso", "BindType": "management"})
            kinds = ["auth method", "binding rule", *kinds]
        after = client.save(tmp_path / "after.snap").path
        listed = snapkit.rotation_list(before, after)
        wanted = listed[(listed["Step"] == "review") | (listed["Kind"] == "root key")]
        assert wanted["Kind"].tolist() == kinds
        environment = {"NOMAD_ADDR": server.address, "NOMAD_TOKEN": secret}
        for command in wanted["Command"]:
            subprocess.run([binary(), *shlex.split(command)[1:]], env=environment, check=True, timeout=60)
        rotated = client.save(tmp_path / "rotated.snap").path
    remaining = snapkit.rotation_list(before, rotated)
    assert rows(remaining, "review", "Name") == []
    assert (remaining["Kind"] == "root key").sum() == 2


@pytest.mark.nomad
def test_every_way_back_in_is_listed_on_a_real_server(tmp_path):
    with servers(tmp_path, 1) as (server,):
        client = snapkit.Client(server.address, token=bootstrap(server.address))
        for name in ("old", "widened"):
            client.put(f"/v1/acl/policy/{name}", {"Name": name, "Rules": 'node { policy = "read" }'})
        before = client.save(tmp_path / "before.snap").path
        client.put("/v1/acl/token", {"Name": "ci-deploy", "Type": "management"})
        client.put("/v1/acl/policy/widened", {"Name": "widened", "Rules": 'operator { policy = "write" }'})
        client.put("/v1/acl/role", {"Name": "ops", "Policies": [{"Name": "widened"}]})
        method = {"Name": "sso", "Type": "JWT", "TokenLocality": "local", "MaxTokenTTL": "1h"}
        client.put("/v1/acl/auth-method", method | {"Config": {"JWTValidationPubKeys": [PUBLIC_KEY]}})
        client.put("/v1/acl/binding-rule", {"AuthMethod": "sso", "BindType": "management"})
        after = client.save(tmp_path / "after.snap").path
    review = rows(snapkit.rotation_list(before, after), "review", "Kind", "Why", "What")
    assert [row[:2] for row in review] == [
        ("auth method", "created"),
        ("binding rule", "created"),
        ("policy", "changed"),
        ("role", "created"),
        ("token", "created"),
    ]
    assert review[1][2] == "logins with sso get management"
