"""Selects the rows of the placement chart, and counts the allocations in each."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from snapkit._internal.display.text import counted
from snapkit._internal.display.theme import tone_of
from snapkit._internal.model.allocations import Alloc
from snapkit._internal.model.jobs import JobKey
from snapkit.analysis.health.cluster_health import ClusterHealth, rank
from snapkit.analysis.health.job_states import NOT_FINE, JobHealth

MAX_UNHEALTHY = 40  # jobs that all get a row, whatever the limit
#: An allocation's client status -> the tone of its cell. Completed allocations have none.
CELL_TONES = {"running": "healthy", "pending": "impaired", "unknown": "impaired", "failed": "down", "lost": "down"}
SUM_WORDS = {"down": "critical", "impaired": "impaired", "healthy": "fine"}  # for jobs in different states
Allocations = Counter[tuple[str, str]]  # by node ID and tone


class PlacementRow(NamedTuple):
    """A job, or the sum of several."""

    name: str
    tone: str
    word: str  # its state
    why: str
    allocations: Allocations


def placement_rows(workload: ClusterHealth, limit: int) -> list[PlacementRow]:
    """Return a row for each unhealthy job, then for the largest others. The jobs beyond `limit` are summed by tone."""
    health = workload.jobs
    unhealthy = {key for key, job in health.items() if job.state in NOT_FINE}
    unhealthy -= {key for key in unhealthy if (key[0], health[key].parent) in unhealthy}  # the parent's row shows it
    allocations = _count_allocations(workload, unhealthy)

    def order(key: JobKey) -> tuple[object, ...]:
        job = health[key]
        if key in unhealthy:  # a thousand failed runs must not displace the other jobs
            return False, not job.is_critical, bool(job.parent), rank(job), key
        return True, rank(job), -allocations[key].total(), key

    keys = sorted(unhealthy | set(allocations), key=order)
    if len(unhealthy) <= MAX_UNHEALTHY:
        limit = max(limit, len(unhealthy))
    if len(keys) == limit + 1:  # its sum would need a row, too
        limit += 1
    rows = []
    for key in keys[:limit]:
        job = health[key]
        tone, word = _tone_and_label(job)
        rows.append(PlacementRow("/".join(key), tone, word, job.why if key in unhealthy else "", allocations[key]))
    return rows + _summary_rows(keys[limit:], health, allocations)


def _tone_and_label(job: JobHealth) -> tuple[str, str]:
    """Return the tone and the word of a job. One that is deploying has not proved healthy yet."""
    tone, word = tone_of(job.state, job.is_down)
    return ("deploying" if word == "deploying" else tone), word


def _is_failing(alloc: Alloc, job: JobHealth) -> bool:
    """Whether an allocation does no work, although Nomad lists it as running, as it does while only a sidecar runs."""
    if job.is_down:
        return True
    if job.state not in NOT_FINE:
        return False
    hooks = alloc.hooks
    states = {task.State for name, task in alloc.tasks.items() if name not in hooks}
    return bool(states) and "running" not in states


def _count_allocations(workload: ClusterHealth, unhealthy: set[JobKey]) -> dict[JobKey, Allocations]:
    """Count the allocations of each job. Those of a run count for its parent, unless the run is in `unhealthy`."""
    health = workload.jobs
    counts: dict[JobKey, Allocations] = defaultdict(Counter)
    unreachable = {id for id, node in workload.nodes.items() if node.state in ("down", "disconnected")}
    for alloc in workload.allocs:
        key = alloc.job_key
        tone = CELL_TONES.get(alloc.ClientStatus)
        if tone is None or key not in health:
            continue
        if tone == "healthy" and (alloc.NodeID in unreachable or _is_failing(alloc, health[key])):
            tone = "impaired"
        parent = (alloc.Namespace, health[key].parent)
        if key not in unhealthy and parent in health:
            key = parent
        if tone == "down" and key not in unhealthy:  # the job has recovered from this failure
            continue
        counts[key][alloc.NodeID, tone] += 1
    return counts


def _summary_rows(
    keys: Sequence[JobKey], health: Mapping[JobKey, JobHealth], allocations: Mapping[JobKey, Allocations]
) -> list[PlacementRow]:
    words: dict[str, Counter[str]] = defaultdict(Counter)
    totals: dict[str, Allocations] = defaultdict(Counter)
    for key in keys:
        tone, word = _tone_and_label(health[key])
        group = "healthy" if tone == "idle" else tone
        words[group][word] += 1
        totals[group].update(allocations[key])
    rows = []
    for group, counts in words.items():
        name = counted(counts.total(), "other job")
        if len(counts) == 1:
            rows.append(PlacementRow(name, group, next(iter(counts)), "", totals[group]))
        else:
            why = ", ".join(f"{count:,} {word}" for word, count in counts.most_common())
            rows.append(PlacementRow(name, group, SUM_WORDS[group], why, totals[group]))
    return rows
