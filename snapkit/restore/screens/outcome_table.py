"""Builds the outcome's table of jobs that are not back yet, with what each waits for."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator

from snapkit._internal.display.text import aligned, listed
from snapkit.restore.clients.job_goals import JobKey
from snapkit.restore.clients.running_jobs import Workloads
from snapkit.restore.screens.lines import Line
from snapkit.restore.screens.outcome_layout import short_names
from snapkit.restore.screens.step_list import StepList
from snapkit.restore.state import client_status
from snapkit.restore.state.after_restore import Checked

MAX_LISTED = 5  # names in a cell


def job_rows(jobs: Iterable[JobKey], checked: Checked, steps: StepList) -> Iterator[Line]:
    """Yield the rows. Jobs with the same advice share one, and those that wait for data come first."""
    workloads = checked.workloads
    assert workloads is not None
    by_advice = defaultdict(list)
    for job in sorted(jobs, key=lambda job: (job not in checked.waiting_for_data, job)):
        by_advice[_state(job, workloads), _advice(job, checked, workloads, steps)].append(job)
    rows = [(short_names(same, MAX_LISTED), *cells) for cells, same in by_advice.items()]
    for row in aligned(rows, gap=3):
        yield Line(row.rstrip(), "item")


def _state(job: JobKey, workloads: Workloads) -> str:
    count = workloads.counts.get(job)
    if count is not None and count.running:
        return str(count)
    return "maybe newer" if job in workloads.maybe_newer else "down"


def _advice(job: JobKey, checked: Checked, workloads: Workloads, steps: StepList) -> str:
    repair = steps.numbers["repair"]
    restart = steps.numbers.get("restart agents")
    is_dead = workloads.jobs[job] in ("lost", "failed")
    if restart and client_status.need_restart(checked):
        if job in checked.waiting_for_data:
            return f"newer DISK DELETED at step {restart}, back with step {repair}"
        return f"back with step {repair if is_dead else restart}"
    if job in checked.waiting_for_data:
        return "waiting for data. A restart now means an old or empty disk"
    if job in checked.outlasting:
        return "waiting for the newer task to stop"
    if is_dead and (checked.repair is None or job in checked.repair.held):
        return f"back with step {repair}"
    nodes = sorted({stopped.node_name for stopped in workloads.leftovers if stopped.job == job})
    if not nodes or any(step.job == job for step in workloads.steps):
        return "needs the steps below" if restart or "other" in steps.numbers else f"step {repair} prints what it needs"
    advice = f"waiting for an agent restart on {listed(nodes, MAX_LISTED)}"
    return advice if restart else f"{advice}, after step {repair}"
