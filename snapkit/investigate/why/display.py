"""Displays the result of `why()`: the answer, the picture, the facts, one command, and the evidence in a fold."""

from __future__ import annotations

from typing import TYPE_CHECKING

from snapkit._internal.display.html import display, render
from snapkit._internal.display.incident_picture import Axis, Column, Mark, State, short_job_name
from snapkit._internal.display.theme import tone_of

if TYPE_CHECKING:
    from snapkit.investigate.why.explanation import Change, Explanation


def explanation_html(explanation: Explanation) -> str:
    """Return an explanation as HTML for a notebook."""
    axis = Axis([Column(moment.source, moment.time) for moment in explanation.moments])
    states = [State(*tone_of(moment.state, moment.is_down)) for moment in explanation.moments]
    changes = leading_changes(explanation)
    body = render(
        "why.html",
        why=explanation,
        name=short_job_name(explanation.job),
        verdict=explanation._verdict(),
        axis=axis,
        lane=axis.job_lane(states, marks_of(explanation)),
        changes=changes,
        others=len(explanation.changes) - len(changes) + explanation.left_out,
        evidence=explanation._evidence_html(),
    )
    return display(body)


def leading_changes(explanation: Explanation) -> list[Change]:
    """Return the changes that belong to the answer: the first cause, and the triggers."""
    cause = explanation.cause
    return [change for change in explanation.changes if change is cause or change.role == "trigger"]


def marks_of(explanation: Explanation) -> list[Mark]:
    """Return the marks of the leading changes in the job's lane."""
    marks = []
    for change in leading_changes(explanation):
        marks.append(Mark(change.snapshot, f"{change.role}: {change.headline}", is_open=change.role == "trigger"))
    return marks
