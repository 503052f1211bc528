"""Ordinary writes to a real server leave a backup without a warning."""

import pytest

import snapkit
from tests.support import agents


def deletions(source):
    findings = snapkit.verify(source).finding_list
    return {finding.place.removeprefix("table ") for finding in findings if finding.check == "state.deletion"}


def test_after_a_purge_only_the_tables_of_the_job_have_a_note(each_release, tmp_path):
    task = {"Name": "task", "Driver": "raw_exec", "Config": {"command": "true"}}
    job = {"ID": "once", "Type": "batch", "Datacenters": ["dc1"], "TaskGroups": [{"Name": "group", "Tasks": [task]}]}
    with agents.servers(tmp_path, 1) as [server]:
        client = snapkit.Client(server.address, token=agents.bootstrap(server.address))
        client.put("system/reconcile/summaries", {})
        assert deletions(client.save(tmp_path / "empty.snap").path) == set()

        # The second purge creates no evaluation, and completes the one that the first has left pending.
        client.put("operator/scheduler/configuration", {"PauseEvalBroker": True})
        for settings in ({}, {"ParameterizedJob": {"Payload": "optional"}}):
            client.put("jobs", {"Job": job | settings})
            client.delete("job/once", purge="true")
            saved = client.save(tmp_path / "purged.snap", overwrite=True)
            assert deletions(saved.path) == {"jobs", "job_summaries", "job_versions"}


def index_warnings(source):
    return [finding.place for finding in snapkit.verify(source).finding_list if finding.check == "state.index-table"]


def test_a_backup_after_a_job_tag_has_no_warning(each_release, tmp_path):
    task = {"Name": "task", "Driver": "raw_exec", "Config": {"command": "true"}}
    job = {"ID": "web", "Datacenters": ["dc1"], "TaskGroups": [{"Name": "group", "Tasks": [task]}]}
    with agents.servers(tmp_path, 1) as [server]:
        client = snapkit.Client(server.address, token=agents.bootstrap(server.address))
        client.put("operator/scheduler/configuration", {"PauseEvalBroker": True})  # so that only the tags write
        for priority in (50, 60):
            client.put("jobs", {"Job": job | {"Priority": priority}})
        if "VersionTag" not in client.get("job/web").value:
            pytest.skip("Version tags need Nomad 1.9")
        for name, version in (("new", 1), ("old", 0)):
            client.put(f"job/web/versions/{name}/tag", {"Version": version})
            assert index_warnings(client.save(tmp_path / f"{name}.snap").path) == []
        client.delete("job/web/versions/new/tag")
        assert index_warnings(client.save(tmp_path / "unset.snap").path) == []
