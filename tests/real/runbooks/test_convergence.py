"""A restore ends with a cluster that works. Real processes and addresses are the judge.

The game day's tests play the total loss with `raise_index` on Nomad 1.11.3 and 1.7.7.
"""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

import snapkit
from snapkit import Client, PracticeCluster
from snapkit.restore.journal import read
from snapkit.runbooks.verdict import StepFailedError
from tests.runbooks.running import Executed, papermill
from tests.support.agents import installed, until

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="a client needs root")


def api(cluster: PracticeCluster) -> Client:
    return Client.from_env(cluster.environment)


def parameters(cluster: PracticeCluster) -> dict[str, Any]:
    with api(cluster).snapshot() as live:
        confirm = live.meta.cluster_id
    given = {"address": cluster.address, "backup": cluster.backups / "last-night.snap", "work": cluster.work}
    return given | {"confirm": confirm} | ({"keystore": cluster.keystore} if cluster.keystore else {})


def restore(cluster: PracticeCluster, folder: Path, **more: Any) -> Executed:
    return papermill("restore-cluster", folder, cluster.environment, **parameters(cluster) | more)


def pids(cluster: PracticeCluster, job: str) -> set[int]:
    return {process.pid for process in cluster.processes() if process.job == job}


def steps(cluster: PracticeCluster) -> list[str]:
    return [entry.step for entry in read(cluster.work / "restore.jsonl") if entry.event == "done"]


def lose_everything(cluster: PracticeCluster) -> None:
    cluster.cause("total-loss")
    cluster.start_new_servers()


def assert_converged(cluster: PracticeCluster, steady: set[int]) -> None:
    """`check()` first looks without a write, which would wake the clients."""
    situation = cluster.check(timeout=60)
    if not situation.ok:
        for each in api(cluster).get("/v1/allocations", namespace="*").value:
            print(*(each[name] for name in ("ID", "JobID", "NodeName", "DesiredStatus", "ClientStatus", "ModifyIndex")))
        print([(node["Name"], node["Status"], node["SchedulingEligibility"]) for node in api(cluster).nodes()])
        for agent in cluster.agents.values():
            print(agent.name, str(agent.log)[-5000:])
    assert situation.ok, situation.problems
    assert pids(cluster, "logs") == steady
    assert [job["ID"] for job in api(cluster).jobs() if job["ID"].startswith("snapkit-probe")] == []


def test_the_index_is_raised_with_acls_and_mutual_tls(tmp_path: Path) -> None:
    with PracticeCluster(installed("1.9.7"), servers=1, tls=True) as cluster:
        steady = pids(cluster, "logs")
        lose_everything(cluster)
        done = restore(cluster, tmp_path, raise_index=True)
        assert done.status == 0, done.text
        assert_converged(cluster, steady)

        entries = read(cluster.work / "restore.jsonl")
        (begun,) = [entry.about for entry in entries if (entry.step, entry.event) == ("raise-index", "begun")]
        with snapkit.open(cluster.backups / "last-night.snap") as backup:
            assert begun["state_bin"] in [member.sha256 for member in backup.archive.members]
        assert begun["archive"] == entries[0].about["archive"] != begun["copy"]

        undo = papermill("undo-restore", tmp_path, cluster.environment, **parameters(cluster) | {"backup": ""})
        assert (undo.status, "would stop all tasks on 2 clients" in undo.text) == (1, True), undo.text
        assert "rollback-upload" not in steps(cluster)


@pytest.mark.runs("release")
def test_the_index_is_raised_for_clients_that_know_the_empty_servers(monkeypatch: pytest.MonkeyPatch) -> None:
    with PracticeCluster(installed("1.4.9"), servers=1) as cluster:
        steady = pids(cluster, "logs")
        lose_everything(cluster)
        until(lambda: len(api(cluster).nodes()) == 2)
        monkeypatch.setenv("NOMAD_TOKEN", cluster.token)
        run = snapkit.RestoreCluster(**parameters(cluster), raise_index=True)
        run.connect(), run.choose_backup()
        assert "will stop" in run.plan().text
        run.restore(), run.wait_for_clients(), run.restart_jobs(), run.compare_servers(), run.save_backup()
        assert "raise-index" in steps(cluster)
        assert_converged(cluster, steady)


def test_the_index_is_not_raised_if_that_would_revert_a_write(monkeypatch: pytest.MonkeyPatch) -> None:
    """No job is restarted first. A replacement can get its predecessor's port, and that node then takes no probe."""
    with PracticeCluster(installed("1.11.3"), servers=1) as cluster:
        lose_everything(cluster)
        monkeypatch.setenv("NOMAD_TOKEN", cluster.token)
        run = snapkit.RestoreCluster(**parameters(cluster))
        run.connect(), run.choose_backup(), run.plan(), run.restore()
        with pytest.raises(StepFailedError, match="ignore the scheduler: client-1, client-2"):
            run.wait_for_clients()

        client = api(cluster)
        client.put("/v1/var/written/since", {"Items": {"a": "b"}})
        outcome = snapkit.resume_restore(client, cluster.work / "restore.jsonl", raise_index=True, timeout=0)
        assert (outcome.ok, outcome.state_ok) == (False, True)
        assert "variables default/written/since" in outcome.report.to_text()
        assert "raise-index" not in steps(cluster)
        assert client.get("/v1/var/written/since").value["Items"] == {"a": "b"}


@pytest.mark.runs("release")
def test_without_a_remedy_the_runbook_fails_and_restarted_clients_cure_it(tmp_path: Path) -> None:
    with PracticeCluster(installed("1.11.3"), servers=1) as cluster:
        steady = pids(cluster, "logs")
        lose_everything(cluster)
        done = restore(cluster, tmp_path)
        assert done.status == 1, done.text
        assert "ignore the scheduler: client-1, client-2" in done.text
        assert "Restart the Nomad agent of client-1, client-2." in done.text

        cluster.restart_clients()
        done = restore(cluster, tmp_path)
        assert done.status == 0, done.text
        assert "raise-index" not in steps(cluster)
        assert_converged(cluster, steady)


#: Runs the runbook, and dies without any cleanup when it stops an allocation.
KILLED_WHILE_STOPPING = """
import json, os, signal, sys, snapkit
from snapkit.restore.clients import dead_allocations

dead_allocations.stop = lambda client, allocations: allocations and os.kill(os.getpid(), signal.SIGKILL)
run = snapkit.RestoreCluster(raise_index=True, **json.loads(sys.argv[1]))
run.connect(), run.choose_backup(), run.plan(), run.restore()
print(run.wait_for_clients(), flush=True)
run.restart_jobs()
"""


@pytest.mark.runs("release")
def test_a_restore_in_place_survives_a_kill_while_nodes_are_ineligible(tmp_path: Path) -> None:
    """The clients have collected the first version of `web`, so they never report these dead allocations."""
    with PracticeCluster(installed("1.11.3"), servers=1, clients=3) as cluster:
        client = api(cluster)

        def eligibility() -> dict[str, str]:
            return {node["Name"]: node["SchedulingEligibility"] for node in client.nodes()}

        def running(job: str) -> list[dict[str, Any]]:
            allocations = client.get("/v1/allocations", namespace="*").value
            return [each for each in allocations if (each["JobID"], each["ClientStatus"]) == (job, "running")]

        def register(job: dict[str, Any]) -> None:
            client.put("/v1/jobs", {"Job": job}, namespace=job["Namespace"])

        web = client.get("/v1/job/web", namespace="shop").value
        patch = client.get("/v1/job/logs").value | {"ID": "patch", "Name": "patch", "Type": "sysbatch", "Update": None}
        patch["TaskGroups"] = [patch["TaskGroups"][0] | {"Services": None, "Update": None, "RestartPolicy": None}]
        register(patch)
        until(lambda: len(running("patch")) == 3)
        busy = {each["NodeID"] for each in running("web")}
        spare = next(node for node in client.nodes() if node["ID"] not in busy)
        client.put(f"/v1/node/{spare['ID']}/eligibility", {"NodeID": spare["ID"], "Eligibility": "ineligible"})
        before = eligibility()
        backup = client.save(tmp_path / "noon.snap").path
        dead_allocs = running("web")
        steady = pids(cluster, "logs") | pids(cluster, "promo")

        web["TaskGroups"][0]["Tasks"][0]["Config"]["args"][-1] = "v3"
        register(web)
        client.delete("/v1/job/patch")
        until(lambda: [each.version for each in cluster.processes() if each.job == "web"] == ["v3", "v3"])
        dead_ids = {each["ID"] for each in dead_allocs}
        until(lambda: not running("patch") and not dead_ids & {each["ID"] for each in running("web")})
        for dead in dead_allocs:
            client.put(f"/v1/client/allocation/{dead['ID']}/gc", {}, namespace="shop")

        given = parameters(cluster) | {"backup": backup}
        command = [sys.executable, "-P", "-c", KILLED_WHILE_STOPPING, json.dumps(given, default=str)]
        killed = subprocess.run(
            command, env=os.environ | cluster.environment, capture_output=True, text=True, check=False
        )
        assert killed.returncode == -signal.SIGKILL, killed.stderr
        assert f"Not probed: {spare['Name']}" in killed.stdout
        assert list(eligibility().values()).count("ineligible") == 2, "all but the node of the first dead allocation"

        done = papermill("restore-cluster", tmp_path, cluster.environment, **given)
        _, tasks = done.text.rsplit("Still to do:\n", 1)
        assert (done.status, tasks.startswith("  - job default/patch: ")) == (1, True), done.text
        assert eligibility() == before
        assert "raise-index" not in steps(cluster)
        until(lambda: [each.version for each in cluster.processes() if each.job == "web"] == ["v2", "v2"])
        alive = {each.allocation for each in cluster.processes() if each.job == "web"}
        until(lambda: {each["AllocID"] for each in client.get("/v1/service/web", namespace="shop").value} == alive)
        assert pids(cluster, "logs") | pids(cluster, "promo") == steady

        assert "until you restart the Nomad agent" in done.text
        cluster.restart_clients()
        until(lambda: {each["ID"] for each in running("web")} == alive)

        with pytest.MonkeyPatch.context() as patched:
            patched.setenv("NOMAD_TOKEN", cluster.token)
            run = snapkit.RestoreCluster(**given)
            run.connect(), run.choose_backup(), run.plan(), run.restore()
            with pytest.raises(StepFailedError, match="did not start these jobs again: default/patch"):
                run.restart_jobs("default/patch")
