"""Builds the complete list: each user action after the baseline is in a line, or is counted as routine.

The rules only decide the order. The findings come first, and then the objects with other actions.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import chain
from typing import NamedTuple

from snapkit._internal.display.html import plain_line
from snapkit._internal.display.text import counted, key_text, listed
from snapkit._internal.raftlog.verbs import Verb
from snapkit._internal.schema.codec import pack
from snapkit.analysis.actions import Action, name_of
from snapkit.analysis.records.changed_fields import noun, split_path
from snapkit.analysis.records.packed import Key
from snapkit.investigate.triage.action_index import ClusterActions, registers_job
from snapkit.investigate.triage.action_list_types import ActionDetail, Entry, FollowUp, Line, Relation, paragraph
from snapkit.investigate.triage.action_texts import ActionTexts
from snapkit.investigate.triage.changed_job_settings import changed_settings
from snapkit.investigate.triage.findings import TriageFinding
from snapkit.investigate.triage.routine_actions import RoutineActions, family_of

MAX_ENTRIES = 6  # different actions on one object
MAX_AUTHORS = 3
MAX_FOLLOW_UPS = 5  # rows below an error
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
        lines += self._rank_unmatched(_by_object(unusual))
        return Listing(tuple(lines), tuple(map(self._object_line, _by_object(routine))))

    def with_follow_ups(
        self, findings: Sequence[TriageFinding], trails: Sequence[Mapping[Action, Relation]], lines: Sequence[Line]
    ) -> Iterator[TriageFinding]:
        """Give each error the steps of its trail that rank highest in `lines`. No line is cited twice."""
        positions = {action: position for position, line in enumerate(lines) for action in line.actions}
        numbers = {action: number for number, finding in enumerate(findings, 1) for action in finding.displayed_actions}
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
                line = self._object_line(actions)
                if all(action in numbers for action in actions):
                    line = line._replace(number=numbers[actions[0]])
                rows.append(FollowUp(trail[actions[0]], line))
            shown = {action for row in rows for entry in row.line.main_entries for action in entry.actions}
            others = [action for action in trail if numbers.get(action) in finding.linked_findings]  # in its remarks
            unlisted = len(finding.related.steps) + finding.related.left_out - len(shown.union(others))
            yield replace(finding, follow_ups=tuple(rows), unlisted_steps=unlisted if rows else 0)

    def _rank_unmatched(self, objects: Sequence[Sequence[Action]]) -> Iterator[Line]:
        """Order the objects that no rule matches, so that a limit on the lines cuts automation and releases first."""
        objects_with: Counter[Hashable] = Counter()
        for actions in objects:
            objects_with.update(set(map(_kind_of_change, actions)))

        def rank(actions: Sequence[Action]) -> tuple[int, ...]:
            if actions[0].is_cluster_restore:
                return ()
            commonness = min(objects_with[_kind_of_change(action)] for action in actions)
            has_indicator = any(map(self._texts.has_indicator, actions))
            is_automation = commonness > MANY_OBJECTS and not has_indicator
            is_release = all(map(_is_release, actions))
            return is_release, is_automation, not actions[0].changes_permissions, not has_indicator, commonness

        commonplace = self._commonplace_actions(objects)
        for actions in sorted(objects, key=rank):
            yield self._object_line(actions)._replace(commonplace=commonplace.intersection(actions))

    def _commonplace_actions(self, objects: Sequence[Sequence[Action]]) -> frozenset[Action]:
        """Return the releases, and the changes that many objects had. Routine actions count among the many."""
        kinds = {action: (_kind_of_change(action), len(action.changes)) for action in self._cluster.actions}
        objects_with: Counter[Hashable] = Counter()
        for actions in _by_object(self._cluster.actions):
            objects_with.update({kinds[action] for action in actions})
        commonplace = set()
        for action in chain.from_iterable(objects):
            is_common = objects_with[kinds[action]] > MANY_OBJECTS and not self._texts.has_indicator(action)
            if is_common or _is_release(action):
                commonplace.add(action)
        return frozenset(commonplace)

    def _finding_line(self, number: int, finding: TriageFinding) -> Line:
        if finding.is_left_out:
            texts = finding.title, finding.when, finding.who, finding.what, finding.place
            return Line(number, finding.severity, *texts, steps=(), actions=())
        first = finding.actions[0]
        own: list[Action] = []
        others: list[Action] = []
        for action in finding.actions:
            is_same_object = (action.table, action.key) == (first.table, first.key)
            (own if is_same_object else others).append(action)
        displayed = finding.displayed_actions
        others = [action for action in others if action in displayed]  # The rest get lines of their own.
        line = self._make_line([*own, *others], finding.entries, finding.what)
        return line._replace(number=number, severity=finding.severity, title=finding.title)

    def _object_line(self, actions: Sequence[Action]) -> Line:
        repeats: dict[Hashable, list[Action]] = defaultdict(list)
        for action in actions:
            repeats[self._texts.wording(action)].append(action)
        entries = [self._texts.merged(same) for same in _most_unusual(list(repeats.values()))]
        lines = [line for entry in entries for line in entry.lines()]
        if left_out := len(actions) - sum(len(entry.actions) for entry in entries):
            lines.append(f"Not listed: {counted(left_out, 'more action')} on this object.")
        return self._make_line(actions, entries, "\n".join(lines))

    def _make_line(self, actions: Sequence[Action], main_entries: Sequence[Entry], what: str) -> Line:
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
            what=what,
            place=plain_line(key_text((actions[0].table, *actions[0].key))),
            steps=tuple(map(self._action_detail, in_order)),
            actions=tuple(in_order),
            entries=tuple(map(self._texts.entry, in_order)),
            main_entries=tuple(main_entries),
        )

    def _action_detail(self, action: Action) -> ActionDetail:
        entry = self._texts.entry(action)
        what = paragraph([entry.clause, *entry.details])
        return ActionDetail(self._texts.period([action]), self._texts.known_author(action), kind_of(action), what)


def kind_of(action: Action) -> str:
    """Return the verb of an action with the noun of its object: `registered job`."""
    if action.phrase:
        return f"{action.action} {key_text(action.key)}"
    if not action.key and action.action in (Verb.FORCED, Verb.RESTORED):
        return f"{action.action} {name_of(action, {})}"
    return f"{action.action} {noun(action.table)}"


def _by_object(actions: Iterable[Action]) -> list[Sequence[Action]]:
    objects: dict[tuple[str, Key], list[Action]] = defaultdict(list)
    for action in actions:
        objects[action.table, action.key].append(action)
    return list(objects.values())


def _kind_of_change(action: Action) -> Hashable:
    if registers_job(action) and action.before is None:  # `preview-16` and `preview-17` are of one kind
        return action.action, family_of(action.key)
    # A run that leaves a parameter empty is of another kind than the runs that fill it in.
    filled = [change for change in action.changes if (change.before, change.after) != (None, pack(""))]
    fields = frozenset(split_path(action.table, change.path) for change in filled)
    return action.action, action.table, fields


def _is_release(action: Action) -> bool:
    """Whether an action only changed the image or the release number of a job."""
    settings = changed_settings(action)
    return bool(settings) and all(setting.is_release for setting in settings)


def _most_unusual(repeats: Sequence[Sequence[Action]]) -> Sequence[Sequence[Action]]:
    """Return the groups to list, in their order. Releases and frequent kinds of changes are left out first."""
    if len(repeats) <= MAX_ENTRIES:
        return repeats
    groups_with = Counter(_kind_of_change(same[0]) for same in repeats)

    def rank(same: Sequence[Action]) -> tuple[bool, int, int]:
        return _is_release(same[0]), groups_with[_kind_of_change(same[0])], len(same)

    chosen = {same[0] for same in sorted(repeats, key=rank)[:MAX_ENTRIES]}
    return [same for same in repeats if same[0] in chosen]
