"""The summary of recover-objects follows a real cluster from one object to the next."""

from __future__ import annotations

import pytest

import snapkit
from tests.runbooks.running import run_cells
from tests.support import agents

pytestmark = pytest.mark.usefixtures("operator")


def test_one_object_and_then_the_next_on_real_nomad(tmp_path, monkeypatch):
    with agents.servers(tmp_path, 1, client={"enabled": True}) as (server,):
        monkeypatch.setenv("NOMAD_TOKEN", token := agents.bootstrap(server.address))
        agents.wait_for_key(server.address, token)
        client = snapkit.Client(server.address, token=token)

        def is_running():
            return any(each["ClientStatus"] == "running" for each in client.get("/v1/allocations").value)

        def purge():
            client.delete("/v1/job/web")
            agents.until(lambda: not is_running())
            client.delete("/v1/job/web", purge="true")

        task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "/bin/sleep", "args": ["600"]}}
        group = {"Name": "g", "Scaling": {"Min": 1, "Max": 2}, "Tasks": [task]}
        client.put("/v1/jobs", {"Job": {"ID": "web", "Datacenters": ["dc1"], "TaskGroups": [group]}})
        client.put("/v1/var/db", {"Items": {"a": "b"}})
        agents.until(is_running)
        client.save("night.snap")
        purge()
        client.delete("/v1/var/db")
        with snapkit.open("night.snap") as backup:
            given = {"address": server.address, "confirm": backup.meta.cluster_id[:8], "backup": "night.snap"}

        run = run_cells("recover-objects", **given, objects=["variables/default/db"])
        assert "still deleted: jobs/default/web." in run.finish().text
        run.plan("jobs/default/web"), run.recover(), run.check(), run.wait_for_jobs()
        summary = run.finish()
        assert (summary.ok, "still deleted" in summary.text, "Running: default/web" in summary.text) == (1, 0, 1)
        purge()
        summary = run.finish()
        assert (summary.ok, "Running:" in summary.text) == (False, False)
        run.plan("jobs/default/web"), run.recover()
        assert run.list_missing().text == "Since the backup: 0 objects deleted and 0 changed."
        purge()
