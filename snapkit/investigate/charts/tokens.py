"""Draws user actions in one lane per token, and highlights triage findings."""

from __future__ import annotations

import math
import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from typing import NamedTuple

from snapkit._internal.display.frames import TIME, typed_frame
from snapkit._internal.display.text import counted
from snapkit._internal.incomplete_answers import raises_if_incomplete
from snapkit._internal.raftlog.verbs import with_object
from snapkit.analysis.actions import BY_NOMAD, Action, Series, enter_series, find_actions, name_of
from snapkit.analysis.log import LogSource
from snapkit.errors import SnapshotError
from snapkit.investigate.charts.canvas import GAP, LABEL, LEFT, RIGHT, ROW, SMALL, Canvas, Key
from snapkit.investigate.charts.chart import Chart, canvas_chart, empty_chart, require_rows
from snapkit.investigate.charts.labels import short, snapshot_name
from snapkit.investigate.charts.time_axis import AXIS_HEIGHT, NAMES_HEIGHT, TimePlot
from snapkit.investigate.triage import triage
from snapkit.investigate.triage.result import Triage
from snapkit.snapshot import Snapshots

TITLE = "Who did what, by token"
UNKNOWN = "token not recorded"
MAX_LANES = 10
COLUMNS = {
    "Token": "str", "Action": "str", "TimeEarliest": TIME, "TimeLatest": TIME, "Finding": "Int64", "Severity": "str"
}  # fmt: skip
SEVERITIES = ("error", "warning", "note")
#: The severities, their colour, their smallest and largest dot, and the width of their lines. Errors stand out most.
MARK_STYLES = (
    (("", "note"), "faint", (7, 11), 3),
    (("warning",), "change", (12, 14), 5),
    (("error",), "change", (16, 18), 8),
)
MIN_LINE = 16  # pixels. A shorter period is a dot, because its line would be hard to see
INDENT = 34  # pixels before an action, for the number of its finding
_UUID = re.compile(r"\b([0-9a-f]{8})(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}\b")


class ActionMark(NamedTuple):
    """An action in the chart."""

    lane: str
    text: str
    earliest: int  # Unix nanoseconds
    latest: int
    finding: int = 0  # the number of its finding in the triage report. 0: it has none
    severity: str = ""


class TokenRow(NamedTuple):
    """The heading of a lane, with the actions that have no row of their own, or one action."""

    lane: str
    text: str
    marks: Sequence[ActionMark]
    is_heading: bool = False


@raises_if_incomplete
def token_chart(
    *snapshots: Snapshots, log: LogSource | None = None, most: int = 16, found: Triage | None = None
) -> Chart:
    """Return a chart of user actions, with a lane for each token. The most suspicious token is first.

    A dot is an exact time or a very short period, and a line is a longer period in which an action happened. The
    findings of `triage()` are larger and coloured, and have their numbers.

    Without a log, only job registrations and node drains have a known token.

    Args:
        snapshots: A directory, a pattern, a list, a `Backups`, or single snapshots of one cluster, in any order.
            With several, the chart starts after the earliest. With a log, none are needed, but then the chart
            has no findings.
        log: The Raft log of one of its servers, as a path or from `snapkit.open_log()`. It adds exact times and
            tokens.
        most: The maximum number of actions to show individually. Above it, only findings get a row.
        found: The result of `triage()` for these snapshots, if you have it already.

    Raises:
        IncompleteError: A `Backups` has skipped a file, or a newer backup was not read.
        SnapshotError: A snapshot can't be read, or the snapshots belong to different clusters.
    """
    require_rows(most)
    if not snapshots and log is None:
        raise SnapshotError("token_chart() needs a snapshot or a log.")
    with ExitStack() as stack:
        series = enter_series(stack, snapshots, log)
        marks, undated = _action_marks(series, found)
        metas = [snapshot.meta for snapshot in series]
    taken = [(meta.created.value, snapshot_name(meta.source)) for meta in metas if meta.created is not None]
    subtitle = f"{TITLE} (without {counted(undated, 'action')} at an unknown time)" if undated else TITLE
    data = typed_frame(COLUMNS, [(*mark[:4], mark.finding or None, mark.severity or None) for mark in marks])
    if not marks:
        return empty_chart(subtitle, "The snapshots show no action by a user.", data)
    rows = list(_chart_rows(marks, most))

    def draw(canvas: Canvas) -> float:
        times = [time for mark in marks for time in (mark.earliest, mark.latest)] + [time for time, _ in taken]
        text_width = max(LABEL.widest([row.text for row in rows], 380) + INDENT, 320)
        top = canvas.top + NAMES_HEIGHT
        area = (LEFT + text_width + 2 * GAP, RIGHT - 24, top, top + ROW * len(rows) + 4)
        plot = TimePlot(canvas, area, min(times), max(times))
        for number, row in enumerate(rows):
            y = top + ROW * (number + 0.5)
            _draw_label(canvas, y, row, text_width)
            _draw_marks(canvas, plot, y, row.marks)
        plot.mark_snapshots(taken)
        return canvas.legend(plot.bottom + AXIS_HEIGHT, _legend_keys(plot, marks))

    return canvas_chart(draw, _chart_title(marks), subtitle, data)


def _chart_title(marks: Sequence[ActionMark]) -> str:
    """Return how many actions need a review, and the token of the most urgent one that has a token."""
    total = counted(len(marks), "action")
    suspicious = [mark for mark in marks if mark.severity in ("error", "warning")]
    lead = total
    if suspicious:
        lead = f"{len(suspicious):,} of {total} {'needs' if len(suspicious) == 1 else 'need'} a review"
    attributed = [mark for mark in suspicious or marks if mark.lane != UNKNOWN]
    if not attributed:
        return f"{lead}, with no token recorded"
    counts = Counter(mark.lane for mark in attributed)
    lane = counts.most_common(1)[0][0]
    if suspicious:
        lane = min(attributed, key=lambda mark: mark.finding).lane
    return f"{lead}, {counts[lane]:,} by {short(lane)}"


def _action_marks(series: Series, found: Triage | None) -> tuple[list[ActionMark], int]:
    """Return the user actions in chronological order, and the number omitted because their time is unknown."""
    between = find_actions(series, between=True)
    actions = {_action_key(action): action for action in between if action.action not in BY_NOMAD}
    findings: dict[tuple[object, ...], tuple[int, str]] = {}
    if found is None and series:
        found = triage(series)
    for number, finding in enumerate(() if found is None else found.finding_list, 1):
        for action in finding.actions:
            actions.setdefault(_action_key(action), action)
            findings.setdefault(_action_key(action), (number, finding.severity))
    tokens = series.distinct_tokens
    windows = series.times.windows(list(actions.values()))
    marks = []
    for (identity, action), (earliest, latest) in zip(actions.items(), windows, strict=True):
        if earliest is not None and latest is not None:
            lane = tokens.get(action.accessor) or action.accessor[:8] or action.sender or UNKNOWN
            text = with_object(action.action, name_of(action, tokens))
            marks.append(ActionMark(lane, text, earliest, latest, *findings.get(identity, (0, ""))))
    return sorted(marks, key=lambda mark: (mark.latest, mark.earliest)), len(actions) - len(marks)


def _action_key(action: Action) -> tuple[object, ...]:
    return action.table, action.key, action.latest_index


def _chart_rows(marks: Sequence[ActionMark], limit: int) -> Iterator[TokenRow]:
    """Yield the rows of each lane: its heading, and one for each important action."""
    labelled = set(marks)
    if len(marks) > limit:
        in_findings = [mark for mark in marks if mark.finding]
        labelled = set(sorted(in_findings, key=lambda mark: mark.finding)[:limit])
    for lane, of_lane in _marks_by_token(marks).items():
        own_rows = [mark for mark in of_lane if mark in labelled]
        others = [mark for mark in of_lane if mark not in labelled]
        text = counted(len(others), "other action" if own_rows else "action") if others else ""
        if suspicious := sum(bool(mark.finding) for mark in others):
            text += f", {suspicious:,} in findings"
        yield TokenRow(lane, text, others, is_heading=True)
        for mark in own_rows:
            yield TokenRow(lane, _UUID.sub(r"\1", mark.text), [mark])


def _marks_by_token(marks: Sequence[ActionMark]) -> Mapping[str, Sequence[ActionMark]]:
    """Return the actions of each token: first the tokens with the most urgent findings, then the busiest."""
    by_token: dict[str, list[ActionMark]] = defaultdict(list)
    for mark in marks:
        by_token[mark.lane].append(mark)

    def rank(token: str) -> tuple[float, int]:
        findings = [mark.finding for mark in by_token[token] if mark.finding]
        return min(findings, default=math.inf), -len(by_token[token])

    tokens = sorted(by_token, key=rank)
    if len(tokens) <= MAX_LANES + 1:
        return {token: by_token[token] for token in tokens}
    lanes = {token: by_token[token] for token in tokens[:MAX_LANES]}
    others = [mark for mark in marks if mark.lane not in lanes]
    return lanes | {f"{len(tokens) - MAX_LANES:,} other tokens": others}


def _draw_label(canvas: Canvas, y: float, row: TokenRow, width: float) -> None:
    if row.is_heading:
        room = width - SMALL.width(row.text) - GAP
        canvas.rule((LEFT, y - ROW / 2), (RIGHT, y - ROW / 2))
        canvas.text(LEFT, y, LABEL.bold.fit(row.lane, room), "ink", LABEL.bold)
        canvas.text(LEFT + width, y, row.text, "soft", SMALL, "right")
        return
    mark = row.marks[0]
    canvas.text(LEFT + INDENT, y, LABEL.fit(row.text, width - INDENT), "ink", LABEL)
    if mark.finding:
        is_urgent = mark.severity == "error"
        colour = "soft" if mark.severity == "note" else "change"
        canvas.marker(LEFT + 14, y, "o", colour, 18, is_filled=is_urgent)
        canvas.text(LEFT + 14, y, str(mark.finding), "paper" if is_urgent else colour, SMALL, "center")


def _draw_marks(canvas: Canvas, plot: TimePlot, y: float, marks: Sequence[ActionMark]) -> None:
    if marks:
        canvas.rule((plot.left, y), (plot.right, y), "wash", 2)
    for severities, colour, sizes, line_width in MARK_STYLES:
        times, periods = [], []
        for mark in marks:
            if mark.severity not in severities:
                continue
            if _is_dot(plot, mark):
                times.append((mark.earliest + mark.latest) // 2)
            else:
                periods.append((mark.earliest, mark.latest))
        plot.periods(y, periods, colour, line_width)
        plot.dots(y, times, colour, is_filled="warning" not in severities, sizes=sizes)


def _is_dot(plot: TimePlot, mark: ActionMark) -> bool:
    return plot.x(mark.latest) - plot.x(mark.earliest) < MIN_LINE


def _legend_keys(plot: TimePlot, marks: Sequence[ActionMark]) -> list[Key]:
    keys = []
    for severity in SEVERITIES:
        if any(mark.severity == severity for mark in marks):
            keys.append(Key(severity, "soft" if severity == "note" else "change", "o", is_filled=severity == "error"))
    is_dot = [_is_dot(plot, mark) for mark in marks]
    if any(is_dot):
        keys.append(Key("at this time (larger: more actions)", "faint", "o"))
    if not all(is_dot):
        keys.append(Key("sometime in this period", "faint", "line"))
    return keys
