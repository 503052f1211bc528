"""Draws the health of a job in each snapshot, with the changes that can explain its outage."""

from __future__ import annotations

from itertools import groupby
from math import ceil
from pathlib import PurePath
from typing import TYPE_CHECKING

from snapkit.analysis.health.workload import NOT_FINE
from snapkit.charts.chart import BAD, FILLS, GOOD, INK, PALE, PAPER, QUIET, ROW, WARN, Chart, label_rows, short
from snapkit.report.frames import TIME, typed_frame

if TYPE_CHECKING:
    from matplotlib.axes import Axes

    from snapkit.analysis.why.explanation import Explanation

MAX_LABELS = 7  # of snapshots
_COLOURS = {
    **dict.fromkeys(NOT_FINE, WARN),
    **dict.fromkeys(("healthy", "deploying", "scheduled", "finished"), GOOD),
    "failed": BAD,
}
_ROLES = {"cause": ("D", BAD), "likely cause": ("D", WARN)}  # the marker and colour of a change


def why_chart(explanation: Explanation) -> Chart:
    """Return a chart of a job's health in each snapshot. Each change is marked between the snapshots around it.

    Args:
        explanation: The result of `why()`.
    """
    moments, changes = explanation.moments, explanation.changes
    step = ceil(len(moments) / MAX_LABELS)
    labelled = range(len(moments) - 1, -1, -step)

    def draw(axes: Axes) -> None:
        start = 0
        for state, same in groupby(moment.state for moment in moments):
            count = len(list(same))
            colour = FILLS[_COLOURS.get(state, QUIET)]
            axes.barh(0, 1, 0.8, [start - 0.5 + each for each in range(count)], color=colour, edgecolor=PAPER)
            if count >= step:
                axes.text(start + (count - 1) / 2, 0, state, ha="center", va="center", fontsize=8)
            start += count
        for row, change in enumerate(changes, 1):
            marker, colour = _ROLES.get(change.role, ("o", INK))
            position = change.snapshot - 0.5
            axes.axhline(row, color=PALE, linewidth=0.8, zorder=0)
            axes.vlines(position, 0.4, row, color=colour, linewidth=0.8)
            axes.scatter(position, row, marker=marker, color=colour, clip_on=False, zorder=3)
        names = [
            f"{number}. {short(change.summary.partition(': ')[0], 44)}" for number, change in enumerate(changes, 1)
        ]
        roles = [(change.role, _ROLES.get(change.role, ("o", INK))[1]) for change in changes]
        label_rows(axes, ["health", *names], [("", INK), *roles])
        labels = [f"{short(PurePath(moments[i].source).stem, 12)}\n{moments[i].time:%m-%d %H:%M}" for i in labelled]
        axes.set_xticks(labelled, labels, fontsize=7)
        axes.set_xlim(-0.6, len(moments) - 0.5)

    data = typed_frame({"Source": "str", "Time": TIME, "State": "str", "Why": "str"}, moments)
    return Chart(draw, 1.4 * ROW * (len(changes) + 1) + 0.85, f"{short(explanation.job, 60)} by snapshot, UTC", data)
