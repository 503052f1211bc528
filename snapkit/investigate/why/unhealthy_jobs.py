"""Finds the jobs that need attention, for a call of `why()` that names none."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from snapkit._internal.display.text import aligned, counted, key_text
from snapkit._internal.model.jobs import JobKey
from snapkit.analysis.health.cluster_health import ClusterHealth, ranked
from snapkit.analysis.health.job_states import NOT_FINE
from snapkit.errors import SnapshotError

MAX_OTHERS = 20  # jobs that are listed below the explanation


class UnhealthyJob(NamedTuple):
    job: str  # `namespace/ID`
    label: str  # as the column Label of `health()`, such as `down`
    why: str


@dataclass(frozen=True)
class Survey:
    """The jobs that need attention in the last snapshot."""

    source: str
    jobs: Sequence[UnhealthyJob]  # the worst first

    @property
    def summary(self) -> str:
        """How many jobs need attention, and which one is explained."""
        if not self.jobs:
            return (
                f"No job is down in {self.source}. To examine a job that was down earlier, stopped or purged, name it."
            )
        first = self.jobs[0].job
        if len(self.jobs) == 1:
            return f"One job needs attention in {self.source}: {first}."
        return f"{len(self.jobs):,} jobs need attention in {self.source}. The worst is {first}."

    @property
    def others(self) -> Sequence[UnhealthyJob]:
        """The jobs that are listed below the explanation."""
        return self.jobs[1 : MAX_OTHERS + 1]

    @property
    def others_heading(self) -> str:
        count = len(self.jobs) - 1
        if count > MAX_OTHERS:
            return f"The worst {MAX_OTHERS} of the {count:,} other jobs"
        return f"{counted(count, 'other job')} {'needs' if count == 1 else 'need'} attention"

    def others_lines(self) -> list[str]:
        """Return the other jobs for a terminal."""
        if not self.others:
            return []
        cells = [(other.label, other.job, other.why) for other in self.others]
        rows = [f"  {line.rstrip()}" for line in aligned(cells)]
        return ["", f"{self.others_heading}:", *rows]


def survey_of(health: ClusterHealth) -> Survey:
    """Return the jobs of a snapshot that need attention."""
    jobs = []
    for key in _worst_first(health):
        job = health.jobs[key]
        if job.is_down or job.state in NOT_FINE:
            jobs.append(UnhealthyJob(key_text(key), job.label, job.why))
    return Survey(health.snapshot.meta.source, jobs)


def worst_job(health: ClusterHealth) -> JobKey:
    """Return the job in the worst state, which can be a healthy one."""
    keys = _worst_first(health)
    if not keys:
        raise SnapshotError("There is no job.", health.snapshot.meta.source)
    return keys[0]


def _worst_first(health: ClusterHealth) -> list[JobKey]:
    """Return the jobs in order. A periodic or parameterized job stands for its single runs."""
    jobs = health.jobs
    runs = {key for key, job in jobs.items() if job.is_run and (key[0], job.parent) in jobs and job.parent != key[1]}
    return [key for key, _ in ranked(jobs) if key not in runs]
