"""Scans all strings and map keys of a record. It follows a plan that is compiled once for each type of the schema."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import cache, cached_property, lru_cache
from typing import Any, Generic, TypeAlias, TypeVar

import msgpack
import msgspec

from snapkit._internal.schema.codec import (
    FIELDS,
    MAX_DEPTH,
    MSGSPEC_ERRORS,
    NIL,
    Buffer,
    hides_items,
    text,
    unpack,
    unpack_column,
)
from snapkit._internal.schema.masking import entry_type
from snapkit._internal.schema.types import ANY, Type, fields
from snapkit.errors import RecordError

MAX_CACHED_STRINGS = 50_000
MAX_CACHED_JOBS = 100_000

Match = TypeVar("Match")
#: The location of a value: a string for each field name or map key, and an integer for each list index.
Steps: TypeAlias = tuple[str | int, ...]


class Plan:
    """The schema's description of a value, with the plans of the values that it can contain.

    A malformed record can have a map or a list anywhere, so every plan covers both.
    """

    def __init__(self, type_: Type, secret: bool, field: str) -> None:
        self.type = type_
        self.field = field  #: The field that contains the value, such as `Task.Env`. Empty for map keys
        #: Whether a string here is masked by default. One that replaces a container may be a secret from inside it
        self.secret = secret or type_.kind in ("struct", "list", "map")
        self._in_secret_field = secret

    @cached_property
    def members(self) -> dict[bytes, Plan]:
        """The plans of a struct's fields, by name."""
        struct = self.type.struct
        return {
            name.encode(): _plan(field.type, self._in_secret_field or field.secret, f"{struct}.{name}")
            for name, field in fields(struct).items()
        }

    @cached_property
    def entry(self) -> Plan:
        """The plan of map values and unknown fields. A key affects only how output shows its value, not the scan."""
        return _plan(entry_type(self.type, ""), self._in_secret_field or hides_items(self.type, "map"), self.field)

    @cached_property
    def item(self) -> Plan:
        """The plan of list items."""
        return _plan(self.type.element or ANY, self._in_secret_field or hides_items(self.type, "list"), self.field)


_plan = cache(Plan)
_KEY = _plan(ANY, False, "")


class Scanner(Generic[Match]):
    """Applies a detector to all non-empty strings, including map keys and the names of unknown fields.

    The results for equal strings and for the job that allocations share are cached, so the detector must be pure.
    """

    def __init__(self, detect: Callable[[Plan, bytes], Sequence[Match]]) -> None:
        self._detect = lru_cache(MAX_CACHED_STRINGS)(detect)
        self._jobs: dict[bytes, list[tuple[Steps, Match]]] = {}  # by the hash of the packed job

    def scan_record(self, packed: Buffer, type_: Type) -> list[tuple[Steps, Match]]:
        """Return the matches in a packed record with their locations, in the order of the record.

        Raises:
            RecordError: The record can't be decoded, or is nested too deeply.
        """
        if type_.struct == "Allocation":
            with suppress(RecordError, *MSGSPEC_ERRORS):  # a malformed allocation is unpacked as a whole
                return self.scan_value(_unpack_except_job(packed), type_)
        return self.scan_value(unpack(packed), type_)

    def scan_value(self, value: Any, type_: Type) -> list[tuple[Steps, Match]]:
        """Return the matches in an unpacked value, or in one from JSON, with their locations."""
        return self._scan(value, _plan(type_, False, ""), MAX_DEPTH)

    def _scan(self, value: Any, plan: Plan, depth: int) -> list[tuple[Steps, Match]]:
        """Return the matches in a value that may have `depth` levels. Their locations are relative to the value."""
        kind = type(value)
        matches: list[tuple[Steps, Match]] = []
        if depth == 1 and kind in (dict, list) and value:
            raise RecordError(f"The value is nested more than {MAX_DEPTH} levels deep")
        if kind is dict:  # this loop runs for each value of a state, so it avoids calls
            members, detect = plan.members, self._detect
            for key, item in value.items():
                if key not in members:
                    item_plan = plan.entry
                    if in_key := self._scan(key, _KEY, depth - 1):
                        matches += _prefix_paths(_key_name(key), in_key)
                elif item and type(item) is not int:
                    item_plan = members[key]
                else:
                    continue
                if type(item) is bytes and not (item and detect(item_plan, item)):
                    continue
                if in_item := self._scan(item, item_plan, depth - 1):
                    matches += _prefix_paths(_key_name(key), in_item)
        elif kind is list:
            for index, item in enumerate(value):
                if in_item := self._scan(item, plan.item, depth - 1):
                    matches += _prefix_paths(index, in_item)
        elif kind in (bytes, str) and value:  # str: in meta.json
            for match in self._detect(plan, value if kind is bytes else value.encode()):
                matches.append(((), match))
        elif kind is msgspec.Raw:
            return self._scan_job(value, plan, depth)
        return matches

    def _scan_job(self, packed: msgspec.Raw, plan: Plan, depth: int) -> list[tuple[Steps, Match]]:
        """Return the matches in the job of an allocation."""
        digest = hashlib.blake2b(packed, digest_size=32).digest()
        if digest not in self._jobs:
            if len(self._jobs) == MAX_CACHED_JOBS:
                self._jobs.clear()
            [job] = unpack_column([packed])
            self._jobs[digest] = self._scan(job, plan, depth)
        return self._jobs[digest]


def format_path(steps: Steps) -> str:
    """Return a location as a path, such as `TaskGroups[0].Tasks[1].Env.POOL`."""
    path = ""
    for step in steps:
        if isinstance(step, int):
            path += f"[{step}]"
        else:
            path += f".{step}" if path else step
    return path


def _prefix_paths(step: str | int, matches: list[tuple[Steps, Match]]) -> Iterator[tuple[Steps, Match]]:
    return (((step, *steps), match) for steps, match in matches)


def _key_name(key: Any) -> str:
    return text(key) if isinstance(key, bytes) else str(key)


@lru_cache(maxsize=100)
def _map_header(length: int) -> bytes:
    return bytes(msgpack.Packer().pack_map_header(length))


def _unpack_except_job(packed: Buffer) -> dict[bytes, Any]:
    """Unpack an allocation, but leave its job packed."""
    parts = FIELDS.decode(packed)
    header = _map_header(len(parts))
    if memoryview(packed)[: len(header)] != header:
        raise RecordError("The record has duplicate fields")
    values = unpack_column([NIL if name == "Job" else part for name, part in parts.items()])
    allocation = dict(zip(map(str.encode, parts), values, strict=True))
    if "Job" in parts:
        allocation[b"Job"] = parts["Job"]
    return allocation
