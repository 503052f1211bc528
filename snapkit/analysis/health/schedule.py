"""Determines the health of periodic and parameterized jobs, and the next launch of a periodic job.

Their child jobs are called runs here.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from contextlib import suppress
from datetime import UTC, datetime
from itertools import takewhile
from zoneinfo import ZoneInfo

from cronsim import CronSim, CronSimError

from snapkit.analysis.health.records import NIL, Job, Periodic, decoded
from snapkit.analysis.health.words import JobHealth, clock_time, decisive, reason, waiting_time
from snapkit.report.text import counted

GRACE = 60 * 10**9  # nanoseconds in which a new run needs no allocation yet
#: Predefined schedules -> their cron expressions.
NAMED_SCHEDULES = {
    "@hourly": "0 * * * *",
    "@daily": "0 0 * * *",
    "@weekly": "0 0 * * 0",
    "@monthly": "0 0 1 * *",
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
}
#: The state of the last run -> its description in the parent's reason.
LAST_RUNS = {
    "finished": "the last run succeeded",
    "healthy": "a run is in progress",
    "deploying": "a run is starting",
    "stopped": "the last run was stopped",
}


def is_parent(job: Job) -> bool:
    """Whether a job is periodic or parameterized, and so launches child jobs."""
    return _is_parameterized(job) or job.Periodic != NIL


def _is_parameterized(job: Job) -> bool:
    return job.ParameterizedJob != NIL and not job.Dispatched


def parent_health(job: Job, children: Sequence[tuple[Job, JobHealth]], now: int) -> JobHealth:
    """Return the health of a parent job. `children` has each child job with its health, oldest first."""
    runs = [health for _, health in children]
    stuck = _stuck_run(children, now)
    if _is_parameterized(job):  # if it has a schedule, too, the schedule applies to its runs
        return stuck or _parameterized_health(runs)
    schedule = decoded(job.Periodic, Periodic) or Periodic()
    if not schedule.Enabled:
        return JobHealth("stopped", "its schedule is disabled")
    upcoming = f"schedule: {' and '.join(_specs(schedule))}"
    if due := next_run(schedule, now):
        upcoming = f"next run at {clock_time(due, now)}"
    if not runs:
        return JobHealth("scheduled", reason(upcoming, "no runs recorded"))
    active = sum(run.state in ("healthy", "deploying") for run in runs)
    if active > 1 and schedule.ProhibitOverlap:
        return JobHealth("degraded", reason(f"{active:,} runs overlap despite prohibit_overlap", upcoming))
    last = runs[-1]
    if last.state in ("failed", "degraded"):
        return JobHealth(last.state, reason(f"the last run failed: {decisive(last.why)}", upcoming))
    if stuck is not None:
        return stuck._replace(why=reason(stuck.why, "launches are skipped" if schedule.ProhibitOverlap else upcoming))
    if active > 1:
        return JobHealth("scheduled", reason(upcoming, f"{active:,} runs overlap"))
    return JobHealth("scheduled", reason(upcoming, LAST_RUNS.get(last.state, f"the last run is {last.state}")))


def _stuck_run(children: Sequence[tuple[Job, JobHealth]], now: int) -> JobHealth | None:
    """Return the health of a parent whose newest runs can't start or keep failing. None for other parents."""
    if any(health.state == "healthy" for _, health in children):
        return None  # a queue of runs is moving
    newest = takewhile(lambda child: child[1].state in ("waiting", "recovering", "unknown"), reversed(children))
    stuck = [(run, health) for run, health in newest if health.proof or run.SubmitTime < now - GRACE]
    if not stuck:
        return None
    run, health = stuck[-1]
    age = f"run launched {waiting_time(max(now - run.SubmitTime, 0))} ago" if run.SubmitTime else ""
    return JobHealth(health.state, reason(decisive(health.why), age))


def _parameterized_health(runs: Sequence[JobHealth]) -> JobHealth:
    failed = sum(run.state == "failed" for run in runs)
    if runs and failed == len(runs):
        return JobHealth("degraded", f"all its runs failed; the last one: {decisive(runs[-1].why)}")
    past = f"{counted(len(runs), 'run')} recorded, none failed" if runs else "no runs recorded"
    if failed:
        past = f"{failed:,} of its {len(runs):,} runs failed"
    return JobHealth("scheduled", f"ready for dispatch; {past}")


def next_run(schedule: Periodic, now: int) -> int:
    """Return the next launch time after `now`, both in Unix nanoseconds, or 0 if it can't be calculated."""
    runs = [_next(spec, schedule.TimeZone, now) for spec in _specs(schedule)]
    return min(runs) if all(runs) else 0


def _specs(schedule: Periodic) -> list[str]:
    return schedule.Specs or [schedule.Spec]


def _next(spec: str, zone: str, now: int) -> int:
    fields = NAMED_SCHEDULES.get(spec, spec).split()
    if len(fields) > 5:
        year = fields.pop()
        if year != "*":  # CronSim does not support years
            return 0
    # A schedule with too few fields is an IndexError, and an unknown time zone a KeyError.
    with suppress(CronSimError, LookupError, ValueError, OSError, OverflowError, StopIteration):
        # In Nomad, `*/2` restricts the days like `1-31/2`, and the last day of a week is 6. In CronSim, it is 7.
        fields[-1] = re.sub(r"-0?7\b", "-6", fields[-1])
        fields[-3] = fields[-3].replace("*/", "1-31/")
        fields[-1] = re.sub(r"(?<![-\w])(\*|\w+)/", lambda start: f"{start[1].replace('*', '0')}-6/", fields[-1])
        start = datetime.fromtimestamp(now / 10**9, UTC).astimezone(ZoneInfo(zone or "UTC"))
        seconds = [] if len(fields) > 5 else ["0"]  # with them, CronSim treats daylight saving time as Nomad does
        return int(next(CronSim(" ".join([*seconds, *fields]), start)).timestamp()) * 10**9
    return 0
