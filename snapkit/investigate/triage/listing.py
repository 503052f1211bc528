"""Builds the complete list: each user action after the baseline is in a line, or is counted as routine.

The rules only decide the order. The findings come first, and then the objects with other actions.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from snapkit._internal.display.html import plain_line
from snapkit._internal.display.text import counted, key_text, listed, numbered
from snapkit._internal.raftlog.verbs import Verb, with_object
from snapkit._internal.shortening import shorten
from snapkit.analysis.actions import Action, name_of
from snapkit.analysis.records.changed_fields import noun, split_path
from snapkit.analysis.records.packed import Key
from snapkit.investigate.triage.action_index import ClusterActions
from snapkit.investigate.triage.action_texts import ActionTexts
from snapkit.investigate.triage.findings import TriageFinding
from snapkit.investigate.triage.lines import ActionDetail, FollowUp, Line, Relation
from snapkit.investigate.triage.routine_actions import RoutineActions
from snapkit.investigate.triage.settings import changed_settings

MAX_PHRASES = 6  # different actions in one line
MAX_PHRASE = 200  # characters of the details of one action
MAX_OBJECTS = 10  # with the same change, which the line of a finding names
MAX_AUTHORS = 3
MAX_FOLLOW_UPS = 5  # rows below an urgent finding
MANY_OBJECTS = 10  # with the same kind of change, which is then probably automation


class Listing(NamedTuple):
    """All user actions, in reading order."""

    lines: tuple[Line, ...]
    routine_lines: tuple[Line, ...]


class ListWriter:
    """Writes the complete list for one cluster."""

    def __init__(self, cluster: ClusterActions, texts: ActionTexts, routine: RoutineActions) -> None:
        self._cluster = cluster
        self._texts = texts
        self._routine = routine

    def listing(self, findings: Sequence[TriageFinding]) -> Listing:
        """Return a line for each finding, then one for each object with other actions, and the routine."""
        lines = [self._finding_line(number, finding) for number, finding in enumerate(findings, 1)]
        in_findings = {action for line in lines for action in line.actions}
        unusual, routine = [], []
        for action in self._cluster.actions:
            if action in in_findings:
                continue
            if action in self._routine:
                routine.append(action)
            else:
                unusual.append(action)
        lines += map(self._object_line, self._ranked(_by_object(unusual)))
        return Listing(tuple(lines), tuple(map(self._object_line, _by_object(routine))))

    def with_follow_ups(
        self, findings: Sequence[TriageFinding], trails: Sequence[Mapping[Action, Relation]], lines: Sequence[Line]
    ) -> Iterator[TriageFinding]:
        """Give each error the steps of its trail that rank highest in `lines`. No line is cited twice."""
        positions = {action: position for position, line in enumerate(lines) for action in line.actions}
        cited = {position for position, line in enumerate(lines) if line.severity == "error"}
        for finding, trail in zip(findings, trails, strict=True):
            if finding.severity != "error":
                yield finding
                continue
            steps: dict[int, list[Action]] = defaultdict(list)
            for action in trail:
                if action in positions and positions[action] not in cited:
                    steps[positions[action]].append(action)
            chosen = sorted(steps)[:MAX_FOLLOW_UPS]
            cited.update(chosen)
            rows = []
            for position in filter(chosen.__contains__, steps):
                actions = _by_object(steps[position])[0]
                line = self._object_line(actions)._replace(number=lines[position].number)
                rows.append(FollowUp(trail[actions[0]], line))
            yield replace(finding, follow_ups=tuple(rows))

    def _ranked(self, objects: Sequence[Sequence[Action]]) -> list[Sequence[Action]]:
        """Order the objects that no rule matches, so that a limit on the lines cuts automation and releases first."""
        objects_with: Counter[Hashable] = Counter()
        for actions in objects:
            objects_with.update(set(map(_kind_of_change, actions)))

        def rank(actions: Sequence[Action]) -> tuple[bool, bool, bool, bool, int]:
            commonness = min(objects_with[_kind_of_change(action)] for action in actions)
            has_indicator = any(map(self._texts.brief_evidence, actions))
            is_automation = commonness > MANY_OBJECTS and not has_indicator
            is_release = all(map(_is_release, actions))
            return is_release, is_automation, not actions[0].changes_permissions, not has_indicator, commonness

        return sorted(objects, key=rank)

    def _finding_line(self, number: int, finding: TriageFinding) -> Line:
        first = finding.actions[0]
        own: list[Action] = []
        others: list[Action] = []
        for action in finding.actions:
            is_same_object = (action.table, action.key) == (first.table, first.key)
            (own if is_same_object else others).append(action)
        others = others[:MAX_OBJECTS]  # The rest get lines of their own.
        what = self._what(own)
        if others:
            names = [self._cluster.name(action) for action in others]
            what += f"; same change: {', '.join(names)}"
        if finding.outcome == "undone" and finding.end is not None:
            what += "; undone later"
        for link in finding.links:
            what += f"; {link.text}"
        if finding.token_made:
            what += f"; the token then made {numbered('finding', finding.token_made)}"
        line = self._line([*own, *others], what)
        return line._replace(number=number, severity=finding.severity, title=finding.title)

    def _object_line(self, actions: Sequence[Action]) -> Line:
        return self._line(actions, self._what(actions))

    def _line(self, actions: Sequence[Action], what: str) -> Line:
        in_order = sorted(actions, key=lambda action: action.latest_index)
        authors = list(dict.fromkeys(map(self._texts.known_author, in_order)))
        who = ""
        if any(authors):  # Otherwise one name would seem to stand for all actions.
            who = listed([author or "unknown" for author in authors], MAX_AUTHORS)
        return Line(
            number=None,
            severity="",
            title="",
            when=self._texts.period(in_order),
            who=who,
            what=plain_line(what),
            place=plain_line(key_text((actions[0].table, *actions[0].key))),
            steps=tuple(map(self._step, in_order)),
            actions=tuple(in_order),
        )

    def _name(self, action: Action) -> str:
        has_details = action.after is not None and not action.has_same_content and not action.was_overwritten
        return self._cluster.name(action, with_purpose=not has_details)

    def _step(self, action: Action) -> ActionDetail:
        what = with_object(action.action, self._name(action))
        if details := self._details(action, limit=None):
            what += f": {details}"
        return ActionDetail(
            self._texts.period([action]), self._texts.known_author(action), kind_of(action), plain_line(what)
        )

    def _what(self, actions: Sequence[Action]) -> str:
        """Return the actions on one object: `registered job shop/web: version 3, Count 2 → 4; then stopped`."""
        repeats: dict[tuple[Verb, str, str], list[Action]] = defaultdict(list)
        for action in actions:
            repeats[action.action, self._details(action, MAX_PHRASE), self._texts.known_author(action)].append(action)
        has_one_author = len({author for _, _, author in repeats}) == 1
        shown = _most_unusual(list(repeats.values()))
        phrases: list[str] = []
        for (verb, details, author), same in repeats.items():
            if same[0] not in shown:
                continue
            by_author = "" if has_one_author else f" (by {author or 'unknown'})"
            if phrases and verb == Verb.REGISTERED and same[0].version is not None and len(same) == 1:
                phrases.append(f"then {details}{by_author}")  # They begin with the version.
                continue
            if not phrases:
                phrase = with_object(verb, self._name(same[0]))
            elif verb.value.endswith((" of", " for")):
                phrase = f"then {verb} it"
            else:
                phrase = f"then {verb}"
            if len(same) > 1:
                phrase += f" {len(same):,} times"
            if details:
                phrase += f": {details}"
            phrases.append(phrase + by_author)
        left_out = sum(len(same) for same in repeats.values() if same[0] not in shown)
        if left_out:
            phrases.append(f"and {counted(left_out, 'more action')}")
        return "; ".join(phrases)

    def _details(self, action: Action, limit: int | None) -> str:
        details = self._texts.values.detail(action).strip()
        if limit is not None:
            details = shorten(details, limit)
        remarks = self._texts.brief_evidence(action)
        if action.doubt:
            remarks = [*remarks, action.doubt]
        if not remarks:
            return details
        evidence = "; ".join(remarks)
        return f"{details} ({evidence})" if details else evidence


def kind_of(action: Action) -> str:
    """Return the verb of an action with the noun of its object: `registered job`."""
    if not action.key and action.action in (Verb.FORCED, Verb.RESTORED):
        return f"{action.action} {name_of(action, {})}"
    return f"{action.action} {noun(action.table)}"


def _by_object(actions: Iterable[Action]) -> list[Sequence[Action]]:
    objects: dict[tuple[str, Key], list[Action]] = defaultdict(list)
    for action in actions:
        objects[action.table, action.key].append(action)
    return list(objects.values())


def _kind_of_change(action: Action) -> Hashable:
    fields = frozenset(split_path(action.table, change.path) for change in action.changes)
    return action.action, action.table, fields


def _is_release(action: Action) -> bool:
    """Whether an action only changed the image or the release number of a job."""
    settings = changed_settings(action)
    return bool(settings) and all(setting.is_release for setting in settings)


def _most_unusual(repeats: Sequence[Sequence[Action]]) -> set[Action]:
    """Return the first action of the groups that fit into a line: no releases, and the rarest kinds of changes."""
    groups_with = Counter(_kind_of_change(same[0]) for same in repeats)

    def rank(same: Sequence[Action]) -> tuple[bool, int, int]:
        return _is_release(same[0]), groups_with[_kind_of_change(same[0])], len(same)

    return {same[0] for same in sorted(repeats, key=rank)[:MAX_PHRASES]}
