"""After a restore, names the jobs that stay down or run again if the clients that are not connected never return."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from snapkit._internal.display.text import listed
from snapkit.analysis.health.cluster_state import ClusterState
from snapkit.client.upload_result import last_writes
from snapkit.findings import Finding
from snapkit.restore.messages import CHECKS, node_label
from snapkit.restore.planning.job_effect_prediction import job_place, rebuilt_clients
from snapkit.restore.planning.job_effect_types import Relocation
from snapkit.restore.planning.relocation import Relocator
from snapkit.snapshot import Snapshot

MAX_LISTED = 5  # clients in a finding


def stranded_jobs(
    live: Snapshot, restored: Snapshot, before: Snapshot, silent: Collection[str], server_release: str = ""
) -> Iterator[Finding]:
    """`silent` has the IDs of the nodes that Nomad lists as ready, and that do not respond."""
    listed_nodes = ClusterState(live).nodes
    is_pending = any(node in listed_nodes for node in silent)  # The operator may have purged them since.
    nodes = ClusterState(before).nodes | listed_nodes  # A new client may not have registered again yet.
    connected = [node for node in nodes.values() if node.ID not in silent and not node.is_unresponsive]
    relocator = Relocator(ClusterState(restored), connected, server_release)
    by_job = relocator.by_job()
    if not by_job:
        return
    rebuilt = rebuilt_clients(before, restored)
    absent = listed([node_label(name, "old", rebuilt) for name in relocator.absent_clients], MAX_LISTED)
    saved = last_writes(restored, "jobs", "JobModifyIndex")
    current = last_writes(live, "jobs", "JobModifyIndex")
    for job, relocations in by_job.items():
        if current.get(job) != saved.get(job):  # The operator may have adapted it.
            continue
        results = dict.fromkeys(
            _describe_relocation(each.with_labels(rebuilt), is_pending=is_pending) for each in relocations
        )
        for result in filter(None, results):
            yield CHECKS["check.job-stranded"].finding(job_place(job), f"Without {absent}, {result}.")


def _describe_relocation(relocation: Relocation, *, is_pending: bool) -> str:
    """`is_pending`: Nomad has not yet noticed that the clients are gone."""
    needs = " and ".join(relocation.needs)
    if relocation.kind == "no client":
        return f"the job fits on no node, because it needs {needs}"
    if relocation.doubt and is_pending:
        outcome = "may run again" if relocation.kind in ("runs again", "not replaced") else "may not start"
        return f"the job {outcome}{relocation.where} ({relocation.doubt})"
    if relocation.kind == "runs again" and is_pending:
        return f"the job runs its batch work again{relocation.where}"
    if relocation.kind == "not replaced" and is_pending:
        return "the job is not replaced until you purge its node"
    if relocation.kind == "placed" and needs and is_pending:
        return f"the job needs {needs}"
    return ""
