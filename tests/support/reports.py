"""Waits until real clients have reported the end of the allocations that the servers no longer have."""

from __future__ import annotations

from pathlib import Path
from tempfile import TemporaryDirectory

from snapkit import Client
from snapkit.restore.clients.client_probe import probe_clients
from snapkit.restore.journal import Journal
from tests.support.agents import until


def wait_for_last_reports(client: Client, folder: Path) -> None:
    """Call this before a restore that brings removed allocations back. `folder` has the clients' data directories.

    A client holds the last report of such an allocation for up to a second, even after it has deleted the directory
    (nextBatch in Nomad's client/client.go). If the report arrives after the restore, the allocation is complete, not
    lost. A client sends all waiting reports together, so the report of a later allocation proves that none is left.
    """

    def are_deleted() -> bool:
        known = {allocation["ID"] for allocation in client.get("/v1/allocations", namespace="*").value}
        on_disk = {path.name for path in folder.glob("client*/alloc/*")}
        return on_disk <= known

    until(are_deleted)
    with TemporaryDirectory() as scratch, Journal(Path(scratch) / "probe.jsonl", new=True) as journal:
        probes = probe_clients(client, journal, timeout=60, connect_timeout=60)
    assert {probe.result for probe in probes} == {"accepts"}, probes
