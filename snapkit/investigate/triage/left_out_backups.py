"""Examines the backups that a series leaves out, so that a wrong guess about the live history hides no finding."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace
from datetime import datetime
from itertools import pairwise

from snapkit._internal.display.html import plain_line
from snapkit._internal.raftlog.verbs import Verb
from snapkit.analysis.actions import Action, Series
from snapkit.analysis.actions.discarded_backups import discarded
from snapkit.errors import SnapshotError
from snapkit.investigate.triage.action_list_types import Trail
from snapkit.investigate.triage.findings import TriageFinding
from snapkit.investigate.triage.recurrence_counter import RECURRING
from snapkit.investigate.triage.result import Triage
from snapkit.snapshot import Snapshot
from snapkit.snapshot.cluster_identity import server_ids
from snapkit.snapshot.series_arguments import warn
from snapkit.snapshot.time_order import in_order_of_time


def left_out_findings(series: Series, examine: Callable[[Series], Triage]) -> tuple[list[TriageFinding], list[str]]:
    """Return the new errors and warnings of each other history, and a sentence on each that can't be examined."""
    findings = []
    failures = []
    given = in_order_of_time(_snapshot_times(series))
    examined = {given[0], *series}  # The first backup is the baseline, even if it is left out.
    for last in reversed(given):
        if last in examined:
            continue
        until_last = given[: given.index(last) + 1]
        others = discarded(until_last)
        history = [each for each in until_last if each not in others]
        first_new = next(position for position, each in enumerate(history) if each not in examined)
        shared = history[:first_new]
        fork_index = max((each.meta.index or 0 for each in shared), default=0)
        examined.update(history)
        try:
            found = examine(Series(shared[-RECURRING - 1 :] + history[first_new:]))  # enough to recognize the routine
        except SnapshotError as error:  # The kept history still gets its answer.
            failures.append(f"The left-out backups up to {last.meta.source} could not be examined: {error}")
            warn(failures[-1])
            continue
        for finding in found.finding_list:
            is_after_fork = not finding.in_baseline and finding.between[1] > fork_index
            is_new = is_after_fork if shared else _is_after_first(finding, series)
            if is_new and finding.severity != "note":
                findings.append(_keep_only_texts(finding, last))
    return findings, list(map(plain_line, failures))


def revived_tokens(series: Series) -> Iterator[Action]:
    """Yield the tokens that the lost servers had revoked in a left-out backup, and that new servers have again."""
    places = {snapshot: place for place, snapshot in enumerate(in_order_of_time(_snapshot_times(series)))}
    for before, after in pairwise(each for each in series if each in places):
        lost_servers = server_ids(before.meta.servers) - server_ids(after.meta.servers)
        between = [each for each in series.left_out if places[before] < places[each] < places[after]]
        of_lost = [each for each in between if lost_servers & server_ids(each.meta.servers) and not each._lacks_records]
        if not of_lost:
            continue
        last = max(of_lost, key=places.__getitem__)
        revoked = before.records("acl_tokens").keys() - last.records("acl_tokens").keys()
        indexes = before.meta.index or 0, after.meta.index or 0
        for key, token in after.records("acl_tokens").items():
            if key in revoked:
                yield Action(Verb.RESTORED, "acl_tokens", key, indexes, after=bytes(token))


def with_true_baseline(finding: TriageFinding, series: Series) -> TriageFinding:
    """Count a change in the first kept backup as new if it followed an earlier backup that is left out."""
    return replace(finding, in_baseline=finding.in_baseline and not _is_after_first(finding, series))


def _snapshot_times(series: Series) -> dict[Snapshot, datetime]:
    return {each: each.meta.taken for each in (*series, *series.left_out) if each.meta.taken is not None}


def _is_after_first(finding: TriageFinding, series: Series) -> bool:
    earliest = finding.start.earliest if finding.start else None
    return earliest is not None and earliest > min(_snapshot_times(series).values())


def _keep_only_texts(finding: TriageFinding, last: Snapshot) -> TriageFinding:
    """Keep only the texts. In the kept history, its indexes mean other writes, so no advice may build on them."""
    origin = plain_line(f"This finding is from the left-out backups up to {last.meta.source}.")
    return replace(
        finding,
        is_left_out=True,
        named_title=f"{finding.named_title} (in a left-out backup)",
        message=f"{finding.message} {origin}",
        what="\n".join(line for entry in finding.entries for line in entry.lines()),
        remarks=(origin,),
        in_baseline=False,
        restates_action=False,
        is_by_pipeline=False,
        actions=(),
        tokens=(),
        start=None,
        end=None,
        exposure=None,
        code="",
        trail="",
        related=Trail(),
    )
