"""Formats actions for triage findings: the token, the time and the changes."""

from __future__ import annotations

import re
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Container, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from functools import cached_property
from itertools import takewhile

from snapkit._internal.display.html import plain_line
from snapkit._internal.display.text import counted, listed
from snapkit._internal.raftlog.verbs import Verb, with_object
from snapkit._internal.schema.codec import EMPTY_MAP, Buffer, GoTime, entries, pick, text_field
from snapkit._internal.schema.credentials import mask_credentials
from snapkit._internal.shortening import shorten, shorten_to_range
from snapkit._internal.time_units import SECOND
from snapkit.analysis.actions import Action, ActionTimes, author_of, summary, time_text
from snapkit.analysis.actions.details import REPLICATION
from snapkit.analysis.actions.summaries import is_by_nomad
from snapkit.analysis.records.changed_fields import changes_of, task_settings
from snapkit.analysis.records.field_diff import FieldChange
from snapkit.analysis.records.packed import Key, job_of, number, time_of
from snapkit.investigate.triage.deciding_values import DecidingValues, permission_changes
from snapkit.investigate.triage.findings import Event, RecordedToken
from snapkit.investigate.triage.indicators import INDICATORS, SELF_EVIDENT, Indicator
from snapkit.investigate.triage.lines import Relation
from snapkit.investigate.triage.rule_files import FactFinder, Rule
from snapkit.investigate.triage.scoring import Match
from snapkit.investigate.triage.settings import changed_settings
from snapkit.snapshot.ids import job_of_run

MAX_LINES = 8  # of the changes of one action
MAX_NAMES = 10  # of other objects with the same change
MAX_STEPS = 12  # of a trail
MAX_LENGTH = 120  # characters of a value
CONTEXT = 20  # characters before the first difference between two long strings
MAX_REMARKS = 3  # indicators of an action in its line
#: Indicators that add nothing to a line: it has the image already, and the title of a finding says the rest.
_MINOR = frozenset({
    "image", "company-in-domain", "no-successor", "still-ineligible", "bulk-deletion", "setting-reverted",
    "variable-reverted", "only-in-allocations", "history-flooded", "new-rare-schedule", "rare-schedule",
    "sparser-schedule", "schedule-disabled", "differs-from-peers", "recreated",
})  # fmt: skip
#: Indicators that nearly every job has, and that only a comparison with the baseline makes notable.
_ONLY_IF_NEW = frozenset({"driver", "host-driver", "host", "artifact-host", "secret-path"})
#: Indicators whose description means nothing without the name of the setting.
_OF_ONE_VALUE = frozenset({
    "tenfold", "similar-value", "account-changed", "outlier-parameter", "highest-priority", "selector-changed",
})  # fmt: skip


class ActionTexts:
    """Describes the actions in one cluster."""

    def __init__(self, finder: FactFinder, matches: Sequence[Match]) -> None:
        self._finder = finder
        self._cluster = cluster = finder.cluster
        #: The actions that rules match -> the IDs of the indicators that these rules name.
        self._suspicious: dict[Action, set[str]] = {}
        for rule, action, _ in matches:
            self._suspicious.setdefault(action, set()).update(rule.condition.values_of("Indicators"))
        #: The earliest and the latest possible time of each action.
        self.values = DecidingValues(cluster)
        self._times = ActionTimes(cluster.snapshots)
        self._windows = dict(zip(cluster.user_actions, self._times.windows(cluster.user_actions), strict=True))

    def event(self, action: Action) -> Event:
        """Return the verb, the time and the author of an action, also of one by Nomad."""
        earliest, latest = self._windows.get(action) or self._times.windows([action])[0]
        indexes = [snapshot.meta.index or 0 for snapshot in self._cluster.snapshots]
        position = bisect_left(indexes, action.latest_index)
        return Event(
            verb=action.action.value,
            raft_index=action.latest_index,
            snapshot=position if position < len(indexes) else None,
            earliest=_as_datetime(earliest),
            latest=_as_datetime(latest),
            when=time_text(earliest, latest),
            token=self.token(action),
            author=self.known_author(action),
        )

    def token(self, action: Action) -> RecordedToken | None:
        """Return the token that Nomad recorded for an action."""
        if not action.accessor or is_by_nomad(action):
            return None
        name = self._cluster.distinct_names.get(action.accessor) or action.accessor[:8]
        return RecordedToken(action.accessor, plain_line(name))

    def known_author(self, action: Action) -> str:
        """Return the name of an action's author. Empty if it is unknown."""
        if not action.accessor and not action.sender and not is_by_nomad(action):
            return ""
        return plain_line(author_of(action, self._cluster.distinct_names))

    def _time(self, action: Action) -> str:
        """Return the time of an action as text: a timestamp or a time range."""
        return time_text(*self._windows[action])

    def _summary(self, action: Action) -> str:
        return summary(replace(action, detail=self._cluster.detail(action)), self._cluster.tokens)

    def trail(self, steps: Mapping[Action, Relation], telling: Container[Action]) -> str:
        """Return a line for each step of a trail. A long one keeps the steps that are `telling`, or match a rule."""
        by_weight = sorted(steps, key=lambda step: (step not in telling, step not in self._suspicious))
        lines = []
        for step in sorted(by_weight[:MAX_STEPS], key=lambda step: step.latest_index):
            author = self._author(step) if step.accessor or step.sender else "unknown user"
            lines.append(f"{self._time(step)}: {author} {shorten(self._summary(step), MAX_LENGTH)} ({steps[step]})")
        if len(steps) > MAX_STEPS:
            lines.append(f"and {counted(len(steps) - MAX_STEPS, 'more action')}")
        return "\n".join(map(plain_line, lines))

    def sentence(self, action: Action) -> str:
        """Return an action with its author, its time, and where a job ran."""
        author = "An unknown user"
        if action.sender:
            author = action.sender[:1].upper() + action.sender[1:]
        if action.accessor in self._cluster.tokens:
            author = f'"{self._cluster.tokens[action.accessor]}"'
        return f"{author} {self._summary(action)} ({self._time(action)} UTC). {self._where_it_ran(action)}".rstrip()

    # -- where

    def _where_it_ran(self, action: Action) -> str:
        """Return where a job version or run ran: `It ran on client0 from 2026-11-23 22:08:55 to 22:30:01.`

        Empty for other actions, and without allocations.
        """
        allocations = self._allocations.get((action.key, action.index), ())
        if action.action not in (Verb.REGISTERED, Verb.DISPATCHED) or not allocations:
            return ""
        nodes, starts, ends, still_running = set(), [], [], ""
        registered = self._windows[action][0] or 0
        for snapshot, record in allocations:
            fields = pick(record, {"NodeName": None, "TaskStates": None})
            for _, state in entries(fields, b"TaskStates"):
                if isinstance(state, dict) and (started := time_of(state, "StartedAt")):
                    finished = time_of(state, "FinishedAt")
                    if finished and finished < registered:
                        continue
                    nodes.add(mask_credentials(text_field(fields.get(b"NodeName")), self._cluster.mask))
                    starts.append(max(started, registered))  # An allocation that is updated in place keeps its start.
                    if finished:
                        ends.append(finished)
                    else:
                        still_running = f", and was still running in {snapshot}"
        if not starts:
            return "No snapshot shows that it started."
        seconds = (time // SECOND for time in (min(starts), max(ends, default=0)))
        first, last = (str(GoTime(time, 0)).replace("T", " ").removesuffix("Z") for time in seconds)
        until = still_running or f" to {last.removeprefix(first[:11])}"  # the same day is not repeated
        return f"It ran on {', '.join(sorted(nodes))} from {first}{until}."

    @cached_property
    def _allocations(self) -> Mapping[tuple[Key, int | None], Sequence[tuple[str, Buffer]]]:
        """The newest record of each allocation, with the name of its snapshot, by job and JobModifyIndex."""
        newest = {
            key: (s.meta.source, record) for s in self._cluster.snapshots for key, record in s.records("allocs").items()
        }
        allocations: dict[tuple[Key, int | None], list[tuple[str, Buffer]]] = defaultdict(list)
        for snapshot, record in newest.values():
            fields = pick(record, {"Namespace": None, "JobID": None, "Job": ("JobModifyIndex",)})
            namespace, job = job_of(fields)
            index = number(dict(entries(fields, b"Job")), "JobModifyIndex")
            allocations[(namespace, job_of_run(job)), index].append((snapshot, record))
        return allocations

    # -- when

    def when(self, actions: Sequence[Action]) -> str:
        """Return the time from the first to the last action, with its time zone."""
        return f"{self.period(actions)} UTC"

    def period(self, actions: Sequence[Action]) -> str:
        """Return the time from the first to the last action."""
        earliest, latest = self._windows[actions[0]][0], self._windows[actions[-1]][1]
        if actions[-1].time is not None:  # exact, so it is not rounded up
            latest = actions[-1].time // SECOND * SECOND
        return time_text(earliest, latest)

    def _time_after(self, first: Action, action: Action) -> str:
        """Return the time of an action, without the date if `first` has the same date."""
        day = self._time(first)[: len("2026-12-24")]
        return self._time(action).removeprefix(f"{day} ")

    # -- who

    def who(self, actions: Sequence[Action]) -> str:
        """Return the tokens that were used, each marked if it is new or a management token."""
        return ", ".join(dict.fromkeys(self._author(action) + self._author_note(action) for action in actions))

    def _author(self, action: Action) -> str:
        if name := self._cluster.tokens.get(action.accessor):
            return f'"{plain_line(name)}"'
        return plain_line(action.accessor[:8] or action.sender) or "unknown"

    def _author_note(self, action: Action) -> str:
        """Return ` (new management token, created 2026-12-24 01:54:50)`. Empty for an ordinary token."""
        created = self._created("acl_tokens", (action.accessor,))
        kind = "management token" if action.accessor in self._cluster.management else "token"
        if created:
            return f" (new {kind}{created})"
        return " (management token)" if kind != "token" else ""

    def _created(self, table: str, key: Key) -> str:
        """Return `, created ` and the time of a new object; "" for others.

        Without a baseline, an object counts as new only if its creation matches a rule.
        """
        creation = self._cluster.created.get((table, key))
        if creation is None or not (self._cluster.baseline or creation in self._suspicious):
            return ""
        return f", created {self._time(creation)}"

    # -- what

    def what(self, actions: Sequence[Action]) -> str:
        """Return each action, with its changes below it."""
        lines: list[str] = []
        has_one_author = len(set(map(self._author, actions))) == 1
        for action in actions:
            line = with_object(action.action, self._cluster.name(action))
            if action.action == Verb.REGISTERED and action.version is not None:
                line += f", version {action.version}"
            if not has_one_author:
                line += f" by {self._author(action)}"
            if len(actions) > 1:
                line += f" ({self._time_after(actions[0], action)})"
            lines += [line, *(f"  {each}" for each in self._details(action) if each)]
        return "\n".join(map(plain_line, lines))

    def names_with_times(self, actions: Sequence[Action], first: Action) -> str:
        """Return the objects of actions, each with its time. See `_time_after()` for `first`."""
        names = [f"{self._cluster.name(each)} ({self._time_after(first, each)})" for each in actions]
        return plain_line(listed(names, MAX_NAMES))

    def _details(self, action: Action) -> Iterator[str]:
        """Yield the changes, indicators and context of an action, one line each."""
        changes = self._changes(action)
        yield from changes[:MAX_LINES]
        if len(changes) > MAX_LINES:
            yield f"and {len(changes) - MAX_LINES} more changes"
        yield from self._evidence(action)
        if not self._cluster.is_recent(action):
            yield "This happened before the first snapshot."
        if action.doubt:
            yield f"It may have had no effect: {action.doubt}"
        yield self._where_it_ran(action)
        if action.is_revert and action.action != Verb.SCALED:  # An autoscaler returns to each count.
            yield "It was reverted to an earlier version."
        if self._cluster.deletion_after(action, action.table, action.key) is not None:
            yield "It was deleted later."
        if action.table == "jobs" and (created := self._created("namespaces", action.key[:1])):
            yield f"The namespace {action.key[0]} is also new{created}."

    def _evidence(self, action: Action) -> list[str]:
        """Return the indicators of an action, each after the field that proves it. Those that rules name come first."""
        named = self._suspicious.get(action, set())
        indicators = [each for each in self._finder.indicators(action) if each.id not in SELF_EVIDENT]
        if not self._cluster.baseline:  # Without a baseline, nothing is new.
            indicators = [each for each in indicators if each.id in named]
        first: dict[str, None] = {}
        rest: dict[str, None] = {}
        for each in indicators:
            described = each.described(self._cluster.mask)
            line = f"{_short(each.path)}: {described}" if each.path else described
            (first if each.id in named else rest)[line] = None
            named = named - {each.id}  # so that many hosts can't displace another indicator
        lines = list(first | rest)
        limit = max(MAX_LINES, len(first))
        return lines[:limit] + ([f"and {len(lines) - limit} more indicators"] if len(lines) > limit else [])

    def difference(self, action: Action, rule: Rule) -> str:
        """Return what a rule has found in an action: a value, or else the changed fields."""
        named = rule.condition.values_of("Indicators")
        indicators = [each for each in self._finder.indicators(action) if each.id in named]
        for indicator in indicators:
            if "{}" in INDICATORS[indicator.id]:
                return plain_line(indicator.described(self._cluster.mask))
        if paths := dict.fromkeys(_short(each.path) for each in indicators if each.path):
            return plain_line(mask_credentials(f"in {listed(list(paths), MAX_REMARKS)}", self._cluster.mask))
        return "" if action.after is None else plain_line(self.values.detail(action))

    def brief_evidence(self, action: Action) -> Sequence[str]:
        """Return the few indicators of an action that decide most, for its line. Those that rules name come first."""
        named = self._suspicious.get(action, set())
        by_id: dict[str, Indicator] = {}
        for indicator in self._finder.indicators(action):
            if indicator.id in SELF_EVIDENT or indicator.id in _MINOR:
                continue
            if not self._cluster.baseline and indicator.id in _ONLY_IF_NEW:
                continue
            by_id.setdefault(indicator.id, indicator)
        indicators = sorted(by_id.values(), key=lambda indicator: (indicator.id not in named, not indicator.path))
        remarks = []
        for indicator in indicators[:MAX_REMARKS]:
            described = indicator.described(self._cluster.mask)
            if indicator.id in _OF_ONE_VALUE and indicator.path:
                described = f"{_short(indicator.path)} {described}"
            remarks.append(described)
        return remarks

    def _changes(self, action: Action) -> Sequence[str]:
        """Return a line for each change of an action."""
        detail = self._cluster.detail(action)
        if action.table == "variables" or action.action in (Verb.SCALED, Verb.STOPPED):
            return [detail]  # clearer than a list of fields
        if action.table == "acl_policies" and action.after and (former := self._cluster.former_version(action)):
            return _changed_permissions(former, action.after) or [detail]
        if action.before and action.after:
            return list(self._changed_fields(action))
        if action.table == "jobs" and action.action == Verb.REGISTERED:
            return self._programs(action.after)
        if action.action == Verb.CREATED and detail in ("", REPLICATION):
            return list(self._initial_values(action.table, action.after or EMPTY_MAP))
        if action.action == Verb.CREATED and action.table == "acl_tokens":
            return [self.values.detail(action)]  # It names the roles.
        return [detail]

    def _programs(self, job: bytes | None) -> Sequence[str]:
        """Return the images and commands of a new job."""
        if job is None:
            return []
        return [
            f"{_short(path)}: {shorten(value, MAX_LENGTH)}" for path, value in task_settings(job, self._cluster.mask)
        ]

    def _initial_values(self, table: str, record: bytes) -> Iterator[str]:
        """Yield the fields of a new object as `Description: for tests`."""
        for change in changes_of(table, EMPTY_MAP, record):
            if change.path not in ("ID", "Name"):
                values = self._values(change)
                yield f"{_short(change.path)}: {values[1]}" if values else f"{_short(change.path)} {change.change}"

    def _changed_fields(self, action: Action) -> Iterator[str]:
        """Yield the fields that an action changed as `Count: 2 → 4`, or as `Env.KEY changed` if the value is hidden."""
        changes = [change for change in action.changes if change.change != "moved"]
        # Release numbers are omitted if anything else changed, and fields with indicators come first.
        numbers = {each.path for each in changed_settings(action) if each.is_release_number}
        changes = [change for change in changes if change.path not in numbers] or changes
        flagged = {each.path for each in self._finder.indicators(action)}
        for change in sorted(changes, key=lambda each: each.path not in flagged):
            name, values = _short(change.path), self._values(change)
            yield f"{name}: {' → '.join(values)}" if values else f"{name} {change.change}"

    def _values(self, change: FieldChange) -> Sequence[str]:
        """Return the value of a field before and after a change. Empty if they are secret, or too long for a line."""
        values = change.values(self._cluster.mask)
        if change.is_hidden(self._cluster.mask) or any(isinstance(value, dict | list) for value in values):
            return []
        was, now = _trim_to_difference(*("none" if value in (None, "") else str(value) for value in values))
        if change.path.endswith("Config.image"):  # within one repository, show only the new tag
            now = now.removeprefix(f"{was.rpartition(':')[0]}:")
        return was, now


def _as_datetime(nanoseconds: int | None) -> datetime | None:
    if nanoseconds is None:
        return None
    return datetime.fromtimestamp(nanoseconds // SECOND, UTC)


def _changed_permissions(before: bytes, after: bytes) -> list[str]:
    """Describe the permissions that only one of two versions of a policy grants."""
    lost, gained = permission_changes(before, after)
    if not lost and not gained:
        return []
    if not lost:
        return [f"may now also {gained}"]
    if not gained:
        return [f"may no longer {lost}"]
    sides = [f"may {lost}", f"may {gained}"]
    if sum(map(len, sides)) <= MAX_LENGTH:
        return [" → ".join(sides)]
    return [f"before: {sides[0]}", f"now: {sides[1]}"]


def _short(path: str) -> str:
    """Return the path of a field without the names of its task group and task."""
    return re.sub(r'(?:TaskGroups|Tasks)\["[^"]*"\]\.', "", path).removeprefix("Config.")


def _trim_to_difference(*texts: str) -> list[str]:
    """Return two strings. Long ones are trimmed to start shortly before their first difference."""
    common_prefix = takewhile(lambda pair: pair[0] == pair[1], zip(*texts, strict=False))
    start = len(list(common_prefix)) - CONTEXT
    if start > 0 and max(map(len, texts)) > MAX_LENGTH:
        texts = tuple(shorten_to_range(text, start) for text in texts)
    return [shorten(text, MAX_LENGTH) for text in texts]
