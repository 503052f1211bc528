"""Describes actions for the findings of triage: who did what and when, and what it changed."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from itertools import takewhile

from snapkit.analysis.access.scopes import explain_acl
from snapkit.analysis.actions import Action, ActionTimes, name_of, summary, time_text
from snapkit.analysis.actions.objects import rights_of
from snapkit.analysis.records.changed_fields import changes_of, programs_of
from snapkit.analysis.records.field_diff import FieldChange
from snapkit.analysis.records.packed import Key, job_of, moment, number
from snapkit.analysis.triage.rule_files import FactFinder
from snapkit.report.html import brief, plain
from snapkit.report.text import listed
from snapkit.schema.codec import EMPTY_MAP, Buffer, GoTime, entries, pick, text_field
from snapkit.schema.credentials import mask_credentials
from snapkit.snapshot.ids import job_of_run

MOST_LINES = 8  # of the changes of one action
MOST_NAMES = 10  # of other objects that somebody treated alike
MOST_TEXT = 120  # characters of a value
SECOND = 10**9  # nanoseconds
CONTEXT = 20  # characters before the place where two long texts differ


class ActionTexts:
    """Describes the actions in one cluster."""

    def __init__(self, finder: FactFinder, suspicious: Collection[Action]) -> None:
        """`suspicious` has the actions that rules match."""
        self._finder = finder
        self._cluster = cluster = finder.cluster
        self._suspicious = suspicious
        #: The earliest and the latest possible time of each action.
        self._windows = dict(zip(cluster.actions, ActionTimes(cluster.snapshots).windows(cluster.actions), strict=True))
        #: The same in words: a moment, or the time between two.
        self._times = {action: time_text(*window) for action, window in self._windows.items()}

    def sentence(self, action: Action) -> str:
        """Return an action with its author, its time, and where a job ran."""
        author = "Somebody"
        if action.accessor in self._cluster.tokens:
            author = f'"{self._cluster.tokens[action.accessor]}"'
        done = summary(replace(action, detail=self._cluster.detail(action)), self._cluster.tokens)
        return f"{author} {done} ({self._times[action]} UTC). {self._where_it_ran(action)}".rstrip()

    # -- where

    def _where_it_ran(self, action: Action) -> str:
        """Say where a new version or run of a job ran: `It ran on client0 from 2026-11-23 22:08:55 to 22:30:01.`

        Empty for other actions, and without allocations.
        """
        allocations = self._allocations.get((action.key, action.index), ())
        if action.action not in ("registered", "dispatched") or not allocations:
            return ""
        nodes, starts, ends, still_running = set(), [], [], ""
        for snapshot, record in allocations:
            fields = pick(record, {"NodeName": None, "TaskStates": None})
            for _, state in entries(fields, b"TaskStates"):
                if isinstance(state, dict) and (started := moment(state, "StartedAt")):
                    nodes.add(mask_credentials(text_field(fields.get(b"NodeName")), self._cluster.mask))
                    starts.append(started)
                    if finished := moment(state, "FinishedAt"):
                        ends.append(finished)
                    else:
                        still_running = f", and still ran in {snapshot}"
        if not starts:
            return "No snapshot shows that it started."
        seconds = (time // 10**9 for time in (min(starts), max(ends, default=0)))
        first, last = (str(GoTime(time, 0)).replace("T", " ").removesuffix("Z") for time in seconds)
        until = still_running or f" to {last.removeprefix(first[:11])}"  # the same day is not repeated
        return f"It ran on {', '.join(sorted(nodes))} from {first}{until}."

    @cached_property
    def _allocations(self) -> Mapping[tuple[Key, int | None], Sequence[tuple[str, Buffer]]]:
        """The newest record of each allocation, after the name of its snapshot, by job and index of the version."""
        newest = {
            key: (s.meta.source, record) for s in self._cluster.snapshots for key, record in s.records("allocs").items()
        }
        found: dict[tuple[Key, int | None], list[tuple[str, Buffer]]] = defaultdict(list)
        for snapshot, record in newest.values():
            fields = pick(record, {"Namespace": None, "JobID": None, "Job": ("JobModifyIndex",)})
            namespace, job = job_of(fields)
            index = number(dict(entries(fields, b"Job")), "JobModifyIndex")
            found[(namespace, job_of_run(job)), index].append((snapshot, record))
        return found

    # -- when

    def when(self, actions: Sequence[Action]) -> str:
        """Return the time from the first to the last action."""
        earliest, latest = self._windows[actions[0]][0], self._windows[actions[-1]][1]
        if actions[-1].time is not None:  # exact, so it is not rounded up
            latest = actions[-1].time // SECOND * SECOND
        return f"{time_text(earliest, latest)} UTC"

    def _time_after(self, first: Action, action: Action) -> str:
        """Return when an action happened, without the day if a first one happened on the same day."""
        day = self._times[first][: len("2026-12-24")]
        return self._times[action].removeprefix(f"{day} ")

    # -- who

    def who(self, actions: Sequence[Action]) -> str:
        """Return the tokens that were used, each with what is special about it."""
        return ", ".join(dict.fromkeys(self._author(action) + self._about_author(action) for action in actions))

    def _author(self, action: Action) -> str:
        if name := self._cluster.tokens.get(action.accessor):
            return f'"{plain(name)}"'
        return plain(action.accessor[:8]) or "unknown"

    def _about_author(self, action: Action) -> str:
        """Return ` (new management token, created 2026-12-24 01:54:50)`. Empty for an ordinary token."""
        created = self._created("acl_tokens", (action.accessor,))
        kind = "management token" if action.accessor in self._cluster.management else "token"
        if created:
            return f" (new {kind}{created})"
        return " (management token)" if kind != "token" else ""

    def _created(self, table: str, key: Key) -> str:
        """Return `, created ` and the time of a new object; "" for others.

        Without an earlier snapshot, only those are new whose creation is suspicious itself.
        """
        creation = self._cluster.created.get((table, key))
        if creation is None or not (self._cluster.baseline or creation in self._suspicious):
            return ""
        return f", created {self._times[creation]}"

    # -- what

    def what(self, actions: Sequence[Action]) -> str:
        """Return each action, and below it what it changed."""
        lines: list[str] = []
        has_one_author = len(set(map(self._author, actions))) == 1
        for action in actions:
            line = f"{action.action} {name_of(action, self._cluster.tokens)}"
            if version := re.match(r"version \d+", self._cluster.detail(action)):  # `version 4, image 1.4.2 → 1.5.0`
                line += f", {version[0]}"
            if not has_one_author:
                line += f" by {self._author(action)}"
            if len(actions) > 1:
                line += f" ({self._time_after(actions[0], action)})"
            lines += [line, *(f"  {each}" for each in self._about(action) if each)]
        return "\n".join(map(plain, lines))

    def names_with_times(self, actions: Sequence[Action], first: Action) -> str:
        """Return the objects of actions, each with its time. See `_time_after()` for `first`."""
        names = [f"{name_of(each, self._cluster.tokens)} ({self._time_after(first, each)})" for each in actions]
        return plain(listed(names, MOST_NAMES))

    def _about(self, action: Action) -> Iterator[str]:
        """Yield lines about what an action changed, and what is special about it."""
        changes = self._changes(action)
        yield from changes[:MOST_LINES]
        if len(changes) > MOST_LINES:
            yield f"and {len(changes) - MOST_LINES} more changes"
        traits = [each.shown(self._cluster.mask) for each in self._finder.content.traits(action)]
        if new := dict.fromkeys("reads files of others" if each.startswith("reads ") else each for each in traits):
            yield f"new in this cluster: {', '.join(new)}"
        yield from (f"holds the secret of the {token}" for token in self._finder.content.tokens(action))
        if action.table != "acl_policies":  # whose rights are listed
            yield from map(_short, self._finder.signs(action))
        yield self._where_it_ran(action)
        if action.put_back:
            yield "It is again as it was before."
        if self._cluster.deletion_after(action, action.table, action.key) is not None:
            yield "It was deleted later."
        if action.table == "jobs" and (created := self._created("namespaces", action.key[:1])):
            yield f"The namespace {action.key[0]} is new, too{created}."

    def _changes(self, action: Action) -> Sequence[str]:
        """Return a line for each thing that an action changed."""
        detail = self._cluster.detail(action)
        if action.table == "variables" or action.action in ("scaled", "stopped"):
            return [detail]  # which says it better than the fields
        if action.before and action.after:
            if action.table == "acl_policies":
                return _changed_rights(action.before, action.after) or [detail]
            return list(self._changed_fields(action, action.before, action.after))
        if action.table == "jobs" and action.action == "registered":
            return self._programs(action.after)
        if action.action == "created" and not detail:
            return list(self._first_values(action.table, action.after or EMPTY_MAP))
        return [detail]

    def _programs(self, job: bytes | None) -> Sequence[str]:
        """Return what a new job runs."""
        if job is None:
            return []
        return [f"{_short(path)}: {brief(value, MOST_TEXT)}" for path, value in programs_of(job, self._cluster.mask)]

    def _first_values(self, table: str, record: bytes) -> Iterator[str]:
        """Yield the fields of a new object as `Description: for tests`."""
        for change in changes_of(table, EMPTY_MAP, record):
            if change.path not in ("ID", "Name"):
                values = self._values(change)
                yield f"{_short(change.path)}: {values[1]}" if values else f"{_short(change.path)} {change.change}"

    def _changed_fields(self, action: Action, before: bytes, after: bytes) -> Iterator[str]:
        """Yield the fields that an action changed as `Count: 2 → 4`, or as `Env.KEY changed` if the value is hidden."""
        changes = [change for change in changes_of(action.table, before, after) if change.change != "moved"]
        # What every release changes is left out if there is anything else.
        unusual = [change for change in changes if not re.search("(?i)version|release|commit|build", change.path)]
        signs = [_short(sign) for sign in self._finder.signs(action)]
        for change in unusual or changes:
            name = _short(change.path)
            if values := self._values(change):
                yield f"{name}: {' → '.join(values)}"
            elif change.change != "changed" or not any(sign.startswith(f"{name} ") for sign in signs):
                yield f"{name} {change.change}"  # the sign `Env.LIMIT changed tenfold` would say more

    def _values(self, change: FieldChange) -> Sequence[str]:
        """Return the value of a field before and after a change. Empty if they are secret, or too long for a line."""
        values = change.values(self._cluster.mask)
        if change.is_hidden(self._cluster.mask) or any(isinstance(value, dict | list) for value in values):
            return []
        was, now = _where_they_differ(*("none" if value in (None, "") else str(value) for value in values))
        if change.path.endswith("Config.image"):  # of the same repository, the new tag is enough
            now = now.removeprefix(f"{was.rpartition(':')[0]}:")
        return was, now


def _changed_rights(before: bytes, after: bytes) -> list[str]:
    """Return the rights that only one of two versions of a policy gives, in words."""
    was, now = (rights_of(policy, explain_acl).split("; ") for policy in (before, after))
    lost = "; ".join(right for right in was if right not in now)
    gained = "; ".join(right for right in now if right not in was)
    if not lost and not gained:
        return []
    if not lost:
        return [f"may now also {gained}"]
    if not gained:
        return [f"may no longer {lost}"]
    sides = [f"may {lost}", f"may {gained}"]
    if sum(map(len, sides)) <= MOST_TEXT:
        return [" → ".join(sides)]
    return [f"before: {sides[0]}", f"now: {sides[1]}"]


def _short(path: str) -> str:
    """Return the path of a field without the names of its task group and task."""
    return re.sub(r'(?:TaskGroups|Tasks)\["[^"]*"\]\.', "", path).removeprefix("Config.")


def _where_they_differ(*texts: str) -> list[str]:
    """Return two texts, cut to the place where they begin to differ if they are long."""
    alike = takewhile(lambda pair: pair[0] == pair[1], zip(*texts, strict=False))
    start = len(list(alike)) - CONTEXT
    if start > 0 and max(map(len, texts)) > MOST_TEXT:
        texts = tuple(f"…{text[start:]}" for text in texts)
    return [brief(text, MOST_TEXT) for text in texts]
