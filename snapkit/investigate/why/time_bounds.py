"""Narrows the start and the end of an outage, as far as records prove them.

Nomad deletes an ended allocation after an hour, so a start is often known only to lie between two snapshots. The time
of a cause or a trigger is never used instead: the job may have failed before it, or long after.

The records leave two cases in which the start is wrong:

- A task was rescheduled, recovered and failed again, and no snapshot has the allocation that worked. The outage then
  dates from the earlier failure, and a change in between is left out.
- A periodic run hung, but ended before a snapshot showed that, and the next run hangs too. The outage then dates from
  the second run, and a change in between is a likely cause.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import takewhile

from snapkit._internal.model.jobs import Job
from snapkit.analysis.health.faults import Kind
from snapkit.investigate.why.health_history import TimeRange, time_range
from snapkit.investigate.why.observations import Attempt, Observation
from snapkit.investigate.why.outage import Outage


def start_of(outage: Outage) -> TimeRange | None:
    """Return the last sign that the job worked, and the first that it did not. None if it has no outage."""
    troubled = [seen for seen in outage.since_good if seen.is_in_trouble and seen.index >= outage.first_bad.index]
    if not troubled or not outage.now.is_in_trouble:
        return None
    failed = _first_sign_of_failure(outage, troubled[0])
    working = [seen for seen in outage.observations if seen.works and seen.time < failed]
    if not working:
        return time_range(None, failed)
    worked = _last_sign_of_work(outage, working[-1], until=troubled[0].time)
    # The old allocations can outlast the failure of a canary.
    return time_range(min(worked, failed), max(worked, failed))


def _first_sign_of_failure(outage: Outage, bad: Observation) -> int:
    """Return the time of the first failure, or of the first failed placement, from which the job has not recovered."""
    since = max((seen.time for seen in outage.observations if seen.index < bad.index), default=0)
    signs = [failure.ended for failure in (*outage.failures, *outage.implied_failures)]
    interrupted = {fault.alloc for fault in bad.health.faults if fault.kind in (Kind.STOPPED, Kind.TIMED_OUT)}
    signs += [max(each.ended for each in bad.attempts if each.alloc == alloc) for alloc in interrupted - {""}]
    signs += [time + _shutdown_time(outage.spec) for time in bad.blocked_evals.values() if time]
    if any(seen.works is False for seen in outage.since_good if seen.index < bad.index):
        signs = [time for time in signs if time > since]  # the others are of an earlier outage
    return min([bad.time, *filter(None, signs)])


def _shutdown_time(job: Job) -> int:
    """Return how long a process can outlast the scheduler's decision to move it."""
    times = [0]
    for group in () if job.is_batch else job.TaskGroups or ():
        times += [(group.ShutdownDelay or 0) + task.ShutdownDelay + task.KillTimeout for task in group.tasks]
    return max(times)


def _last_sign_of_work(outage: Outage, good: Observation, *, until: int) -> int:
    """Return the last recorded exit of a process before which all tasks ran, or else the time of a good snapshot."""
    running = {(each.slot, each.task) for each in _running_attempts(good)}
    exits = {each.ended for each in outage.successes if each.has_exited and (each.slot, each.task) in running}
    for time in sorted(exits, reverse=True):
        if not good.time < time <= until:
            continue
        if running <= {(each.slot, each.task) for each in outage.successes if _ran_until(each, time, until)}:
            return time
    return good.time


def _ran_until(process: Attempt, time: int, last_seen: int) -> bool:
    """Whether a process certainly ran at a time. One on a lost node ended before Nomad noticed."""
    return 0 < process.started <= time <= process.ended and (process.has_exited or process.ended >= last_seen)


def _running_attempts(good: Observation) -> list[Attempt]:
    """Return the processes that ran in a snapshot in which the job worked."""
    return [each for each in good.attempts if each.is_confirmed and each.started and each.ended == good.time]


def end_of(observations: Sequence[Observation]) -> TimeRange | None:
    """Return the last sign that the job did not work, and the first that it did. None if it is not seen working.

    `observations` begin with the last snapshot of the outage, and end before the next outage.
    """
    good = next((seen for seen in observations if seen.works), None)
    if good is None or good.spec is None:
        return None
    before = takewhile(lambda seen: seen is not good, observations)
    bad = [seen for seen in before if seen.works is False][-1]
    new = [each for each in _running_attempts(good) if each.started > bad.time]
    if not new:
        return time_range(bad.time, good.time)
    last = max(new, key=lambda each: each.started)
    if not bad.health.is_down and last.placed < good.spec.JobModifyIndex:
        return time_range(bad.time, good.time)  # a later version may have ended it, for example with a lower count
    is_exact = all(_is_first_process(each, bad, good) for each in new)
    return time_range(last.started if is_exact else bad.time, last.started)


def _is_first_process(process: Attempt, bad: Observation, good: Observation) -> bool:
    """Whether the records leave no room for another process between a bad snapshot and this one."""
    alloc = good.never_restarted.get(process.alloc)
    if alloc is None:
        return False
    was_waiting = process.alloc in bad.never_restarted or alloc.evaluation in bad.blocked_evals
    return was_waiting or alloc.predecessor in bad.ended_allocs
