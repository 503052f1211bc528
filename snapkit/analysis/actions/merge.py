"""Merges the actions that snapshots show with those in a Raft log. The log only adds.

An action of the snapshots stays unless the log has the same write. If it has, the two become one action, with the more
exact description of each. That the log covers a period is no reason to drop an action, because the log's actions are
only a selection of its entries. It settles only what the snapshots could not tell: see `_is_a_guess()`.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace

from snapkit._internal.raftlog.verbs import BY_NOMAD, Verb
from snapkit.analysis.actions.from_log import actions_of_log, with_author
from snapkit.analysis.actions.jobs import ENDED, ENDED_NOTE
from snapkit.analysis.actions.objects import Action
from snapkit.analysis.actions.periods import log_covers
from snapkit.analysis.log import Log, LogWrite
from snapkit.analysis.records.packed import Key, index_of
from snapkit.snapshot import Snapshot
from snapkit.snapshot.ids import job_of_run

_DELETIONS = (Verb.DELETED, Verb.PURGED, Verb.REMOVED, Verb.COLLECTED)
#: If snapshots know only a range of indexes: their verb -> the verbs of the requests that have this effect.
_REQUESTS = {
    **dict.fromkeys(_DELETIONS, _DELETIONS),
    Verb.CHANGED: (Verb.CHANGED, Verb.CREATED, Verb.WROTE, Verb.LOCKED),
    Verb.MADE_ELIGIBLE: (Verb.MADE_ELIGIBLE, Verb.ENDED_DRAIN),
}


def with_log(of_snapshots: Sequence[Action], log: Log, snapshots: Sequence[Snapshot]) -> list[Action]:
    """Return the actions of snapshots and of a log, each write once, unordered."""
    merge = _Merge(log, list(actions_of_log(log, snapshots)))
    for action in of_snapshots:
        merge.add(action)
    return merge.actions


class _Merge:
    """Begins with the actions of a log, and adds those of the snapshots one by one."""

    def __init__(self, log: Log, of_log: Sequence[Action]) -> None:
        self.actions = list(of_log)
        self._log = log
        self._of_log = of_log  # as they were before the merge, at the same positions
        self._positions: dict[tuple[str, Key], list[int]] = defaultdict(list)  # by object, in the order of the log
        for position, action in enumerate(of_log):
            self._positions[_object_of(action.table, action.key)].append(position)
        for positions in self._positions.values():
            positions.sort(key=self._index_at)
        self._rows: dict[str, dict[Key, list[LogWrite]]] = {}  # by table and key; see `_rows_of()`

    def add(self, action: Action) -> None:
        """Add an action of the snapshots."""
        if _is_from_registration(action):
            self.actions.append(action)
            return
        action = self._before_unlocking(action)
        position = self._same_write(action)
        if position is None:
            self._add_unmatched(action)
        elif self._index_at(position) == action.index:
            self.actions[position] = _merge_actions(self._of_log[position], action)
        elif action.action == Verb.RESTORED:  # Only the snapshots show what it reverted.
            self.actions[position] = replace(self._of_log[position], detail=action.detail, note=action.note)

    def _index_at(self, position: int) -> int:
        return self._of_log[position].latest_index

    def _in_range(self, action: Action) -> list[int]:
        """Return the positions of the log's actions on the same object, at the indexes that an action can have."""
        positions = self._positions.get(_object_of(action.table, action.key), [])
        first, last = _indexes_of(action)
        start = bisect_right(positions, first - 1, key=self._index_at)
        return positions[start : bisect_right(positions, last, key=self._index_at)]

    def _same_write(self, action: Action) -> int | None:
        """Return the position of the log's action that is the same write; None if there is none."""
        since, until = action.limits
        for position in reversed(self._in_range(action)):
            if since == until or _has_effect_of(self._of_log[position], action):
                return position
        return None

    def _before_unlocking(self, action: Action) -> Action:
        """Return the change of a variable with a range of indexes, if its index is that of the release of a lock.

        A release gives the variable a new index, and keeps the items and the time of the write before it.
        """
        if (action.table, action.action) != ("variables", Verb.CHANGED) or action.index is None:
            return action
        if self._same_write(action) is not None:
            verbs = [self._of_log[position].action for position in self._in_range(action)]
            was_unlocked = verbs == [Verb.UNLOCKED]
        else:  # The lock may have expired.
            was_unlocked = any(row.write.action == Verb.UNLOCKED for row in self._rows_of(action))
        return replace(action, is_upper_bound=True) if was_unlocked else action

    def _add_unmatched(self, action: Action) -> None:
        """Add an action for which the log has no user write."""
        if action.action in (*BY_NOMAD, Verb.FORCED_RUN, Verb.RESTORED):  # no user write in the log
            if action.may_be_purged and self._is_covered(action):
                action = replace(action, detail=ENDED, note=ENDED_NOTE, is_unclear=False, may_be_purged=False)
            self.actions.append(action)
            return
        if _is_a_guess(action) and self._is_covered(action):
            return
        since, until = action.limits
        rows = []
        if action.action in _DELETIONS:
            rows = [row for row in self._rows_of(action) if row.write.action in _DELETIONS]
        elif since == until:
            rows = self._rows_of(action)
        if rows:
            action = with_author(action, rows[0])  # for example, a server removed a node that had gone down
        self.actions.append(action)

    def _is_covered(self, action: Action) -> bool:
        return log_covers(self._log, *_indexes_of(action))

    def _rows_of(self, action: Action) -> list[LogWrite]:
        """Return the writes of any sender to the object of an action, at the indexes that the action can have."""
        first, last = _indexes_of(action)
        if last < self._log.first or first > self._log.last:
            return []
        if action.table not in self._rows:  # This reads the log again, and few actions need it.
            self._rows[action.table] = defaultdict(list)
            for row in self._log.rows(people=False, table=action.table):
                self._rows[action.table][row.write.key].append(row)
        return [row for row in self._rows[action.table][action.key] if first <= row.entry.index <= last]


def _object_of(table: str, key: Key) -> tuple[str, Key]:
    """Return the same table and key for an object, whether a snapshot or a request names it."""
    if table == "jobs" and key:
        return table, (key[0], job_of_run(str(key[1])))
    if table == "root_key_meta":  # Nomad 1.9 moved the keys
        return "root_keys", key
    return table, key


def _indexes_of(action: Action) -> tuple[int, int]:
    """Return the lowest and the highest Raft index that the write of an action can have."""
    since, until = action.limits
    return min(since + 1, until), until


def _is_from_registration(action: Action) -> bool:
    """Whether a client made the write when it registered. `with_registrations()` merges these."""
    return action.table == "nodes" and action.action in (Verb.ADDED, Verb.CHANGED)


def _is_a_guess(action: Action) -> bool:
    """Whether snapshots can't tell if a user did it, or which object it was. A log that covers the action can."""
    return action.is_unclear or (action.action in _DELETIONS and not action.key)


def _has_effect_of(logged: Action, action: Action) -> bool:
    """Whether a request on an object explains what snapshots show, such as a deletion between two of them."""
    if logged.key != action.key:  # one of them is on a run
        return False
    if action.action in (Verb.TAGGED, Verb.UNTAGGED) and logged.message != action.message:
        return False
    return logged.action in _REQUESTS.get(action.action, (action.action,))


def _merge_actions(logged: Action, shown: Action) -> Action:
    """Return one action for a write that the log has, and that snapshots show."""
    has_author = bool(logged.accessor or logged.sender)
    if shown.action in BY_NOMAD and (not has_author or logged.action in BY_NOMAD):
        return shown
    if shown.action == Verb.FORCED_RUN:  # In the log, it looks like a dispatch.
        return replace(shown, accessor=logged.accessor, sender=logged.sender)
    if not has_author:  # The log knows no owner of the secret, but a job records the AccessorID.
        logged = replace(logged, accessor=shown.accessor, sender=shown.sender)
    if logged.action == Verb.WROTE and shown.action in (Verb.CREATED, Verb.CHANGED):
        logged = replace(logged, action=shown.action)
    if logged.action == Verb.LOCKED and shown.action in (Verb.CREATED, Verb.CHANGED):
        note = "The request also acquired the lock of the variable."  # acquiring a lock writes the items
        logged = replace(logged, action=shown.action, detail="with a lock", note=note)
    if logged.action == shown.action == Verb.REGISTERED:
        # A request lacks what the servers fill in, such as the version. And a stop has no job in its request.
        is_previous = shown.before is not None and index_of(shown.before, "Version") + 1 == shown.version
        before = shown.before if is_previous or shown.version == 0 else logged.before
        logged = replace(logged, before=before, after=shown.after, version=shown.version)
    has_exact_detail = shown.detail and not shown.is_unclear and shown.action == logged.action
    return replace(
        logged,
        detail=shown.detail if has_exact_detail else logged.detail,
        note=shown.note if has_exact_detail else logged.note,
        same_version=shown.same_version if has_exact_detail else None,
        time=logged.time or shown.time,
        is_unclear=False,  # A snapshot confirms this write.
        doubt="",
        message=shown.message or logged.message,
        before=logged.before or shown.before,
        after=logged.after or shown.after,
        consequences=shown.consequences,
        counts=shown.counts,
        lost_versions=shown.lost_versions if logged.before is None else 0,
    )
