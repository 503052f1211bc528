"""Indexes the tables of a served state, so that a request decodes only the objects that it returns.

A row holds the few fields by which the API selects and sorts objects. The first request for a table reads its rows in
one pass. A state never changes, so all threads share the rows, and must not modify them.
"""

from __future__ import annotations

import threading
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from functools import cache
from operator import itemgetter
from typing import Any, TypedDict, TypeVar

import msgspec

from snapkit._internal.schema.codec import MSGSPEC_ERRORS
from snapkit._internal.schema.types import ANY, BY_TABLE, Type
from snapkit._internal.schema.types import fields as struct_fields
from snapkit.snapshot import Snapshot

#: An object in Nomad's JSON.
Object = dict[str, Any]
#: The indexed fields of an object, and its position in the table under the key `POSITION`.
Row = Mapping[str, Any]
T = TypeVar("T")

POSITION = "position"
#: The fields that the rows of a table have in addition to its key.
_INDEXED_FIELDS: Mapping[str, Sequence[str]] = {
    "acl_roles": ("Name",),
    "acl_tokens": ("CreateIndex",),
    "allocs": ("Namespace", "Name", "JobID", "NodeID", "EvalID", "DeploymentID", "CreateIndex", "Job.CreateIndex"),
    "csi_volumes": ("PluginID",),
    "deployments": ("Namespace", "JobID", "JobCreateIndex", "CreateIndex"),
    "evals": ("Namespace", "JobID", "Status", "CreateIndex"),
    "host_volumes": ("Name", "NodeID", "NodePool"),
    "indexes": ("Value",),
    "jobs": ("ParentID", "NodePool", "ModifyIndex"),
    "nodes": ("Name", "NodePool"),
    "scaling_policies": ("Type", "Target"),
    "services": ("Namespace", "ServiceName", "JobID", "AllocID", "Tags"),
}


class Cache:
    """Thread-safe storage for the values computed from one state. A computation blocks only requests for its key."""

    def __init__(self) -> None:
        self._values: dict[Hashable, Any] = {}
        self._locks: dict[Hashable, threading.Lock] = {}

    def get(self, key: Hashable, compute: Callable[[], T]) -> T:
        """Return the cached value, and compute it on first use."""
        if key not in self._values:
            with self._locks.setdefault(key, threading.Lock()):
                if key not in self._values:
                    self._values[key] = compute()
        value: T = self._values[key]
        return value


class Table:
    """One table of a state. `rows` and `where()` are in the order of state.bin."""

    def __init__(self, snapshot: Snapshot, name: str) -> None:
        self.kind = BY_TABLE[name]
        self._snapshot = snapshot
        self._cache = Cache()
        self._records = [record for _, record in snapshot.raw(name)]
        indexed = (*self.kind.key, *_INDEXED_FIELDS.get(name, ()))
        self.rows: list[Row] = []
        for position in range(len(self._records)):
            row = self._decode_paths(position, indexed)
            row[POSITION] = position
            self.rows.append(row)

    # -- selecting rows

    def find(self, *key: str | int) -> Row | None:
        """Return the row with a key, or None. If the key occurs twice, the last record wins, as in a restore."""
        rows = self._rows_grouped_by(self.kind.key).get(tuple(map(str, key)))
        return rows[-1] if rows else None

    def where(self, **values: str) -> Sequence[Row]:
        """Return the rows whose indexed fields have these values, as in `where(NodeID="…")`."""
        if not values:
            return self.rows
        return self._rows_grouped_by(tuple(values)).get(tuple(values.values()), ())

    def _rows_grouped_by(self, names: tuple[str, ...]) -> Mapping[tuple[str, ...], Sequence[Row]]:
        """Return the rows, grouped by the values of some fields."""

        def group() -> dict[tuple[str, ...], list[Row]]:
            # Nomad omits some empty fields, and puts an object without a namespace into the default one.
            defaults = [(name, "default" if name == "Namespace" else "") for name in names]
            groups = defaultdict(list)
            for row in self.rows:
                values = [str(row.get(name, "")) or default for name, default in defaults]
                groups[tuple(values)].append(row)
            return dict(groups)

        return self._cache.get(names, group)

    def sorted_by(
        self, order: tuple[str, ...], values: Mapping[str, str], *, prefix: str = "", reverse: bool = False
    ) -> Sequence[Row]:
        """Return the rows of `where(**values)`, sorted. The last field of `order` must begin with `prefix`."""
        rows = self.where(**values)
        if not rows:  # not cached, because clients can send any number of values that match nothing
            return ()
        if not prefix:
            key = (order, reverse, *values.items())
            return self._cache.get(key, lambda: sorted(rows, key=itemgetter(*order), reverse=reverse))
        name = order[-1]
        rows = self.sorted_by((name,), values)
        start = bisect_left(rows, prefix, key=lambda row: str(row[name]))
        end = bisect_left(rows, True, start, key=lambda row: not str(row[name]).startswith(prefix))
        return sorted(rows[start:end], key=itemgetter(*order), reverse=reverse)

    # -- decoding objects

    def decode(self, rows: Iterable[Row], fields: Iterable[str] = ()) -> Iterator[Object]:
        """Decode the objects of some rows lazily. `fields` limits them to paths such as `ID` and `Job.Version`."""
        subset: dict[str, list[str] | None] = {}
        for name in fields:
            outer, _, inner = name.partition(".")
            subset[outer] = [*(subset.get(outer) or ()), inner] if inner else None
        positions = (row[POSITION] for row in rows)
        return self._snapshot.objects(self.kind.table, subset or None, positions=positions, reveal=True)

    def project(self, row: Row, paths: tuple[str, ...]) -> Object:
        """Return an object with at least these fields, for computing on them. msgspec skips all the others.

        A path ends at strings, integers or booleans, and may pass through lists and maps, as `TaskGroups.Count` does.
        """
        return self._decode_paths(row[POSITION], paths)

    def _decode_paths(self, position: int, paths: tuple[str, ...]) -> Object:
        try:
            return _make_path_decoder(self.kind.struct, paths)(self._records[position])
        except MSGSPEC_ERRORS:  # invalid UTF-8, or a value of another type than in the schema
            return next(self.decode([{POSITION: position}], [path.partition(".")[0] for path in paths]))


@cache
def _make_path_decoder(struct: str, paths: tuple[str, ...]) -> Callable[[memoryview], Object]:
    """Return a function that decodes some paths of a record."""
    return msgspec.msgpack.Decoder(_struct_type(struct, paths)).decode


def _struct_type(struct: str, paths: Iterable[str]) -> Any:
    inner_paths = defaultdict(list)
    for path in paths:
        name, _, inner = path.partition(".")
        inner_paths[name].append(inner)
    schema = struct_fields(struct)
    annotations = {name: _python_type(schema[name].type, inner) | None for name, inner in inner_paths.items()}
    return TypedDict(struct, annotations, total=False)  # type: ignore[operator]


def _python_type(type_: Type, paths: Sequence[str]) -> Any:
    """Return the type that msgspec decodes for a type of the schema."""
    if type_.kind == "struct":
        return _struct_type(type_.struct, paths)
    if type_.kind in ("list", "map"):
        element = _python_type(type_.element or ANY, paths) | None
        return list[element] if type_.kind == "list" else dict[str, element]  # type: ignore[valid-type]
    return {"string": str, "bool": bool}.get(type_.kind, int)
