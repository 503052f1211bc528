"""The lines of the complete list that triage prints."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Literal, NamedTuple, TypeAlias

from snapkit._internal.display.text import counted
from snapkit.findings import Severity

if TYPE_CHECKING:
    from snapkit.analysis.actions import Action

#: How an action belongs to the trail of a finding.
Relation: TypeAlias = Literal[
    "same token", "same login name", "its token", "exposed token", "with that access", "with other access"
]
_HEADINGS: Mapping[Relation, str] = {
    "same token": "Other actions with the same token:",
    "same login name": "Actions of other logins with the same name:",
    "its token": "What happened to the token that was used:",
    "exposed token": "Actions with the exposed token:",
    "with that access": "Actions that may have used the access that was granted:",
    "with other access": "Actions that may have used access from another change by the same author:",
}


class Entry(NamedTuple):
    """An action as it is displayed, or several equal ones."""

    clause: str  # such as `Job shop/web was stopped`
    author: str  # such as `with token "ci"`. Empty if it is unknown
    time: str  # such as `at 2026-12-24 09:00:00`, in UTC
    actions: tuple[Action, ...]
    details: tuple[str, ...] = ()  # what changed, and the indicators
    context: tuple[str, ...] = ()  # what only an explained finding adds, such as where a job ran

    @property
    def sentence(self) -> str:
        return " ".join(filter(None, (self.clause, self.author, self.time))) + "."

    def lines(self, *, with_context: bool = True) -> list[str]:
        """Return the sentence, and the details indented below it."""
        details = (*self.details, *self.context) if with_context else self.details
        return [self.sentence, *indented(details)]

    def __repr__(self) -> str:
        return f"<Entry {self.sentence}>"  # An action has unmasked records.


class ActionDetail(NamedTuple):
    """One action of a line, in full."""

    when: str  # the time or the range of times, in UTC
    who: str  # the name of the token, task or node. Empty if it is unknown
    kind: str  # such as `registered job`
    what: str


class Line(NamedTuple):
    """The actions of a finding, or those on an object that no finding describes."""

    number: int | None  # of the finding, from 1
    severity: Severity | Literal[""]
    title: str
    when: str  # from the first to the last action, in UTC
    who: str  # the authors. Empty if all are unknown
    what: str  # the lines of `main_entries`
    place: str  # the object, as `history()` takes it
    steps: tuple[ActionDetail, ...]
    actions: tuple[Action, ...]  # in the order of `steps`
    entries: tuple[Entry, ...] = ()  # one for each action
    main_entries: tuple[Entry, ...] = ()  # the most unusual ones, with equal actions merged
    commonplace: frozenset[Action] = frozenset()  # its releases, and the changes that many objects had

    def __repr__(self) -> str:
        return f"<Line {self.place}>"  # An action has unmasked records.

    @property
    def restores(self) -> list[Entry]:
        """The restores of the whole cluster. They are displayed first, because they can explain the findings."""
        return [entry for entry in self.entries if entry.actions[0].is_cluster_restore]


class FollowUp(NamedTuple):
    """A row below an error: the actions of its trail on one object."""

    relation: Relation
    line: Line  # It has a number if another finding describes these actions.

    @property
    def heading(self) -> str:
        return _HEADINGS[self.relation]


class Trail(NamedTuple):
    """The actions that a finding leads to."""

    steps: tuple[tuple[Relation, Entry], ...] = ()
    left_out: int = 0

    def lines(self, lines_of: Callable[[Entry], Sequence[str]]) -> Iterator[str]:
        """Yield the lines of each step, under a heading that says how it relates to the finding."""
        groups: dict[Relation, list[str]] = defaultdict(list)
        for relation, entry in self.steps:
            groups[relation] += lines_of(entry)
        for relation, lines in groups.items():
            if lines:
                yield _HEADINGS[relation]
                yield from indented(lines)
        if self.left_out:
            yield f"Not listed here: {counted(self.left_out, 'more related action')}."

    def __str__(self) -> str:
        return "\n".join(self.lines(lambda entry: [entry.sentence]))


def indented(lines: Iterable[str], width: int = 2) -> list[str]:
    return [" " * width + line for line in lines]


def paragraph(lines: Iterable[str]) -> str:
    """Return sentences and details as one line, for a cell of a table."""
    return " ".join(line if line.endswith(".") else f"{line}." for line in lines)


def count_kinds(lines: Iterable[Line]) -> tuple[tuple[str, int], ...]:
    """Return the number of actions of each kind, the most frequent first."""
    kinds: Counter[str] = Counter()
    for line in lines:
        kinds.update(step.kind for step in line.steps)
    return tuple(kinds.most_common())
