"""States the health of a cluster in one sentence, for the overview, the viewer and the placement chart."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import Protocol

from snapkit._internal.display.text import counted
from snapkit._internal.display.theme import tone_of
from snapkit._internal.shortening import shorten_middle


class Job(Protocol):
    """The health of a job."""

    @property
    def state(self) -> str: ...
    @property
    def is_down(self) -> bool: ...
    @property
    def parent(self) -> str: ...
    @property
    def type(self) -> str: ...
    @property
    def awaits_promotion(self) -> bool: ...


class Node(Protocol):
    """The health of a node."""

    @property
    def name(self) -> str: ...
    @property
    def state(self) -> str: ...


def cluster_headline(jobs: Iterable[Job], nodes: Iterable[Node]) -> str:
    """Return a sentence such as `3 of 45 jobs are down, and node app-3 is down`, without a full stop.

    The runs of a periodic or parameterized job are not counted as jobs, because they determine its health.
    """
    counts: Counter[str] = Counter()
    unhealthy_runs = 0
    promotions = 0
    failed_types = set()
    for job in jobs:
        promotions += job.awaits_promotion
        tone, word = tone_of(job.state, job.is_down)
        if job.parent:
            unhealthy_runs += tone in ("down", "impaired")
        else:
            counts[word if tone == "down" else tone] += 1
            if word == "failed":
                failed_types.add(job.type)
    clauses = _job_clauses(counts, "batch job" if failed_types <= {"batch", "sysbatch"} else "other job")
    if not clauses and unhealthy_runs:
        clauses = [
            f"{counted(unhealthy_runs, 'run')} of a periodic or dispatched job {_attention_phrase(unhealthy_runs)}"
        ]
    if not clauses and promotions:
        waits = "waits" if promotions == 1 else "wait"
        clauses = ["No job is down", f"{counted(promotions, 'deployment')} {waits} for manual promotion"]
    lost = _lost_nodes(nodes)
    if not clauses:
        lead = "No job is down or impaired" if counts else "The cluster has no jobs"
        return f"{lead}, but {lost}" if lost else lead
    if lost:
        clauses.append(lost)
    *firsts, last = clauses
    return f"{', '.join(firsts)}, and {last}" if firsts else last


def _job_clauses(counts: Counter[str], failed_noun: str) -> list[str]:
    """Return how many jobs are down and how many failed. If none is either, how many need attention."""
    of_all = f"of {counted(counts.total(), 'job')}"
    down, failed, impaired = counts["down"], counts["failed"], counts["impaired"]
    if down:
        clause = f"{down:,} {of_all} {'is' if down == 1 else 'are'} down"
        return [clause, f"{counted(failed, failed_noun)} failed"] if failed else [clause]
    if failed:
        return [f"{failed:,} {of_all} failed"]
    return [f"{impaired:,} {of_all} {_attention_phrase(impaired)}"] if impaired else []


def _attention_phrase(count: int) -> str:
    return "needs attention" if count == 1 else "need attention"


def _lost_nodes(nodes: Iterable[Node]) -> str:
    lost = [node for node in nodes if node.state in ("down", "disconnected")]
    if not lost:
        return ""
    states = " or ".join(sorted({node.state for node in lost}, reverse=True))
    if len(lost) > 1:
        return f"{len(lost):,} nodes are {states}"
    return f"node {shorten_middle(lost[0].name, 40)} is {states}" if lost[0].name else f"1 node is {states}"
