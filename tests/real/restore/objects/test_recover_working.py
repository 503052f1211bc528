"""A dry run blocks each change that real Nomad rejects."""

import pytest

import snapkit
from snapkit.restore.recover import RecoverError
from tests.support.agents import servers, wait_for_key


def test_a_dry_run_blocks_each_change_that_nomad_rejects(tmp_path):
    kinds = {
        "service": {"Type": "service"},
        "batch": {"Type": "batch"},
        "periodic": {"Type": "batch", "Periodic": {"Spec": "0 0 1 1 *", "SpecType": "cron"}},
        "parameterized": {"Type": "batch", "ParameterizedJob": {}},
    }
    task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "/bin/true"}}

    def job(name, kind):
        return {
            "Job": {"ID": name, "Datacenters": ["dc1"], "TaskGroups": [{"Name": "g", "Tasks": [task]}]} | kinds[kind]
        }

    with servers(tmp_path, 1, acls=False) as (server,):
        client = snapkit.Client(server.address)
        wait_for_key(server.address, "")
        for kind in kinds:
            client.put("/v1/jobs", job(kind, kind))
        backup = client.save(tmp_path / "night.snap").path
        for saved in kinds:
            for kind in kinds:
                name = f"{kind}-to-{saved}"
                client.put("/v1/jobs", job(name, kind))
                options = {"name": name, "overwrite": True}
                plan = snapkit.recover(client, backup, f"jobs/default/{saved}", dry_run=True, **options)
                assert (plan.steps["Action"][0] == "blocked") is (kind != saved), name
                if kind != saved:
                    with pytest.raises(snapkit.SnapshotError, match="cannot update"):
                        client.put("/v1/jobs", job(name, saved))
                    with pytest.raises(RecoverError, match="purged first"):
                        snapkit.recover(client, backup, f"jobs/default/{saved}", **options)
