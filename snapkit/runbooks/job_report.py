"""Judges the jobs after a restore: which ones a step still waits for, and what its verdict says."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from snapkit.report.text import counted, key_text, listed
from snapkit.restore.clients.job_goals import JobKey
from snapkit.restore.clients.workloads import Allocation, Workloads
from snapkit.runbooks.verdict import Table


@dataclass(slots=True)
class JobReport:
    """The newest state of the jobs, and what the step has done."""

    workloads: Workloads
    restarted: dict[JobKey, int] = field(default_factory=dict)  # with the index of its newest allocation before that
    replaced: set[str] = field(default_factory=set)  # the IDs of the allocations
    unreported: Sequence[str] = ()  # the client of each of these that Nomad still lists as running
    deleted_addresses: int = 0

    def note_restart(self, allocations: Sequence[Allocation]) -> None:
        self.replaced |= {each.id for each in allocations}
        self.restarted |= {each.job: self.workloads.newest[each.job] for each in allocations}

    @property
    def unsettled(self) -> list[JobKey]:
        """The jobs that are not yet confirmed as running: those that ran in the restored state, and restarted ones."""
        counts = self.workloads.counts
        jobs = []
        for job, state in self.workloads.jobs.items():
            if job in counts:
                is_due = state in ("lost", "failed", "unknown") or not counts[job].is_recovered
            else:
                is_due = job in self.restarted and state != "running"
            if is_due:
                jobs.append(job)
        return sorted(jobs)

    @property
    def _absent(self) -> list[JobKey]:
        """The restarted jobs that got no new allocation."""
        return sorted(job for job, index in self.restarted.items() if self.workloads.newest.get(job, 0) <= index)

    @property
    def problem(self) -> str:
        """Why the step fails, or ""."""
        sentences = []
        if down := [self._with_count(job) for job in self.unsettled]:
            sentences.append(f"These jobs are not confirmed as running: {listed(down, 10)}.")
        if absent := [job for job in self._absent if job not in self.workloads.jobs]:
            sentences.append(
                f"Nomad did not start these jobs again: {listed(list(map(key_text, absent)), 10)}. It runs a sysbatch "
                "job only once on each node, so stop it with `nomad job stop -purge`, and run its file again."
            )
        if sentences and self.unreported:
            sentences.append(f"{self._leftovers} That can block a replacement, as of a system job with a static port.")
        return " ".join(sentences)

    @property
    def _leftovers(self) -> str:
        return (
            f"Nomad still lists {counted(len(self.unreported), 'stopped allocation')} as running, and reserves their "
            f"ports and memory until you restart the Nomad agent of {listed(sorted(set(self.unreported)), 10)}."
        )

    def _with_count(self, job: JobKey) -> str:
        count = self.workloads.counts.get(job)
        return f"{key_text(job)} ({count})" if count else key_text(job)

    @property
    def text(self) -> str:
        """The result of a step that has passed."""
        text = f"{self.workloads.summary} Restarted: {len(self.restarted):,}."
        if self.deleted_addresses:
            text += f" Dead service addresses that were deleted: {self.deleted_addresses:,}."
        if self.unreported:
            text += f" {self._leftovers} Tasks keep running during such a restart."
        return text

    @property
    def has_warnings(self) -> bool:
        """Whether a job has too few allocations, a batch job may not be running, or a client needs a restart."""
        return bool(self.unreported) or any(state != "running" for state in self.workloads.jobs.values())

    @property
    def table(self) -> Table:
        """The state of each job."""
        absent = set(self._absent)
        ended = {job: "not running" if job in absent else "finished" for job in self.restarted}
        rows = []
        for job, state in sorted((ended | dict(self.workloads.jobs)).items()):
            count = self.workloads.counts.get(job)
            notes = ["restarted"] if job in self.restarted else []
            if count and count.running < count.desired and count.is_recovered:
                notes.append(f"{count.in_snapshot:,} ran in the restored state")
            shown_state = "not running" if state == "starting" else state
            rows.append((key_text(job), shown_state, "; ".join(notes), str(count or "")))
        return Table("Jobs", ("Job", "State", "Note", "Allocations"), rows)
