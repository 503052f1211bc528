"""Finds scheduling faults in jobs that have the desired number of running allocations."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from snapkit.analysis.health.evidence import Evidence
from snapkit.analysis.health.records import Alloc, Job
from snapkit.analysis.health.words import JobHealth, reason, waiting_time
from snapkit.report.text import counted


def unscheduled_version(evidence: Evidence, job: Job, allocs: Sequence[Alloc]) -> JobHealth | None:
    """Return the health of a job whose current version no scheduler has processed. None for other jobs."""
    pending = [each for each in evidence.evals_of.get(job.key, ()) if each.ID in evidence.backlog]
    if not pending or any(alloc.version >= job.version for alloc in allocs):
        return None
    oldest = pending[-1]
    backlog = f"{counted(len(pending), 'evaluation')} pending for {waiting_time(evidence.backlog[oldest.ID])}"
    return JobHealth("waiting", reason(f"version {job.Version} is not scheduled", backlog), (f"evals/{oldest.ID}",))


def duplicate_indexes(job: Job, allocs: Sequence[Alloc]) -> JobHealth | None:
    """Return the health of a job that runs one allocation index twice and lacks another. None for other jobs."""
    if job.is_system:
        return None  # All its allocations have the index 0.
    live = [alloc for alloc in allocs if alloc.is_live]
    running = [alloc for alloc in live if alloc.ClientStatus == "running"]
    counts = Counter(alloc.Name for alloc in running)
    for group in job.TaskGroups or ():
        in_group = [alloc for alloc in running if alloc.TaskGroup == group.Name]
        doubled = [alloc for alloc in in_group if counts[alloc.Name] > 1 and alloc.Name.endswith("]")]
        live_count = sum(alloc.TaskGroup == group.Name for alloc in live)
        if not doubled or live_count != group.Count:  # With a canary or a replacement, there are more.
            continue
        name = doubled[0].Name
        prefix = name.rpartition("[")[0]
        missing = next((index for index in range(group.Count) if f"{prefix}[{index}]" not in counts), None)
        times = "twice" if counts[name] == 2 else f"{counts[name]:,} times"
        why = reason(f"{name} runs {times}", "" if missing is None else f"{prefix}[{missing}] is missing")
        return JobHealth("degraded", why, tuple(f"allocs/{alloc.ID}" for alloc in doubled if alloc.Name == name))
    return None
