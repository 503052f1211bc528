"""Reports the sticky disks that Nomad has replaced, because their nodes did not reach new servers in time.

`save` skips the allocations that the backup has, so nothing else tracks these disks.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from snapkit._internal.display.text import key_text
from snapkit._internal.model.allocations import Alloc, AllocStub
from snapkit._internal.model.decoding import read
from snapkit.client.typed_reads import list_allocations, list_nodes
from snapkit.findings import JOB_DATA, Finding, Severity
from snapkit.restore.clients.job_watch_result import Workloads
from snapkit.restore.messages import CHECKS, RUNS_WITHOUT_DATA, node_label
from snapkit.restore.planning.plan_types import is_server
from snapkit.restore.sticky_disks.markers import has_disk
from snapkit.restore.sticky_disks.save_check import has_given_up_disks
from snapkit.restore.upload.session import RestoreSession


def replaced_disks(session: RestoreSession, workloads: Workloads, *, is_repair: bool) -> Iterator[Finding]:
    """Yield a warning for each. The first repair after the node is back makes it an error, if the data is still there.

    Only a repair does that, because a runbook has several outcomes, and fails only on that of the repair.
    """
    lost = _lost_allocations(session, workloads) if session.has_new_servers else []
    if not lost:
        return
    client = session.run.find_client()
    statuses = {node.ID: node.Status for node in list_nodes(client)}
    earlier_errors = _earlier_errors(session)
    is_given_up = has_given_up_disks(session)
    for alloc in lost:
        node = node_label(alloc.NodeName, "old", session.run.plan.live.get("rebuilt_clients", ()))
        directory = f"$DATA_DIR/alloc/{alloc.ID} on {node}"
        is_back = statuses.get(alloc.NodeID) == "ready"
        may_be_disabled = alloc.NodeID in statuses and is_server(alloc.NodeName, session.run.plan.live)
        has_data = has_disk(client, alloc.ID) if is_back else None
        if has_data:
            advice = f"Copy that directory NOW, before Nomad deletes it. Then follow {RUNS_WITHOUT_DATA}"
            is_error = is_repair and alloc.ID not in earlier_errors
            yield _replaced_disk_finding(
                alloc, node, f"Its data is in {directory}.", advice, "error" if is_error else "warning"
            )
        elif has_data is False:
            advice = "If it needs its data, load the application's own dump"
            yield _replaced_disk_finding(alloc, node, f"The client shows no data in {directory}.", advice)
        elif is_back or may_be_disabled or not is_given_up:  # Otherwise, the node may serve another cluster.
            advice = "If that directory still exists, copy it before a running client deletes it"
            yield _replaced_disk_finding(alloc, node, f"Its data was in {directory}.", advice)


def _lost_allocations(session: RestoreSession, workloads: Workloads) -> list[AllocStub]:
    """Return the backup's sticky allocations that were lost with their nodes. `arrival.py` has those with a save."""
    others = {allocation.id for allocation in workloads.allocations if allocation.state != "failed"}
    if session.disk_record is not None:
        others.update(disk.target for disk in session.disk_record.disks)
    ended = [alloc for alloc in read(session.sent, "allocs", Alloc) if alloc.is_live and alloc.ID not in others]
    sticky = {alloc.ID for alloc in ended if alloc.has_sticky_disk}
    if not sticky:
        return []
    return [alloc for alloc in list_allocations(session.run.find_client()) if alloc.ID in sticky and alloc.is_lost]


def _earlier_errors(session: RestoreSession) -> str:
    """Return the text of the errors about sticky data that the journal has for this upload."""
    findings: list[str] = []
    for check in session.done_since_upload(session.steps.check):
        findings += check.about.get("findings", ())
    return " ".join(line for line in findings if line.startswith(f"error: {JOB_DATA}"))


def _replaced_disk_finding(
    alloc: AllocStub, node: str, about_data: str, advice: str, severity: Severity = "warning"
) -> Finding:
    message = f"Nomad has counted {node} as down, so {alloc.Name} gets an EMPTY disk. {about_data}"
    finding = CHECKS[JOB_DATA].finding(f"job {key_text(alloc.job_key)}", message, advice, severity)
    return replace(finding, job=alloc.job_key)
