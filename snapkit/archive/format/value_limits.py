"""Limits the values in records. A value can take one byte in the file, and hundreds after decoding.

The limit on all dense records together is checked for one record in each MiB, and for random records where many bytes
can begin a list or a map. After one dense record, all records in such parts are counted. Other items are only
estimated. Nomad writes no dense records, so the verdict on its files never varies.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from typing import Any

import msgpack

from snapkit.archive.model import DEFAULT_LIMITS, Limits

SAMPLE_BYTES = 1 << 20  # at least one record is counted in each window of the state with this size
ITEMS_PER_VALUE = 2  # the limit on items, as a multiple of `Limits.values`
#: Nomad writes the name of each field, so its records need far more bytes than these for an item, and a list or map.
MIN_ITEM_BYTES = 4
MIN_CONTAINER_BYTES = 16


@dataclass(slots=True)
class ValueCount:
    """The values in one or more records."""

    containers: int = 0  # lists and maps
    items: int = 0  # their elements and entries

    def excess(self, limits: Limits) -> str:
        """Return the limit that is exceeded, such as `more than 2,000,000 items`, or ""."""
        if self.containers > limits.values:
            return f"more than {limits.values:,} lists and maps"
        if self.items > _max_items(limits):
            return f"more than {_max_items(limits):,} items"
        return ""

    def is_dense(self, size: int) -> bool:
        """Whether a record of this size has more values than Nomad could write into it."""
        has_many_items = self.items * MIN_ITEM_BYTES > size
        has_many_containers = self.containers * MIN_CONTAINER_BYTES > size
        return has_many_items or has_many_containers


def _max_items(limits: Limits) -> int:
    # A caller who lowers `values` limits only the lists and maps.
    return ITEMS_PER_VALUE * max(limits.values, DEFAULT_LIMITS.values)


def count_values(record: memoryview, limits: Limits) -> ValueCount:
    """Count the values of a packed record, up to the first limit. No complete list or map stays in memory."""
    count = ValueCount()
    max_items = _max_items(limits)
    max_length = min(max_items, len(record))

    def add(container: list[Any]) -> None:
        count.containers += 1
        count.items += len(container)
        if count.containers > limits.values or count.items > max_items:
            raise OverflowError

    # A malformed record is reported when it is decoded.
    with suppress(OverflowError, TypeError, msgpack.UnpackException):
        try:
            msgpack.unpackb(
                record,
                raw=True,
                strict_map_key=False,
                list_hook=add,
                object_pairs_hook=add,
                max_array_len=max_length,
                max_map_len=max_length,
            )
        except ValueError as error:
            if "exceeds max_" in str(error):  # msgpack has no class for this error
                count.items += max_length + 1
    return count
