"""Lists the ACL objects that a person must review after a leak: what is new or differs, and what needs no token."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from datetime import datetime
from functools import cached_property

import pandas as pd

from snapkit._internal.display.text import key_text
from snapkit._internal.raftlog.verbs import Verb
from snapkit.analysis.access.acl import ANONYMOUS
from snapkit.analysis.access.rotation import delete_command
from snapkit.analysis.actions import ActionTimes, Series, find_actions, mask_of, names_of_tokens
from snapkit.analysis.actions.objects import Action
from snapkit.analysis.actions.selection import Selection
from snapkit.analysis.records.changed_fields import content_of
from snapkit.analysis.records.packed import Key, index_of
from snapkit.investigate.triage.acl_records import as_policy, has_expired
from snapkit.investigate.triage.leak_review.acl_grant_text import describe_grant, masked_fields
from snapkit.investigate.triage.leak_review.lock_out_rows import RotationRow
from snapkit.investigate.triage.permission_indicators import acl_of
from snapkit.snapshot import Snapshot

_KINDS = {
    "acl_tokens": "token",
    "acl_auth_methods": "auth method",
    "acl_binding_rules": "binding rule",
    "acl_policies": "policy",
    "acl_roles": "role",
}
_NEW_TOKEN = "Create a new one only if you know its owner, and who asked for it."


class AclReview:
    """The ACL objects of one cluster. Names and times also come from the snapshots of the log."""

    def __init__(self, series: Series, now: datetime | None) -> None:
        self._series = series
        self._states = states = series.states
        self._log = series.log
        self._now = None if now is None else pd.to_datetime(now, utc=True)
        self._baseline = series[0] if len(series) > 1 else None
        self._tokens = names_of_tokens(states, series.log)
        self._times = ActionTimes(states)
        self._mask = mask_of(states, reveal=False)

    def rows(self, *, with_unchanged: bool) -> Iterator[RotationRow]:
        """Yield the objects that differ from the baseline. `with_unchanged` adds all other ways in without a token."""
        for table in _KINDS:
            written = self._writes_by_object(table)
            current = [writes for writes in written.values() if writes and self._is_valid(writes[-1])]
            times = self._times.describe([writes[-1] for writes in current])
            for writes, when in zip(current, times, strict=True):
                key, record = writes[-1].key, writes[-1].after or b""
                differs = content_of(self._in_baseline(table, key)) != content_of(record)
                if differs or table == "acl_tokens" or _is_way_in(table, key, record):
                    yield self._review_row(table, key, record, when, self._written_by(writes))
            if with_unchanged and self._states:
                for key, stored in self._states[-1].records(table).items():
                    if key not in written and _is_way_in(table, key, bytes(stored)):
                        yield self._review_row(table, key, bytes(stored), "", "no change seen, but a way back in")

    def _writes_by_object(self, table: str) -> dict[Key, list[Action]]:
        """Return the writes of each object in the period, the oldest first. An object that was deleted has none."""
        by_key: dict[Key, list[Action]] = defaultdict(list)
        for action in find_actions(self._series, between=True, routine=True, selection=Selection(table)):
            if self._was_reverted(action):
                continue
            if action.after is not None:
                by_key[action.key].append(action)
            elif not action.doubt:
                by_key[action.key] = []
        if self._baseline is not None:
            for action in _restored_object_actions(table, self._states):
                by_key[action.key] = by_key[action.key] or [action]
        return by_key

    def _was_reverted(self, write: Action) -> bool:
        """Whether the log has a restore after a write, and the newest snapshot has an earlier version of its object."""
        if self._log is None or not self._states:
            return False
        newest = self._states[-1]
        if write.latest_index > self._log._last_restore(newest.meta.index or 0):
            return False
        return 0 < index_of(newest.records(write.table).get(write.key)) < write.limits[0]

    def _is_valid(self, write: Action) -> bool:
        return _exists(write, self._states) and not has_expired(write.after, self._now)

    def _in_baseline(self, table: str, key: Key) -> bytes | None:
        record = None if self._baseline is None else self._baseline.records(table).get(key)
        return None if record is None else bytes(record)

    def _written_by(self, writes: Sequence[Action]) -> str:
        verbs = " and ".join(dict.fromkeys(write.action.value for write in writes))
        names = [self._tokens.get(write.accessor) or write.accessor or write.sender for write in writes]
        authors = ", ".join(dict.fromkeys(filter(None, names)))
        return f"{verbs} by {authors}" if authors else verbs

    def _with_role_names(self, grant: str) -> str:
        """Replace the IDs of roles, which are all that a stored token has."""
        for id_, name in self._role_names.items():
            grant = grant.replace(id_, name)
        return grant

    @cached_property
    def _role_names(self) -> dict[str, str]:
        names = {}
        for state in self._states:
            for key, role in state.records("acl_roles").items():
                names[key_text(key)] = str(masked_fields("acl_roles", bytes(role), self._mask).get("Name"))
        return {id_: name for id_, name in names.items() if id_}

    def _review_row(self, table: str, key: Key, record: bytes, when: str, why: str) -> RotationRow:
        kind = _KINDS[table]
        own_name = masked_fields(table, record, self._mask).get("Name")
        name = key_text(key)
        instruction = f"Unless you know who wrote it and why, revert the change, or delete the {kind}."
        how = f"{instruction} To revert it: snapkit recover BASELINE {table}/NAME --overwrite"
        command = ""
        if kind == "token":
            instruction = f"Delete the token. {_NEW_TOKEN}"
            how = f"Delete the token: nomad acl token delete ACCESSOR. {_NEW_TOKEN}"
            command = delete_command(name)
        label = own_name or name[:8]
        if own_name not in (None, name):
            name = f"{own_name} ({name})"
        what = describe_grant(table, key, self._in_baseline(table, key), record, self._mask)
        if kind == "token":
            what = self._with_role_names(what)
        return RotationRow("review", kind, name, what, when, why, how, instruction, command, label)


def _is_way_in(table: str, key: Key, record: bytes) -> bool:
    """Whether an object gives access without a token, or to the secrets of new tokens."""
    if table == "acl_policies":
        return key == (ANONYMOUS,) or as_policy(record).is_attached or acl_of(record).allow_operator("snapshot-save")
    return table in ("acl_auth_methods", "acl_binding_rules")


def _restored_object_actions(table: str, states: Sequence[Snapshot]) -> Iterator[Action]:
    """Yield the objects that a restore brought back. They differ from the oldest snapshot, but have no newer index."""
    oldest, newest = states[0], states[-1]
    period = (oldest.meta.index or 0, newest.meta.index or 0)
    earlier = oldest.records(table)
    for key, record in newest.records(table).items():
        is_same = key in earlier and index_of(earlier[key]) == index_of(record)
        if not is_same and index_of(record) <= period[0]:
            yield Action(Verb.RESTORED, table, key, period, after=bytes(record))


def _exists(write: Action, states: Sequence[Snapshot]) -> bool:
    """Whether an object is in the newest snapshot, or newer."""
    if not states or write.latest_index > (states[-1].meta.index or 0):
        return True
    return write.key in states[-1].records(write.table)
