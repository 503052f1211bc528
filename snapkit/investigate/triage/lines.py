"""The lines of the complete list that triage prints."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import TYPE_CHECKING, Literal, NamedTuple, TypeAlias

from snapkit.findings import Severity

if TYPE_CHECKING:
    from snapkit.analysis.actions import Action

#: How an action belongs to the trail of a finding.
Relation: TypeAlias = Literal["same token", "same login name", "its token", "exposed token", "with that access"]


class ActionDetail(NamedTuple):
    """One action of a line, in full."""

    when: str  # the time or the range of times, in UTC
    who: str  # the name of the token, task or node. Empty if it is unknown
    kind: str  # such as `registered job`
    what: str


class Line(NamedTuple):
    """A finding in one line, or the actions on an object that no finding describes."""

    number: int | None  # of the finding, from 1
    severity: Severity | Literal[""]
    title: str
    when: str  # from the first to the last action, in UTC
    who: str  # the authors. Empty if all are unknown
    what: str  # the actions, with the values that decide them
    place: str  # the object, as `history()` takes it
    steps: tuple[ActionDetail, ...]
    actions: tuple[Action, ...]  # in the order of `steps`

    def __repr__(self) -> str:
        return f"<Line {self.what}>"  # An action has unmasked records.


class FollowUp(NamedTuple):
    """A row below an urgent finding: the actions of its trail on one object."""

    relation: Relation
    line: Line  # It has a number if another finding describes these actions.


def count_kinds(lines: Iterable[Line]) -> tuple[tuple[str, int], ...]:
    """Return the number of actions of each kind, the most frequent first."""
    kinds: Counter[str] = Counter()
    for line in lines:
        kinds.update(step.kind for step in line.steps)
    return tuple(kinds.most_common())
