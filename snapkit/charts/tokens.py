"""Draws user actions in one lane per token, and highlights triage findings."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from itertools import groupby
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np

from snapkit.analysis.actions import BY_NOMAD, Action, ActionTimes, find_actions_between, name_of, names_of_tokens
from snapkit.analysis.triage import triage
from snapkit.analysis.triage.findings import Triage
from snapkit.archive import Source
from snapkit.charts.chart import (
    BAD,
    INK,
    NOTE,
    PALE,
    QUIET,
    ROW,
    SHADE,
    WARN,
    Chart,
    date_axis,
    empty_chart,
    label_rows,
    require_rows,
    short,
)
from snapkit.report.frames import TIME, typed_frame
from snapkit.report.text import counted, told_apart
from snapkit.snapshot import Snapshot, enter_snapshot

if TYPE_CHECKING:
    from matplotlib.axes import Axes

    from snapkit.analysis.log import Log

TITLE = "Who did what, by token"
UNKNOWN = "token not recorded"
MAX_LANES = 10
COLUMNS = {
    "Token": "str", "Action": "str", "TimeEarliest": TIME, "TimeLatest": TIME, "Finding": "Int64", "Severity": "str"
}  # fmt: skip
COLOURS = {"error": BAD, "warning": WARN, "note": NOTE, "": QUIET}  # by severity


class Mark(NamedTuple):
    """An action in the chart."""

    lane: str
    text: str
    earliest: int  # Unix nanoseconds
    latest: int
    finding: int = 0  # the number of its finding in the triage report. 0: it has none
    severity: str = ""


class Row(NamedTuple):
    lane: str
    text: str
    severity: str
    marks: Sequence[Mark]


def token_chart(
    *snapshots: Source | Snapshot, log: Log | None = None, most: int = 16, found: Triage | None = None
) -> Chart:
    """Return a chart of user actions, with a lane for each token. The most suspicious token is first.

    A dot is an exact time, and a bar is the period in which an action happened. The findings of `triage()` are
    coloured, and have their numbers. Without a log, only job registrations and node drains have a known token.

    Args:
        snapshots: Snapshots of a cluster. With several, the chart starts after the earliest. With a log,
            none are needed, but then the chart has no findings.
        log: The Raft log of one of its servers, from `snapkit.open_log()`. It adds exact times and tokens.
        most: The maximum number of actions to show individually. Above it, only findings get a row.
        found: The result of `triage()` for these snapshots, if you have it already.

    Raises:
        SnapshotError: A snapshot can't be read, or the snapshots belong to different clusters.
    """
    require_rows(most)
    with ExitStack() as stack:
        opened = sorted((enter_snapshot(stack, each) for each in snapshots), key=lambda each: each.meta.index or 0)
        marks, undated = _marks(opened, log, found)
        taken: list[Any] = [each.meta.created.tz_localize(None) for each in opened if each.meta.created is not None]
    title = f"{TITLE} (without {counted(undated, 'action')} at an unknown time)" if undated else TITLE
    data = typed_frame(COLUMNS, [(*mark[:4], mark.finding or None, mark.severity or None) for mark in marks])
    if not marks:
        return empty_chart(title, "The snapshots show no action by a user.", data)
    rows = list(_rows(marks, most))

    def draw(axes: Axes) -> None:
        for number, row in enumerate(rows):
            _draw_marks(axes, number, row.marks)
        for time in taken:
            axes.axvline(time, color=INK, linewidth=0.6, linestyle=":")
        _draw_lanes(axes, rows)
        axes.grid(axis="y", color=PALE)
        axes.set_axisbelow(True)
        date_axis(axes)
        _draw_legend(axes, marks, bool(taken))

    return Chart(draw, ROW * len(rows) + 1.15, title, data)


def _marks(snapshots: Sequence[Snapshot], log: Log | None, found: Triage | None) -> tuple[list[Mark], int]:
    """Return the user actions in chronological order, and the number omitted because their time is unknown."""
    actions = {_identity(each): each for each in find_actions_between(snapshots, log) if each.action not in BY_NOMAD}
    findings: dict[tuple[object, ...], tuple[int, str]] = {}
    if found is None and (snapshots or log is None):
        found = triage(*snapshots, log=log)
    for number, finding in enumerate(() if found is None else found.finding_list, 1):
        for action in finding.actions:
            actions.setdefault(_identity(action), action)
            findings.setdefault(_identity(action), (number, finding.severity))
    tokens = told_apart(names_of_tokens(snapshots, log))
    windows = ActionTimes(snapshots).windows(list(actions.values()))
    marks = []
    for (identity, action), (earliest, latest) in zip(actions.items(), windows, strict=True):
        if earliest is not None and latest is not None:
            lane = tokens.get(action.accessor) or action.accessor[:8] or UNKNOWN
            text = f"{action.action} {name_of(action, tokens)}"
            marks.append(Mark(lane, text, earliest, latest, *findings.get(identity, (0, ""))))
    return sorted(marks, key=lambda mark: (mark.latest, mark.earliest)), len(actions) - len(marks)


def _identity(action: Action) -> tuple[object, ...]:
    return action.table, action.key, action.latest_index


def _rows(marks: Sequence[Mark], limit: int) -> Iterator[Row]:
    """Yield the rows of each lane: one for each important action, and one for all others."""
    labelled = set(marks)
    if len(marks) > limit:
        labelled = set(sorted((mark for mark in marks if mark.finding), key=lambda mark: mark.finding)[:limit])
    for lane, of_lane in _lanes(marks).items():
        others = [mark for mark in of_lane if mark not in labelled]
        if len(others) == 1:
            others = []
        for mark in of_lane:
            if mark in labelled or not others:
                number = f"#{mark.finding} " if mark.finding else ""
                yield Row(lane, number + short(mark.text, 42), mark.severity, [mark])
        if others:
            text = counted(len(others), "action" if len(others) == len(of_lane) else "other action")
            if suspicious := sum(bool(mark.finding) for mark in others):
                text += f", {suspicious:,} in findings"
            yield Row(lane, text, "", others)


def _lanes(marks: Sequence[Mark]) -> Mapping[str, Sequence[Mark]]:
    """Return the actions of each token: first the tokens with the most urgent findings, then the busiest."""
    by_token: dict[str, list[Mark]] = defaultdict(list)
    for mark in marks:
        by_token[mark.lane].append(mark)

    def rank(token: str) -> tuple[float, int]:
        findings = [mark.finding for mark in by_token[token] if mark.finding]
        return min(findings, default=np.inf), -len(by_token[token])

    tokens = sorted(by_token, key=rank)
    if len(tokens) <= MAX_LANES + 1:
        return {token: by_token[token] for token in tokens}
    lanes = {token: by_token[token] for token in tokens[:MAX_LANES]}
    others = [mark for mark in marks if mark.lane not in lanes]
    return lanes | {f"{len(tokens) - MAX_LANES:,} other tokens": others}


def _draw_marks(axes: Axes, row: int, marks: Sequence[Mark]) -> None:
    for severity, colour in reversed(COLOURS.items()):  # the most severe on top
        periods = sorted({(mark.earliest, mark.latest) for mark in marks if mark.severity == severity})
        if not periods:
            continue
        earliest, latest = np.array(periods, dtype="datetime64[ns]").T
        is_exact = earliest == latest
        axes.plot(earliest[is_exact], np.full(is_exact.sum(), row), "o", color=colour, markersize=5.5)
        rows = np.full((~is_exact).sum(), row)
        # Round ends keep a short period visible.
        axes.hlines(rows, earliest[~is_exact], latest[~is_exact], colour, linewidth=5, alpha=0.55, capstyle="round")


def _draw_lanes(axes: Axes, rows: Sequence[Row]) -> None:
    """Shade every second lane, and name each lane at its first row."""
    names: list[str] = []
    for number, (lane, of_lane) in enumerate(groupby(row.lane for row in rows)):
        height = len(list(of_lane))
        if number % 2 == 0:
            axes.axhspan(len(names) - 0.5, len(names) + height - 0.5, color=SHADE, linewidth=0, zorder=0)
        names += [short(lane, 26), *[""] * (height - 1)]
    label_rows(axes, names, [(row.text, COLOURS[row.severity]) for row in rows])


def _draw_legend(axes: Axes, marks: Sequence[Mark], has_snapshots: bool) -> None:
    from matplotlib.lines import Line2D

    keys = {
        f"triage {severity}" if severity else "no finding": Line2D([], [], marker="o", linestyle="", color=colour)
        for severity, colour in COLOURS.items()
        if any(mark.severity == severity for mark in marks)
    }
    if any(mark.earliest != mark.latest for mark in marks):
        keys["sometime in this period"] = Line2D([], [], color=QUIET, linewidth=5, alpha=0.55)
    if has_snapshots:
        keys["snapshot"] = Line2D([], [], color=INK, linewidth=0.8, linestyle=":")
    axes.figure.legend(keys.values(), keys, loc="outside lower left", ncols=6, handlelength=1.4, columnspacing=1.2)
