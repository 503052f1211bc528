"""Loads a nested field when the user asks the DataFrame of a table for it, as in `snap.jobs.Meta`.

pandas passes the loader on to each derived frame, whatever has happened to the rows. So a row gets its field only if
each column that it shares with the table still has its value. These must include the key and ModifyIndex, which
identify a record. A row without them needs all the columns, and in a flat table its number too.
"""

from __future__ import annotations

import re
import weakref
from functools import cache, cached_property
from typing import TYPE_CHECKING, Any

import numpy as np
import pandas as pd

from snapkit._internal.schema.types import BY_TABLE, fields
from snapkit.errors import NotInSnapshotError
from snapkit.snapshot.flat_tables import FLAT_TABLES
from snapkit.snapshot.missing_names import flat_columns
from snapkit.snapshot.nested_columns import type_of_item

if TYPE_CHECKING:
    from snapkit.snapshot.snapshot import Snapshot


@cache
def _loadable_fields(table: str) -> frozenset[str]:
    """Return the fields that a table lacks by default. One that only old releases have would be empty."""
    if table in BY_TABLE:
        known = fields(BY_TABLE[table].struct)
        return frozenset(name for name, field in known.items() if field.type.nested and not field.last)
    if table not in FLAT_TABLES or not FLAT_TABLES[table].has_item_fields:
        return frozenset()
    known = fields(type_of_item(*FLAT_TABLES[table]._items).struct)
    return frozenset(name for name, field in known.items() if not field.last) - set(flat_columns(table))


class FieldLoader:
    """Loads the fields for one result of `table()`, and for the frames that are derived from it. Each is read once."""

    def __init__(self, snapshot: Snapshot, table: str, reveal: bool, metadata: bool) -> None:
        self._snapshot = weakref.ref(snapshot)  # A list of frames must not keep each state in memory.
        self._table = table
        self._switches = {"reveal": reveal, "metadata": metadata}
        self._fields: dict[str, Any] = {}

    def has_field(self, name: object) -> bool:
        """Whether a name is that of a field that is loaded on request, or a path in one."""
        return type(name) is str and re.split(r"[.\[]", name)[0] in _loadable_fields(self._table)

    def field(self, rows: pd.DataFrame, name: str) -> Any:
        """Return the array of a field for some rows. None unless they are provably rows of the table."""
        snapshot = self._snapshot()
        if snapshot is None or snapshot._is_closed:
            return None
        whole = snapshot._whole_table(self._table, **self._switches)
        if name in whole or (positions := self._positions(rows, whole)) is None:
            return None
        if name not in self._fields:
            try:
                self._fields[name] = snapshot.table(self._table, [name], **self._switches)[name].array
            except NotInSnapshotError:  # a wrong path
                return None
        return self._fields[name].take(positions)

    def _positions(self, rows: pd.DataFrame, whole: pd.DataFrame) -> Any:
        """Return where the table has each of the rows. None if one of them is missing, changed or ambiguous."""
        if not rows.columns.is_unique or rows.columns.nlevels > 1:
            return None
        values = {name: column.array for name, column in pd.DataFrame(rows).items()}
        key = [name for name in whole.index.names if name is not None]
        levels: list[Any] = [name for name in rows.index.names if name in whole or name in key]
        if len(set(levels)) < len(levels):
            return None
        values |= {name: rows.index.get_level_values(name).array for name in levels if name not in values}
        is_identified = key and "ModifyIndex" in whole and values.keys() >= {*key, "ModifyIndex"}
        if not is_identified and not values.keys() >= set(whole.columns):
            return None

        if rows.index.names == whole.index.names:
            known, wanted = whole.index, rows.index
        elif key and values.keys() >= set(key):  # after `reset_index()`
            known, wanted = whole.index, _index_of([values[name] for name in key])
        elif key and levels and set(levels) <= set(whole.columns):  # `set_index("Name")` has dropped the key
            known, wanted = (_index_of([each[name] for name in levels]) for each in (whole, values))
        else:
            return None
        if not known.is_unique or (positions := known.get_indexer(wanted)).min(initial=0) < 0:
            return None
        if not key and self._has_twin[positions].any():  # `reset_index(drop=True)` can give a row its twin's number
            return None
        shared = {name: column.array for name, column in pd.DataFrame(whole).items() if name in values}
        return positions if all(cells.take(positions).equals(values[name]) for name, cells in shared.items()) else None

    @cached_property
    def _has_twin(self) -> Any:
        """For each row of a table without a key, whether another row has the same values."""
        whole = self._snapshot()._whole_table(self._table, **self._switches)  # type: ignore[union-attr]
        return np.asarray(pd.DataFrame(whole).duplicated(keep=False))


def _index_of(arrays: list[Any]) -> pd.Index[Any]:
    return pd.MultiIndex.from_arrays(arrays) if len(arrays) > 1 else pd.Index(arrays[0])
