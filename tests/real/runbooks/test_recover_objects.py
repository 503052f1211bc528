"""The summary of recover-objects closes only when the objects work again."""

from __future__ import annotations

import re

import pytest

import snapkit
from snapkit import Client
from snapkit.client.cluster_errors import PermissionDeniedError
from tests import cli
from tests.restore.restoring import FRIDAY
from tests.support.agents import bootstrap, servers, wait_for_key


def summary_of(client, objects, overwrite=False, backup=FRIDAY):
    with client.snapshot() as live:
        confirm = live.meta.cluster_id[:8]
    run = snapkit.RecoverObjects(address=client.address, backup=backup, confirm=confirm, timeout=0)
    run.connect(), run.choose_backup()
    run.list_missing()
    run.plan(objects, overwrite)
    run.recover(), run.check(), run.wait_for_jobs()
    return run.finish()


def test_the_summary_closes_when_a_token_has_the_permissions_of_its_role_again(operator, tmp_path, monkeypatch):
    with servers(tmp_path, 1) as (server,):
        client = Client(server.address, token=(secret := bootstrap(server.address)))
        monkeypatch.setenv("NOMAD_TOKEN", secret)
        client.put("/v1/acl/policy/read", {"Name": "read", "Rules": 'node { policy = "read" }'})
        role = client.put("/v1/acl/role", {"Name": "ops", "Policies": [{"Name": "read"}]}).value
        token = client.put("/v1/acl/token", {"Name": "ci", "Type": "client", "Roles": [{"Name": "ops"}]}).value
        ci = client.with_token(token["SecretID"])
        wait_for_key(server.address, secret)
        backup = tmp_path / "night.snap"
        client.save(backup)
        client.delete(f"/v1/acl/role/{role['ID']}")

        for _ in range(2):
            (task,) = summary_of(client, ["acl_roles/ops"], backup=backup).todo
        with pytest.raises(PermissionDeniedError):
            ci.nodes()
        summary = summary_of(client, ["acl_roles/ops", *re.findall(r"acl_tokens/[\w-]+", task)], True, backup)
        assert (summary.status, summary.todo, ci.nodes()) == ("ok", (), [])
        assert "still deleted" not in summary_of(client, [f"acl_tokens/{token['AccessorID']}"], backup=backup).text


def test_the_summary_stays_open_while_a_recovered_job_is_stopped(operator, tmp_path, monkeypatch):
    with servers(tmp_path, 1) as (server,):
        client = Client(server.address, token=(secret := bootstrap(server.address)))
        monkeypatch.setenv("NOMAD_TOKEN", secret)
        monkeypatch.setenv("NOMAD_ADDR", server.address)
        task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "/bin/true"}}
        job = {"ID": "web", "Datacenters": ["dc1"], "TaskGroups": [{"Name": "g", "Tasks": [task]}]}
        client.put("/v1/jobs", {"Job": job})
        client.delete("/v1/job/web")
        wait_for_key(server.address, secret)
        backup = tmp_path / "night.snap"
        client.save(backup)
        client.delete("/v1/job/web", purge="true")

        for _ in range(2):  # The second run writes nothing.
            summary = summary_of(client, ["jobs/default/web"], backup=backup)
            (command,) = re.findall(r"`snapkit (recover .*?)`", " ".join(summary.todo))
            assert "not finished" in summary.text
        names = {"BACKUP": backup, "jobs/NAMESPACE/JOB": "jobs/default/web"}
        with snapkit.open(backup) as saved:
            ran = cli.run(*(names.get(word, word) for word in command.split()), "--confirm", saved.meta.cluster_id[:8])
        assert (ran.status, client.get("/v1/job/web").value["Stop"]) == (0, False), ran
