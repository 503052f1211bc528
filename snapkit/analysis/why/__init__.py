"""Explains why a job is down.

`course.py` follows the job through the snapshots. `causes.py` selects, from the actions in them, those that changed
what the job depends on: `placement.py` and `capacity.py` for the scheduler, and `launch.py` for the client.
"""

from __future__ import annotations

import shlex
from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, suppress
from difflib import get_close_matches
from functools import partial
from typing import TYPE_CHECKING

from snapkit.analysis.actions import ActionTimes, Describer, describe_actions, frame_of, names_of_tokens, time_text
from snapkit.analysis.health.evidence import JobKey
from snapkit.analysis.health.workload import ranked
from snapkit.analysis.records.one_cluster import require_one_cluster
from snapkit.analysis.records.packed import Key
from snapkit.analysis.why.causes import suspects_of
from snapkit.analysis.why.explanation import NOTHING, Change, Explanation, moment_of
from snapkit.analysis.why.inquiry import Inquiry, Record, Suspect, Weight, is_off
from snapkit.archive import Source
from snapkit.errors import AmbiguousError, NotInSnapshotError, SnapshotError
from snapkit.parameters import as_text, normalize_arguments
from snapkit.progress import phase
from snapkit.report.text import key_text, listed
from snapkit.schema.credentials import mask_credentials
from snapkit.snapshot import Snapshot, enter_series
from snapkit.snapshot.ids import job_of_run, key_named, split_key

if TYPE_CHECKING:
    from snapkit.analysis.log import Log

MAX_CHANGES = 5


@phase("Looking for the cause")
@normalize_arguments
def why(
    job: str | tuple[str, str] | None, *snapshots: Source | Snapshot, log: Log | None = None, reveal: bool = False
) -> Explanation:
    """Return when a job last worked, what is wrong now, and the changes that can explain it, the most likely first.

    Args:
        job: `namespace/ID`, or the ID alone if it is unique. None or "": the worst job in the last snapshot.
        snapshots: One or more snapshots of a cluster, in any order. Include one from before the outage.
        log: The Raft log of one of its servers, from `snapkit.open_log()`. It adds exact times and authors.
        reveal: Show secrets in the summaries.

    Raises:
        SnapshotError: No snapshot has the job, a snapshot can't be read, or they are from different clusters.
    """
    if not snapshots:
        raise SnapshotError("why() needs a job and at least one snapshot.", "", 'Example: why("shop/web", "a.snap")')
    with ExitStack() as stack:
        opened = enter_series(stack, snapshots)
        opened.sort(key=lambda snapshot: snapshot.meta.index or 0)
        require_one_cluster(opened, log)
        record = Record(opened, log)
        name = key_text(job) if isinstance(job, tuple) else as_text(job)
        inquiry = Inquiry(record, _find(record, name) if name else _worst(record))
        return _explanation(inquiry, suspects_of(inquiry), log, reveal)


def _find(record: Record, name: str) -> JobKey:
    """Return the key of a job, which may have been purged."""
    for snapshot in reversed(record.snapshots):
        with suppress(NotInSnapshotError):
            return job_named(name, snapshot.records("jobs"))
    return job_named(name, record.table("jobs"))


def job_named(name: str, keys: Iterable[Key]) -> JobKey:
    """Return the job that a user means, among some keys."""
    jobs: dict[Key, tuple[str, ...]] = {key: () for key in keys if len(key) == 2}
    key = key_named("jobs", split_key("jobs", name), jobs)
    if key in jobs:
        return key[0], key[1]
    if same_id := [key_text(job) for job in jobs if job[1] == name]:
        raise AmbiguousError(f"Several namespaces have a job {name!r:.60}.", "", f"Use one of: {listed(same_id, 8)}")
    similar = get_close_matches(name, [key_text(job) for job in jobs if job_of_run(job[1]) == job[1]], n=3)
    advice = f"Did you mean {' or '.join(similar)}?" if similar else "Use NAMESPACE/ID, or add an earlier snapshot."
    raise NotInSnapshotError(f"No snapshot has the job {name!r:.60}.", "", advice)


def _worst(record: Record) -> JobKey:
    """Return the job in the worst state. A periodic or parameterized job stands for its runs."""
    health = record.latest.jobs
    jobs = [key for key, job in ranked(health) if (key[0], job.parent) not in health or job.parent == key[1]]
    if not jobs:
        raise SnapshotError("There is no job.", record.snapshots[-1].meta.source)
    return jobs[0]


def _explanation(inquiry: Inquiry, suspects: Sequence[Suspect], log: Log | None, reveal: bool) -> Explanation:
    snapshots, course = inquiry.record.snapshots, inquiry.course
    triggers = [each for each in suspects if each.weight == Weight.TRIGGER][:1]
    shown = list(suspects[:MAX_CHANGES])
    if triggers and triggers[0] not in shown:
        shown[-1] = triggers[0]
    describer = Describer(snapshots, reveal)
    actions = [describer.describe(each.action) for each in shown]
    tokens, times = names_of_tokens(snapshots, log), ActionTimes(snapshots)
    mask = None if reveal else snapshots[-1].mask
    indexes = [day.index for day in course.days]
    changes = []
    for suspect, texts in zip(shown, describe_actions(actions, tokens, times), strict=True):
        link = mask_credentials(suspect.link, mask, free_text=True)
        changes.append(Change(suspect.weight.role, link, *texts, bisect_left(indexes, suspect.action.latest_index)))
    moments = {id(day): moment_of(day.source, day.time, day.state, day.why) for day in course.days}
    return Explanation(
        job=key_text(inquiry.key),
        works=course.today.works,
        moments=list(moments.values()),
        last_worked=moments.get(id(course.last_good)),
        changes=changes,
        left_out=len(suspects) - len(shown),
        notes=list(_notes(inquiry, suspects)),
        _actions=partial(frame_of, actions, tokens, times),
    )


def _notes(inquiry: Inquiry, suspects: Sequence[Suspect]) -> Iterator[str]:
    """Yield what the snapshots can't tell, and what to do about it."""
    course = inquiry.course
    today = course.today
    if today.works:
        down = [day for day in course.days if day.works is False and day.spec is not None]
        if down:
            yield f"It works now. To explain its last outage, use the snapshots up to {down[-1].source}."
        elif not suspects:
            yield "As far as Nomad knows, it works. A snapshot has no results of health checks."
        return
    if today.works is None:
        yield f"The last snapshot does not show whether it works: {today.why}."
    if not course.baseline and not (suspects and is_off(today.spec)):
        if len(course.days) == 1:
            yield "One snapshot has few earlier versions of anything. Add one from a time when the job worked."
        else:
            yield "No snapshot shows it working, so the cause may be older than the first one. Add earlier snapshots."
    elif not suspects:
        yield NOTHING
        if today.unplaced or today.messages:
            yield "What it lacks may have been missing before the first snapshot. Add earlier snapshots."
    if any(snapshot.salvage is not None for snapshot in inquiry.record.snapshots):
        yield "A salvaged snapshot lacks records, so changes may be missing."
    good = course.last_good
    stops = sorted(time for day in course.days for time in day.stops if good is not None and time > good.time)
    if stops and all(each.weight != Weight.TRIGGER for each in suspects):
        yield f"Trigger: somebody stopped an allocation of it at {time_text(stops[0], stops[0])} UTC."
    if today.fails_to_run and not any(each.weight == Weight.CAUSE for each in suspects):
        yield "Snapshots can't tell why a process exits. Check what it uses outside Nomad, and its output:"
        namespace, name = (today.subject or inquiry.spec).key
        yield shlex.join(["nomad", "alloc", "logs", "-stderr", f"-namespace={namespace}", "-job", "--", name])
