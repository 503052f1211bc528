"""After a restore: which jobs really run, and how to restart lost ones."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
import requests

import snapkit
from snapkit import Client
from snapkit.restore.restore import Outcome, apply_restore, plan_restore, resume_restore, rollback_restore
from tests.restore.sleeping_job import sleeping
from tests.support.agents import bootstrap, real_client, servers, until, wait_for_key
from tests.support.reports import wait_for_last_reports

TYPES = {"kept": "service", "web": "service", "stopped": "service", "agent": "system", "report": "batch"}


class Cluster:
    """A server, a client and five jobs. Their real processes can be counted."""

    def __init__(self, address: str, token: str) -> None:
        self.client = Client(address, token=token)
        self.environment = os.environ | {"NOMAD_ADDR": address, "NOMAD_TOKEN": token}
        self._seconds = {str(os.getpid() * 10 + 10**8 + n): name for n, name in enumerate(TYPES)}
        for seconds, name in self._seconds.items():
            self.client.put("/v1/jobs", sleeping(name, TYPES[name], int(seconds)))

    def process_ids(self) -> dict[str, int]:
        """Return the process of each job that has one."""
        found = {}
        for path in Path("/proc").glob("[0-9]*/cmdline"):
            with suppress(OSError):  # it has just ended
                program, *arguments = path.read_text(errors="replace").split("\0")
                if program == "/bin/sleep" and arguments[0] in self._seconds:
                    found[self._seconds[arguments[0]]] = int(path.parent.name)
        return found

    def processes(self) -> set[str]:
        """Return the jobs that have a process."""
        return set(self.process_ids())

    def listed(self) -> set[str]:
        """Return the jobs that have a running allocation by Nomad's list."""
        return {a["JobID"] for a in self.client.get("/v1/allocations").value if a["ClientStatus"] == "running"}

    def stop(self, name: str, purge: bool) -> None:
        headers = {"X-Nomad-Token": self.environment["NOMAD_TOKEN"]}
        url = f"{self.client.address}/v1/job/{name}?purge={str(purge).lower()}"
        requests.delete(url, headers=headers, timeout=10).raise_for_status()


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    with servers(tmp_path, 1) as (server,):
        token = bootstrap(server.address)
        wait_for_key(server.address, token)
        with real_client(tmp_path, Client(server.address, token=token).leader()):
            client = Client(server.address, token=token)
            until(lambda: [node for node in client.nodes() if node["Status"] == "ready"])
            client.save(tmp_path / "without-jobs.snap")
            cluster = Cluster(server.address, token)
            until(lambda: cluster.processes() == cluster.listed() == set(TYPES))
            yield cluster


def states(outcome: Outcome) -> dict[str, str]:
    """Return the state of each job after a restore."""
    assert outcome.workloads is not None
    return {job: state for (_, job), state in outcome.workloads.jobs.items()}


@pytest.mark.skipif(os.geteuid() != 0, reason="a client needs root")
def test_lost_jobs_are_reported_and_restarted(cluster: Cluster, tmp_path: Path) -> None:
    """Nomad lists all five jobs as running after the restore, but only one has a process.

    A client still has the allocation of a stopped job. Without cgroups, it can't tell that from one that runs.
    """
    client, archive, gone = cluster.client, tmp_path / "monday.snap", {"web", "agent", "report"}
    client.save(archive)
    for name in gone:
        cluster.stop(name, purge=True)
    cluster.stop("stopped", purge=False)
    until(lambda: cluster.processes() == cluster.listed() == {"kept"})
    wait_for_last_reports(client, tmp_path)

    def restore(journal: Path) -> Outcome:
        planned = plan_restore(client, archive)
        outcome = apply_restore(client, planned, archive, journal=journal, confirm=planned.confirmation, timeout=5)
        assert (outcome.status, cluster.listed(), cluster.processes()) == ("restored", set(TYPES), {"kept"})
        return outcome

    def check_again() -> list[Outcome]:
        """Return no outcome while the client has received the allocations again, and has not reported that yet."""
        try:
            outcome = resume_restore(client, tmp_path / "first.jsonl", timeout=5)
        except snapkit.SnapshotError as error:  # until() would wait through it
            pytest.fail(str(error))
        return [outcome] if {states(outcome)[job] for job in gone} == {"lost"} else []

    restore(tmp_path / "first.jsonl")
    [outcome] = until(check_again)
    assert not outcome.ok
    assert outcome.report is not None
    assert states(outcome)["kept"] in ("running", "unknown")
    assert states(outcome)["stopped"] in ("lost", "unknown")
    advice = {finding.place: finding.advice for finding in outcome.report.finding_list}
    assert "default/report" in advice["job default/report"]

    # If the client has received the allocations before the next restore, it does not report that again.
    journal = tmp_path / "second.jsonl"
    found = states(restore(journal))
    assert {found[job] for job in gone} <= {"lost", "unknown"}

    sentences: list[str] = []
    outcome = resume_restore(
        client, journal, restart_lost=["stopped", "web", "agent"], tell=sentences.append, timeout=5
    )
    assert cluster.processes() == set(TYPES) - {"report"}, "a batch job may have finished"
    assert states(outcome)["report"] in ("lost", "unknown")
    assert "default/agent is running again." in sentences

    resume_restore(client, journal, restart_lost=["report"], timeout=5)
    until(lambda: cluster.processes() == cluster.listed() == set(TYPES))
    outcome = resume_restore(client, journal, restart_lost=True, timeout=5)
    assert outcome.ok, outcome
    assert "lost" not in states(outcome).values()


@pytest.mark.skipif(os.geteuid() != 0, reason="a client needs root")
def test_a_restore_stops_removed_jobs_and_its_rollback_restarts_them(cluster: Cluster, tmp_path: Path) -> None:
    client = cluster.client
    planned = plan_restore(client, tmp_path / "without-jobs.snap")
    options: dict[str, Any] = {"journal": tmp_path / "j", "confirm": planned.confirmation, "timeout": 1}
    apply_restore(client, planned, tmp_path / "without-jobs.snap", **options)
    assert cluster.listed() == set()
    until(lambda: cluster.processes() == set())
    wait_for_last_reports(client, tmp_path)
    sentences: list[str] = []
    back = rollback_restore(
        client, tmp_path / "j", confirm=planned.confirmation, timeout=1, restart_lost=True, tell=sentences.append
    )
    assert "default/web is running again." in sentences
    assert back.workloads is not None
    assert cluster.processes() == set(TYPES) - {"report"}, "a batch job may have finished"
