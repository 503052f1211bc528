"""Reports which jobs run after a repair, as the verdict of a runbook step."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass

from snapkit._internal.display.text import key_text, listed
from snapkit._internal.model.jobs import JobKey
from snapkit.restore.clients.job_watch_result import Workloads
from snapkit.restore.clients.repair import Repair
from snapkit.restore.messages import nomad_command
from snapkit.runbooks.verdict import Table


@dataclass(frozen=True, slots=True)
class JobReport:
    """The newest state of the jobs, and what the step has done."""

    workloads: Workloads
    repair: Repair
    unknown: Collection[JobKey]  # the jobs whose state is unknown

    @property
    def _unconfirmed(self) -> list[JobKey]:
        """The jobs that should work, and are down or unknown."""
        workloads = self.workloads
        jobs = {*workloads.down, *self.unknown}
        for allocation in workloads.allocations:
            is_due = allocation.job in workloads.counts or allocation.job in self.repair.restarted
            if is_due and allocation.state in ("lost", "failed"):
                jobs.add(allocation.job)
        for job in self.repair.restarted.keys() - workloads.counts.keys():  # batch jobs
            if workloads.jobs.get(job) == "starting":
                jobs.add(job)
        return sorted(jobs)

    @property
    def _absent(self) -> list[JobKey]:
        """The restarted jobs that got no new allocation."""
        newest = self.workloads.newest
        return sorted(job for job, index in self.repair.restarted.items() if newest.get(job, 0) <= index)

    @property
    def problem(self) -> str:
        """Why the step fails, or ""."""
        sentences = []
        if down := [self._with_count(job) for job in self._unconfirmed]:
            sentences.append(f"These jobs are not confirmed as running: {listed(down, 20)}.")
        if absent := [job for job in self._absent if job not in self.workloads.jobs]:
            namespace, name = absent[0]
            purge = nomad_command("job stop", name, namespace=namespace, purge=True)
            sentences.append(
                f"Nomad did not start these jobs again: {listed(list(map(key_text, absent)), 10)}. It runs a sysbatch "
                f"job only once on each node, so purge it, as with `{purge}`, and run its file again."
            )
        blocking = [*self.workloads.overbooking, *(stopped for _, stopped in self.workloads.shared_ports())]
        if blocked := sorted({stopped.node_name for stopped in blocking}):
            sentences.append(f"Nomad places nothing on {listed(blocked, 10)}.")
        return " ".join(sentences)

    def _with_count(self, job: JobKey) -> str:
        count = self.workloads.counts.get(job)
        return f"{key_text(job)} ({count})" if count else key_text(job)

    @property
    def text(self) -> str:
        """The result of a step that has passed."""
        text = f"{self.workloads.summary} Restarted: {len(self.repair.restarted):,}."
        if self.repair.deleted_addresses:
            text += f" Dead service addresses that were deleted: {self.repair.deleted_addresses:,}."
        return text

    @property
    def table(self) -> Table:
        """The state of each job."""
        absent = set(self._absent)
        ended = {job: "not running" if job in absent else "finished" for job in self.repair.restarted}
        rows = []
        for job, state in sorted((ended | dict(self.workloads.jobs)).items()):
            count = self.workloads.counts.get(job)
            notes = ["restarted"] if job in self.repair.restarted else []
            if count and count.running < count.desired and count.is_recovered:
                notes.append(f"{count.in_snapshot:,} ran in the restored state")
            shown_state = "not running" if state == "starting" else state
            rows.append((key_text(job), shown_state, "; ".join(notes), str(count or "")))
        return Table("Jobs", ("Job", "State", "Note", "Allocations"), rows, collapsed=True)
