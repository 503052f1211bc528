"""Converts packed values to JSON text, and reuses the text of the parts that repeat.

Most of a state repeats: each allocation has a copy of its job, and most fields have their default values. Go writes
map entries in random order, so two copies of a job rarely have the same bytes, but nearly all of their parts do.

All keys are sorted, so that equal values have equal texts in SQL. This includes the fields of structs, whose order
differs between builds of Nomad. A list keeps its order, which is a part of its value.

This module only splits and joins. `JsonPlan` decides the names, the values and the masks.
"""

from __future__ import annotations

import json
import weakref
from collections.abc import Iterable
from itertools import repeat
from operator import itemgetter
from typing import TypeAlias

from snapkit._internal.schema.codec import (
    FIELDS,
    ITEMS,
    MAX_DEPTH,
    MSGSPEC_ERRORS,
    JsonPlan,
    Mask,
    is_list,
    is_map,
    unpack,
)

MAX_CACHE_BYTES = 32 << 20  # the cache is emptied when it reaches this size
ENTRY_BYTES = 250  # the approximate overhead of one cache entry

#: A member of a container: its key (None in a list) and its packed value.
_Member: TypeAlias = tuple[str | None, bytes]
#: A member as JSON: the name by which it is sorted, and its text. None for a field that Nomad's API omits.
_Encoded: TypeAlias = tuple[str, str] | None

#: Returns the JSON of a value, with sorted keys. The fleet's store has this text, so it belongs to `formats.STORE`.
sorted_json = json.JSONEncoder(ensure_ascii=False, check_circular=False, sort_keys=True).encode
_text_of = itemgetter(1)


class JsonEncoder:
    """Computes `sorted_json(plan.convert(unpack(packed), mask))`. Use one encoder for all records of a table."""

    def __init__(self, mask: Mask) -> None:
        self.mask = mask
        self._caches: dict[tuple[JsonPlan, int], _Cache] = {}  # by the plan and the depth of the container
        self._size = 0

    def encode(self, plan: JsonPlan, packed: bytes, depth: int = MAX_DEPTH) -> str:
        """Return the JSON of a packed value, which may have `depth` levels."""
        members = _split(plan, packed) if depth > 1 else None
        if members is None:
            return sorted_json(plan.convert(unpack(packed), self.mask, depth))
        cache = self._caches.get((plan, depth))
        if cache is None:
            cache = self._caches[plan, depth] = _Cache(self, plan, depth - 1)
        encoded = filter(None, map(cache.__getitem__, members))
        if plan.type.kind == "list":
            return f"[{', '.join(map(_text_of, encoded))}]"
        return f"{{{', '.join(map(_text_of, sorted(encoded)))}}}"

    def encode_member(self, container: JsonPlan, depth: int, key: str | None, packed: bytes) -> _Encoded:
        """Encode a list item, or `"name": value`."""
        name: str | None = ""
        if key is None:
            encoded = self.encode(container.list_item, packed, depth)
        else:
            name, plan = container.entry(key.encode())
            encoded = "" if name is None else f"{sorted_json(name)}: {self.encode(plan, packed, depth)}"
        self._size += ENTRY_BYTES + len(key or "") + len(packed) + len(encoded)
        if self._size > MAX_CACHE_BYTES:
            self._size = 0
            for cache in self._caches.values():
                cache.clear()
        return None if name is None else (name, encoded)


class _Cache(dict[_Member, _Encoded]):
    """The JSON of the members of one type of container. A hit runs no Python code."""

    def __init__(self, encoder: JsonEncoder, container: JsonPlan, depth: int) -> None:
        self._encoder = weakref.proxy(encoder)  # a cycle would keep the cache until the next garbage collection
        self._container = container
        self._depth = depth

    def __missing__(self, member: _Member) -> _Encoded:
        encoded: _Encoded = self._encoder.encode_member(self._container, self._depth, *member)
        self[member] = encoded
        return encoded


def _split(plan: JsonPlan, packed: bytes) -> Iterable[_Member] | None:
    """Return the members of a struct, map or list. None for a scalar, and for a value that differs from the schema."""
    kind = plan.type.kind
    try:
        if kind in ("struct", "map") and is_map(packed[0]):
            entries = FIELDS.decode(packed)
            return zip(entries, map(bytes, entries.values()), strict=True)
        if kind == "list" and is_list(packed[0]):
            return zip(repeat(None), map(bytes, ITEMS.decode(packed)))
    except MSGSPEC_ERRORS:  # such as a key that is not UTF-8
        return None
    return None
