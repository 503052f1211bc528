"""Real servers judge which cluster a journal belongs to, and what `recover` writes, refuses and reports."""

from contextlib import ExitStack

import pytest

import snapkit
from snapkit import Client
from snapkit.restore.recover import RecoverError, recover
from snapkit.restore.restore import RestoreError, apply_restore, plan_restore, rollback_restore
from tests.cli import run
from tests.support import agents

pytestmark = pytest.mark.filterwarnings("ignore:The backup is from ANOTHER CLUSTER")

COPYING = {"accept": ["preflight.other-cluster"]}


def start(stack, folder, release, acls, **settings):
    folder.mkdir()
    [server] = stack.enter_context(agents.servers(folder, 1, acls=acls, nomad=agents.installed(release), **settings))
    token = agents.bootstrap(server.address) if acls else ""
    agents.wait_for_key(server.address, token)
    client = Client(server.address, token=token)
    agents.until(lambda: cluster_id(client))
    return client


def cluster_id(client):
    with client.snapshot() as live:
        return live.meta.cluster_id


def register(client, name, kind="service", **group):
    task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "true"}}
    job = {"ID": name, "Type": kind, "Datacenters": ["dc1"], "TaskGroups": [{"Name": "g", "Tasks": [task], **group}]}
    client.put("/v1/jobs", {"Job": job})


def job_names(client):
    return sorted(job["ID"] for job in client.jobs())


def test_a_journal_is_refused_on_the_source_of_its_backup_and_works_on_its_own_servers(tmp_path, monkeypatch):
    """After the restore, both clusters have the same ID. Only the servers differ."""
    with ExitStack() as stack:
        prod, standby = (start(stack, tmp_path / name, "1.11.3", acls=False) for name in ("prod", "standby"))
        register(prod, "web")
        register(standby, "own")
        backup, journal = prod.save(str(tmp_path / "prod.snap")).path, tmp_path / "restore.jsonl"
        planned = plan_restore(standby, backup)
        apply_restore(standby, planned, backup, journal=journal, confirm=planned.confirmation, timeout=10, **COPYING)
        shared_id = cluster_id(prod)
        assert cluster_id(standby) == shared_id

        with pytest.raises(RestoreError, match="other servers"):
            rollback_restore(prod, journal, confirm=shared_id)
        monkeypatch.setenv("NOMAD_ADDR", prod.address)
        ran = run("restore", "--rollback", journal, "--confirm", planned.confirmation)
        assert (ran.status, "other servers" in ran.err) == (2, True)
        wizard = snapkit.RestoreWizard(prod, backup, journal)
        wizard.confirm.value = planned.confirmation
        wizard.back_button.click()
        assert "other servers" in wizard.message.value
        runbook = snapkit.UndoRestore(address=prod.address, journal=journal, confirm=shared_id, work=tmp_path / "work")
        runbook.connect()
        with pytest.raises(snapkit.SnapshotError, match="other servers"):
            runbook.plan()
        assert job_names(prod) == ["web"]

        assert rollback_restore(standby, journal, confirm=shared_id, timeout=10).status == "rolled back"
        assert job_names(standby) == ["own"]


def test_recover_accounts_for_what_a_newer_release_drops_rejects_or_hides(tmp_path):
    with ExitStack() as stack:
        old, new = (start(stack, tmp_path / release, release, acls=True) for release in ("1.9.7", "1.11.3"))
        for name in ("first", "second"):
            register(old, name, StopAfterClientDisconnect=300 * 10**9)
        register(old, "sweep", "sysbatch")  # 1.9 stores an empty reschedule block, which 1.11 rejects
        old.put(
            "/v1/acl/policy/twice", {"Name": "twice", "Rules": 'node { policy = "read" }\nnode { policy = "write" }'}
        )
        config = {"OIDCDiscoveryURL": old.address, "OIDCClientID": "a", "AllowedRedirectURIs": [old.address]}
        method = {"Name": "sso", "Type": "OIDC", "TokenLocality": "local", "MaxTokenTTL": "1h"}
        for client, secret in ((old, "right"), (new, "wrong")):
            client.put("/v1/acl/auth-method", method | {"Config": config | {"OIDCClientSecret": secret}})
        backup = old.save(str(tmp_path / "old.snap")).path

        jobs = [f"jobs/default/{name}" for name in ("first", "second", "sweep")]
        dry_run = recover(new, backup, ["acl_policies/twice", *jobs], dry_run=True).steps
        assert list(dry_run["Action"]) == ["blocked", "create", "create", "create"]
        assert list(dry_run["Note"].str.contains("stop_after_client_disconnect")) == [False, True, True, False]
        with pytest.raises(RecoverError) as caught:
            recover(new, backup, jobs, **COPYING)
        assert caught.value.recovery.summary == "3 objects: 3 written (2 with a difference)"
        assert job_names(new) == ["first", "second", "sweep"]

        assert list(recover(new, backup, ["acl_auth_methods/sso"]).steps["Action"]) == ["skip"]
        recover(new, backup, ["acl_auth_methods/sso"], overwrite=True, **COPYING)
        with new.snapshot() as live:
            assert live.get("acl_auth_methods", "sso", reveal=True)["Config"]["OIDCClientSecret"] == "right"


def test_recover_reports_a_lock_a_discarded_source_and_missing_binding_rules(tmp_path):
    with ExitStack() as stack:
        old = start(stack, tmp_path / "old", "1.11.3", acls=True)
        new = start(stack, tmp_path / "new", "1.11.3", acls=True, server={"job_max_source_size": "1KB"})
        register(old, "web")
        job = old.get("/v1/job/web").value | {"Priority": 60}
        old.put("/v1/jobs", {"Job": job, "Submission": {"Source": "#" * 2000, "Format": "hcl2"}})
        old.put("/v1/var/leader", {"Items": {"name": "old"}})
        new.put("/v1/var/leader", {"Items": {"name": "new"}, "Lock": {"TTL": "5m"}}, **{"lock-acquire": ""})
        config = {"OIDCDiscoveryURL": old.address, "OIDCClientID": "a", "AllowedRedirectURIs": [old.address]}
        method = {"Name": "sso", "Type": "OIDC", "TokenLocality": "local", "MaxTokenTTL": "1h", "Config": config}
        old.put("/v1/acl/auth-method", method)
        rule = old.put("/v1/acl/binding-rule", {"AuthMethod": "sso", "BindType": "management"}).value
        backup = old.save(str(tmp_path / "old.snap")).path

        def note_on(*objects, **options):
            return recover(new, backup, objects, **options, **COPYING).steps["Note"][0]

        assert "is locked" in note_on("variables/default/leader", overwrite=True, dry_run=True)
        assert "source" in note_on("jobs/default/web").partition("The server warns")[2]
        assert new.find("/v1/job/web/submission", version="0") is None
        for _ in range(2):
            assert f"acl_binding_rules/{rule['ID']}" in note_on("acl_auth_methods/sso")
        assert "gives management access to every login" in note_on(f"acl_binding_rules/{rule['ID']}")
        assert "binding rule" not in note_on("acl_auth_methods/sso")


def test_a_directory_is_refused_after_a_restore_and_not_after_a_failed_deployment(tmp_path, monkeypatch):
    with ExitStack() as stack:
        client = start(stack, tmp_path / "server", "1.11.3", acls=False)
        monkeypatch.setenv("NOMAD_ADDR", client.address)
        (backups := tmp_path / "backups").mkdir()
        register(client, "web", Update={"AutoRevert": True})
        client.put("/v1/job/web/stable", {"JobID": "web", "JobVersion": 0, "Stable": True})
        first = client.save(str(backups / "1.snap")).path
        register(client, "web", Update={"AutoRevert": True}, Meta={"release": "2"})
        agents.until(lambda: (client.get("/v1/job/web/deployment").value or {}).get("JobVersion") == 1)
        client.save(str(backups / "2.snap"))
        deployment = client.get("/v1/job/web/deployment").value["ID"]
        client.put(f"/v1/deployment/fail/{deployment}", {})
        assert client.get("/v1/job/web").value["Version"] == 2

        arguments = "jobs/default/web", "--overwrite", "--confirm", client.address
        assert run("recover", backups, *arguments).status == 0
        client.restore(first)
        ran = run("recover", backups, *arguments)
        assert (ran.status, "discarded" in ran.err, client.get("/v1/job/web").value["Version"]) == (2, True, 0)
        assert run("recover", backups / "2.snap", *arguments).status == 0
