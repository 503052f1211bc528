"""Finds the jobs that wait for their saved sticky data, and warns about those that a repair has restarted."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator
from itertools import dropwhile

from snapkit._internal.display.text import key_text, listed
from snapkit.findings import Finding
from snapkit.restore.clients.job_findings import DATA_NOT_BACK
from snapkit.restore.clients.job_goals import JobKey
from snapkit.restore.clients.job_traits import saved_traits
from snapkit.restore.clients.repair import Repair
from snapkit.restore.clients.running_jobs import Allocation, Workloads
from snapkit.restore.messages import CHECKS
from snapkit.restore.planning.node_effects import LateDisk, late_disks
from snapkit.restore.state.replacement import Replacement


def disks_to_unpack(replacement: Replacement, dead: Collection[Allocation]) -> list[LateDisk]:
    """Return the disks that the operator was told to save, and that these allocations get only after the upload."""
    replaced = replacement.states.get("before") if dead else None
    if replaced is None:
        return []
    heirs = {allocation.id for allocation in dead}
    return [disk for disk in late_disks(replaced, replacement.sent) if disk.heir in heirs]


def jobs_to_put_back(replacement: Replacement, dead: Collection[Allocation]) -> list[JobKey]:
    """Return the sticky jobs whose newer data the operator has to put back, because new servers can't find it."""
    if not dead or not replacement.has_new_servers:
        return []
    # A repair that follows an outcome comes after this step, even if it has left an allocation for the next one.
    left: set[str] = set()
    entries = replacement.done_since_upload("end", "restart-lost")
    for entry in dropwhile(lambda entry: entry.step != "end", entries):
        left.update(entry.details.get("left", ()))
    return _sticky_jobs(replacement, [allocation for allocation in dead if allocation.id not in left])


def _sticky_jobs(replacement: Replacement, allocations: Collection[Allocation]) -> list[JobKey]:
    jobs = {allocation.job for allocation in allocations}
    return [job for job in sorted(jobs) if saved_traits(replacement.sent, job).is_sticky]


def waiting_for_data(replacement: Replacement, workloads: Workloads) -> set[JobKey]:
    """Return the jobs that a restart would give an old or empty disk, until the operator has put their data back."""
    dead = [each for each in workloads.allocations if each.state in ("lost", "failed", "unknown")]
    jobs = {disk.job for disk in disks_to_unpack(replacement, dead)}
    return jobs.union(jobs_to_put_back(replacement, dead))


def restart_warning(jobs: Collection[JobKey]) -> str:
    """Return what a button or a prompt says before it restarts jobs that wait for their data."""
    if not jobs:
        return ""
    names = listed(sorted(map(key_text, jobs)), len(jobs))
    return f"Put the saved data of {names} back first. Without it, a restart means an old or empty disk."


def data_warnings(replacement: Replacement, repair: Repair) -> Iterator[Finding]:
    """Name the saved copy of each restarted job that had waited for its data. Nomad does not show whether it got it."""
    copies = defaultdict(list)
    for disk in disks_to_unpack(replacement, repair.replaced):
        copies[disk.job].append(f"$SAVE_DIR/{disk.saved_from}.tar on {disk.node_name}")
    for job in _sticky_jobs(replacement, repair.replaced) if replacement.has_new_servers else ():
        copies[job].append("$DATA_DIR/alloc/*.keep on the node that ran the newer task")
    if not copies:
        return
    problem = "It was restarted before its data was put back, so its disk is old or empty."
    if replacement.done_since_upload("end"):  # An outcome has listed the step.
        problem = "It was restarted. Unless you had put its data back, its disk is old or empty."
    for job, paths in copies.items():
        yield CHECKS[DATA_NOT_BACK].finding(f"job {key_text(job)}", f"{problem} Saved copy: {'; '.join(paths)}.")
