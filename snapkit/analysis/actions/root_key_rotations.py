"""Finds the rotations of root keys in a period, and the variables that servers re-encrypted after them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import cached_property
from typing import Any, NamedTuple

from snapkit._internal.schema.codec import pick, text_field
from snapkit._internal.time_units import MINUTE, SECOND
from snapkit.analysis.actions.periods import Period
from snapkit.analysis.actions.releases import EARLIEST_AUTOMATIC_ROTATION, is_automatic_rotation
from snapkit.analysis.records.packed import number, time_of

TABLES = ("root_key_meta", "root_keys")  # before 1.9, and since
_FIELDS = dict.fromkeys(("KeyID", "State", "CreateIndex", "ModifyIndex", "CreateTime", "PublishTime"))
#: A server that is interrupted while it re-encrypts variables resumes within this time, by default.
REKEY_INTERVAL = 10 * MINUTE
VARIABLES_PER_SECOND = 100  # core_sched.go, rotateVariables


class Rotation(NamedTuple):
    """A new root key that a user may have requested."""

    table: str
    key_id: str
    at: int  # the Raft index
    time: int | None
    may_be_automatic: bool


class RootKeys:
    """The root keys at the beginning and the end of a period."""

    def __init__(self, period: Period) -> None:
        self._period = period

    @cached_property
    def _keys(self) -> dict[str, tuple[str, Mapping[bytes, Any]]]:
        """The table and the latest fields of each key by its ID, the oldest first."""
        keys: dict[str, tuple[str, Mapping[bytes, Any]]] = {}
        for state in (self._period.state_before, self._period.state):
            for table in TABLES:
                keys |= {key[0]: (table, pick(record, _FIELDS)) for key, record in state(table).items()}
        return dict(sorted(keys.items(), key=lambda item: number(item[1][1], "CreateTime")))

    def rotations(self) -> Iterator[Rotation]:
        """Yield the new keys, except for a cluster's first one and those that were certainly created automatically."""
        known_before = {key[0] for table in TABLES for key in self._period.state_before(table)}
        older: list[Mapping[bytes, Any]] = []
        for key_id, (table, key) in self._keys.items():
            index = number(key, "CreateIndex")
            is_new = key_id not in known_before and index > self._period.since
            if is_new and older and not is_automatic_rotation(key, older):
                age = number(key, "CreateTime") - number(older[-1], "CreateTime")
                yield Rotation(table, key_id, index, time_of(key, "CreateTime"), age >= EARLIEST_AUTOMATIC_ROTATION)
            older.append(key)

    def may_have_reencrypted(self, variable: bytes) -> bool:
        """Whether the last write to a variable can be a re-encryption after `keyring rotate -full`.

        A plain rotation deactivates the previous key in the same write. A full one first re-encrypts all variables.
        """
        fields = pick(variable, dict.fromkeys(("KeyID", "CreateIndex", "ModifyIndex", "ModifyTime")))
        key_id = text_field(fields.get(b"KeyID"))
        if key_id not in self._keys:
            return False
        key = self._keys[key_id][1]
        rotated = number(key, "CreateIndex")
        if number(fields, "CreateIndex") > rotated:
            return False  # It never had another key.
        delay = number(fields, "ModifyTime") - number(key, "CreateTime")
        duration = len(self._period.state("variables")) * SECOND // VARIABLES_PER_SECOND
        if delay > REKEY_INTERVAL + duration:
            return False
        older = [each for _, each in self._keys.values() if number(each, "CreateIndex") < rotated]
        if not older or any(text_field(each.get(b"State")) in ("active", "rekeying") for each in older):
            return True  # The server has not finished, or has deleted the older key since.
        return max(number(each, "ModifyIndex") for each in older) > number(fields, "ModifyIndex")
