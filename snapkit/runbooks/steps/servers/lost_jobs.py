"""The last check of the runbooks after which the servers may have an older state than the clients. It only reads.

It sends no signal, because the client's report would be a write to a state that may have gone back. So since Nomad
2.0.6, only the operator can see whether a job without a Nomad check runs.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from typing import NamedTuple

from snapkit._internal.display.text import key_text, listed
from snapkit._internal.manual import manual_page
from snapkit._internal.model.jobs import JobKey
from snapkit._internal.parameters import as_list
from snapkit.client.polling import poll
from snapkit.client.served import is_served_snapshot
from snapkit.errors import SnapshotError, as_sentence
from snapkit.findings import JOB_UNKNOWN
from snapkit.restore.clients.desired_counts import Goals
from snapkit.restore.clients.job_watch import JobWatch
from snapkit.restore.clients.job_watch_result import Workloads
from snapkit.restore.clients.restart_safety import saved_traits
from snapkit.restore.messages import nomad_command
from snapkit.runbooks.engine.step_runner import pause
from snapkit.runbooks.runbook import Runbook
from snapkit.runbooks.steps.seen_processes import ask_to_look, record_seen, seen_allocations
from snapkit.snapshot import Snapshot

CONNECT_TIME = 45.0  # seconds in which a client finds a new leader
REPORT_TIME = 45.0  # seconds in which it then reports the tasks that a reboot has ended
MAX_LISTED = 10  # jobs in a sentence
_STATE_GONE_BACK = manual_page("broken-server.md#the-state-has-gone-back")
_CHECK_AGAIN = "Run the step “Check the result” again before you restart an agent."
_NOT_SHOWN = "Since Nomad 2.0.6, clients don't show that."
_IF_MISSING = f"If some are missing, don't restart any agent, and follow {_STATE_GONE_BACK}."
_IF_GONE = "If a node is gone, Nomad by default moves its jobs 5 minutes after the election, with empty sticky disks."


class JobCheck(NamedTuple):
    """What the clients show of the service and system jobs."""

    text: str
    todo: str = ""  # the task for the jobs that were not seen running


def has_seen_processes(accept: object) -> bool:
    """Return whether the parameter `accept` has the only check that these runbooks can accept."""
    checks = as_list(accept)
    if others := [check for check in checks if check != JOB_UNKNOWN]:
        advice = f"Set `accept` to {JOB_UNKNOWN}, or leave it empty, and run all cells again."
        raise SnapshotError(f"This runbook has no check {others[0]!r:.60} to accept.", "", advice)
    return bool(checks)


def check_jobs(
    run: Runbook,
    download: Callable[[], Snapshot],
    text: str,
    *,
    may_pause: bool = True,
    has_seen: bool = False,
    was_repaired: bool = False,
) -> JobCheck:
    """Pause if Nomad lists allocations as running that their clients have lost. `text`: the step's result so far.

    `has_seen`: whether the operator has seen the processes of unknown allocations. For the rest, see `record_seen()`.
    """
    try:
        with download() as live:
            goals = Goals(live)
            if has_seen:
                record_seen(run, lambda: JobWatch(run.client, goals).read(goals.jobs), was_repaired=was_repaired)
            workloads, lost = _watch(run, goals)
            doubtful = {each.job for each in workloads.allocations if each.state in ("unknown", "lost")}
            silent = {each.job for each in workloads.unknown if each.sign == "silent"}
            route = restore_route(live, doubtful)
    except SnapshotError as error:  # The servers are recovered all the same.
        return JobCheck("The jobs were not checked.", f"{as_sentence(error.message)} {_CHECK_AGAIN}")
    tasks = []
    if lost:
        problem = (
            f"Nomad lists allocations of {_join_job_names(lost)} as running, and their clients have no such tasks."
        )
        if may_pause:
            advice = (
                "Don't restart any agent, and don't submit any job. Unless you have a backup that is newer than the "
                f"servers' state, save that state as a backup. Restore the backup {route}"
            )
            pause(f"{text} But {problem}", advice)
        tasks.append(f"{problem} If the servers have lost writes, follow {_STATE_GONE_BACK}.")
    if unknown := doubtful - lost:
        tasks.append(f"The clients of {_join_job_names(unknown)} have not confirmed that the tasks run.")
        tasks += [_CHECK_AGAIN, _IF_GONE] if unknown & silent else [_NOT_SHOWN]
        if asked := [each for each in workloads.unknown if each.job in unknown]:
            tasks += [ask_to_look(run, asked, has_seen=has_seen), _IF_MISSING]
    if idle := [job for job, state in workloads.jobs.items() if state in ("starting", "failed")]:
        tasks.append(f"These jobs do not run, or not yet: {_join_job_names(idle)}. `nomad job status` shows why.")
        if waiting := next((each for each in workloads.allocations if each.waiting_tasks), None):
            command = nomad_command("alloc status", waiting.id, namespace=waiting.job[0])
            tasks.append(f"For the task {waiting.waiting_tasks[0]}, which is not running, see `{command}`.")
    return JobCheck(workloads.summary, " ".join(tasks))


def restore_route(state: Snapshot, jobs: Iterable[JobKey]) -> str:
    """Return the words after "Restore the backup", for servers that may lack these jobs' newest allocations."""
    if any(saved_traits(state, job).is_sticky for job in jobs):
        way = f"Instead of the rest of this runbook, follow {_STATE_GONE_BACK}."
        return f"on EMPTY servers, because only that keeps newer sticky data. {way}"
    return "with the runbook restore-cluster. Then run this cell again."


def _watch(run: Runbook, goals: Goals) -> tuple[Workloads, set[JobKey]]:
    """Wait for the clients. Return what they run, and the lost jobs if an allocation has stayed lost."""
    watch = JobWatch(run.client, goals, seen=seen_allocations(run))

    def silent() -> list[str]:
        return [each.id for each in watch.read(goals.jobs).unknown if each.sign == "silent"]

    def lost() -> set[str]:
        return {each.id for each in watch.read(goals.jobs).allocations if each.state == "lost"}

    if not is_served_snapshot(run.client):
        run.wait_until_empty(silent, CONNECT_TIME)
    # A short `timeout` does not shorten this wait: a late report would be taken for a loss.
    at_first = lost()
    if poll(lambda: at_first & lost(), REPORT_TIME, pause=1):
        watch.start_over()  # A task may have started without a report.
    workloads = watch.read(goals.jobs)
    at_last = {each.id: each.job for each in workloads.allocations if each.state == "lost"}
    if at_first.isdisjoint(at_last):
        return workloads, set()
    return workloads, set(at_last.values())


def _join_job_names(jobs: Collection[JobKey]) -> str:
    return listed(sorted(map(key_text, jobs)), MAX_LISTED)
