"""Names what makes a state large: its largest table, or the jobs and triggers behind a backlog of evaluations."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from operator import attrgetter
from typing import NamedTuple

from snapkit._internal.display.text import joined, size_text
from snapkit._internal.model.scheduling import Eval
from snapkit._internal.schema.credentials import Mask, mask_credentials
from snapkit._internal.shortening import shorten
from snapkit.analysis.health.cluster_health import ClusterHealth
from snapkit.errors import SnapshotError
from snapkit.snapshot.ids import job_of_run

LARGE_STATE = 50_000_000  # bytes
LARGE_BACKLOG = 1_000  # pending or blocked evaluations
MAX_SOURCES = 3  # jobs or triggers in a sentence
MIN_SHARE = 0.1  # of a backlog, for a job or a trigger to be named
MAX_NAME_LENGTH = 300  # characters


class Fact(NamedTuple):
    name: str
    value: str
    is_bloat: bool = True


def bloat_facts(workload: ClusterHealth) -> Iterator[Fact]:
    """Yield the pending evaluations, and the blocked ones and the size of the state if these are large."""
    with suppress(SnapshotError):  # The part about jobs reports damaged records.
        yield from _backlog_facts(workload)
    size = workload.snapshot.meta.size
    if size >= LARGE_STATE and (tables := workload.snapshot.table_sizes):
        table, largest = next(iter(tables.items()))
        yield Fact("State size", f"{size_text(size)}, of which table {table} has {size_text(largest)}")


def _backlog_facts(workload: ClusterHealth) -> Iterator[Fact]:
    cluster, mask = workload.cluster, workload.snapshot.mask
    if workload.backlog:
        is_large = len(cluster.backlog) >= LARGE_BACKLOG
        sentences = _describe_eval_sources(cluster.backlog, mask) if is_large else []
        if cluster.is_paused:
            sentences.append("The eval broker is paused")
        yield Fact("Pending evaluations", ". ".join([workload.backlog, *sentences]), is_large)
    blocked = [each for each in cluster.evals.values() if each.Status == "blocked"]
    if len(blocked) >= LARGE_BACKLOG:
        yield Fact("Blocked evaluations", ". ".join([f"{len(blocked):,}", *_describe_eval_sources(blocked, mask)]))


def _describe_eval_sources(evals: Sequence[Eval], mask: Mask) -> list[str]:
    """Return a sentence about the jobs of some evaluations, and one about their triggers, without full stops."""
    jobs: Counter[str] = Counter()
    for (namespace, job), count in Counter(map(attrgetter("Namespace", "JobID"), evals)).items():
        parent = job_of_run(job)
        noun = "job" if parent == job else "runs of job"
        jobs[mask_credentials(f"{noun} {namespace}/{parent}", mask)] += count
    triggers = Counter(map(attrgetter("TriggeredBy"), evals))
    spread = f"They belong to {len(jobs):,} jobs, none of which has more than {max(jobs.values()):,}"
    by_job = _describe_shares(jobs, "belong", "to") or spread
    sentences = [f"Of these, {by_job}" if by_job[0].isdigit() else by_job]
    if by_trigger := _describe_shares(triggers, "were triggered", "by"):
        sentences.append(by_trigger)
    return sentences


def _describe_shares(counts: Counter[str], verb: str, preposition: str) -> str:
    """Return `900 belong to job a and 400 to job b`. Empty if no name has a large share."""
    total = counts.total()
    clauses: list[str] = []
    for name, count in counts.most_common(MAX_SOURCES):
        if name and count >= MIN_SHARE * total:
            amount = "All" if count == total else f"{count:,}"
            subject = amount if clauses else f"{amount} {verb}"
            clauses.append(f"{subject} {preposition} {shorten(name, MAX_NAME_LENGTH)}")
    return joined(clauses)
