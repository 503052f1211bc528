"""The result that the steps after an upload pass on to each other."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from snapkit._internal.display.text import counted
from snapkit._internal.model.jobs import JobKey
from snapkit.diff.result import Changes
from snapkit.findings import (
    CLIENT_IGNORES,
    JOB_DATA,
    JOB_DOWN,
    JOB_FAILED,
    JOB_LOST,
    NODE_IDENTITY,
    SEVERITIES,
    Finding,
    Report,
)
from snapkit.restore.clients.client_probe import Probed
from snapkit.restore.clients.job_watch import JobWatch
from snapkit.restore.clients.job_watch_result import Workloads
from snapkit.restore.clients.orphaned_allocations import Orphan
from snapkit.restore.clients.repair import Repair
from snapkit.restore.clients.wait_for_removed_tasks import NewerTask
from snapkit.restore.sticky_disks.arrival import Arrival


@dataclass(frozen=True, slots=True)
class CheckResult:
    """What the steps after an upload have found so far."""

    report: Report  # the findings
    drift: Changes | None  # the differences from the backup; None if the live state can't be read
    workloads: Workloads | None  # the actual state of each job; None if the live state can't be read
    watch: JobWatch  # looks at the jobs again
    probes: Sequence[Probed] | None = None  # the result for each client, once they were woken
    repair: Repair | None = None  # what was done about the jobs
    clients: Mapping[str, str] = field(default_factory=dict)  # the names of the nodes that Nomad lists as ready, by ID
    silent: Collection[str] = ()  # the IDs of those that were not connected before the restore, and do not respond
    orphans: Sequence[Orphan] = ()
    blocked: Sequence[JobKey] = ()  # the jobs that have a blocked evaluation, and had none in the snapshot
    arrivals: Sequence[Arrival] = ()  # of the saved disks
    unchecked_data: Collection[JobKey] = ()  # the jobs that may have saved data to put back, which snapkit can't see
    newer: Mapping[JobKey, NewerTask] = field(default_factory=dict)  # the lost jobs that clients may still be stopping
    outlasting: Collection[JobKey] = ()  # the jobs that were not restarted, because that took too long

    @property
    def held_for_data(self) -> set[JobKey]:
        """The jobs with a replica that no repair restarts, because its saved disk is not in place."""
        return {arrival.job for arrival in self.arrivals if arrival.progress == "waiting"}

    @property
    def waiting_for_data(self) -> set[JobKey]:
        """The jobs whose sticky data has to be put back before they are restarted."""
        return self.held_for_data.union(self.unchecked_data)

    @property
    def verdict(self) -> str:
        """The verdict of the report. It counts the jobs that are not running as their summary does."""
        errors = {finding.check for finding in self.report.finding_list if finding.severity == "error"}
        has_worse_error = not errors.isdisjoint((CLIENT_IGNORES, NODE_IDENTITY, JOB_DATA))
        is_about_jobs = not has_worse_error and not errors.isdisjoint((JOB_LOST, JOB_FAILED, JOB_DOWN))
        if self.workloads is None or not self.report.state_ok or not is_about_jobs:
            return self.report.verdict
        problems = []
        if count := len(self.workloads.not_running):
            problems.append(f"{counted(count, 'job')} {'is' if count == 1 else 'are'} not running")
        if count := len(self.workloads.maybe_newer):
            problems.append(f"{counted(count, 'job')} may still run in a newer version")
        if not problems:  # The summary counts the jobs that are down as degraded or unknown.
            problems.append("jobs have fewer working allocations than they should")
        return f"The state is correct, but {', and '.join(problems)}."

    def with_findings(self, findings: Iterable[Finding], *, instead_of: Collection[str] = ()) -> CheckResult:
        """Return a copy with more findings, and without the earlier ones of some checks."""
        kept = [finding for finding in self.report.finding_list if finding.check not in instead_of]
        ordered = sorted([*kept, *findings], key=lambda finding: SEVERITIES.index(finding.severity))
        return replace(self, report=replace(self.report, finding_list=tuple(ordered)))
