"""Reads one record for the browser of a snapshot.

It becomes a tree with readable times and durations, and with links to the records that it names. Around the tree are
the health of the record, its summary, and the tables with records that belong to it.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cache, partial
from itertools import islice
from typing import Any, NamedTuple

import numpy as np
import pandas as pd

from snapkit._internal.display.dataframe import STR
from snapkit._internal.display.dates import format_iso, format_iso_exact
from snapkit._internal.display.frame_export import with_text_masks
from snapkit._internal.display.html import plain_line
from snapkit._internal.display.text import size_text
from snapkit._internal.display.theme import tone_of
from snapkit._internal.files import path_is_file
from snapkit._internal.schema.codec import go_duration
from snapkit._internal.schema.types import ANY, BY_TABLE, TYPES, Type, fields, table_type
from snapkit._internal.shortening import shorten, shorten_with_length
from snapkit.analysis.health.cluster_health import ClusterHealth
from snapkit.analysis.health.health_tables import TONES, Tone, failure_reason
from snapkit.errors import SnapshotError
from snapkit.jupyter.base_browser import is_recoverable
from snapkit.jupyter.record_summary import Section, Summaries
from snapkit.snapshot import Snapshot
from snapkit.snapshot.conditions import comparison_of
from snapkit.snapshot.masked_jobs import REFUSED_FIELD

MAX_LENGTH = 4_000  # characters of one value
MAX_CHILDREN = 500  # shown entries of one list or map
MAX_ENTRIES = 20_000  # shown entries of one record
MAX_DEPTH = 100  # shown levels
EMPTY: tuple[Any, ...] = (None, "", [], {})
MAX_SCANNED = 5_000  # records of a table that is read only to count or name related records

#: `Field` or `Struct.Field` -> the table of the record that it names.
_TARGETS: Mapping[str, str] = {name: kind.table for kind in TYPES for name in kind.named_by}
#: A table -> the one that older snapshots have instead. Before Nomad 1.9, they have only the metadata of root keys.
_OLDER_TABLES: Mapping[str, str] = {"root_keys": "root_key_meta"}
#: Tables whose keys begin with the key of a job.
_JOB_TABLES = {kind.table for kind in TYPES if kind.belongs_to.get("jobs") in kind.key}


class Record(NamedTuple):
    """A record that is open or can be opened."""

    table: str
    key: tuple[str, ...]  # empty if the table has no keys
    position: int = 0  # its row in the table. It matters if the table has no keys, or a key twice
    name: str = ""  # if the key is only an ID

    def __str__(self) -> str:
        key = "/".join(self.key)
        if self.name:
            return f"{self.name} ({key[:8]})"
        return key or f"row {self.position + 1:,}"


class Related(NamedTuple):
    """The records of a table that belong to a record: `values` has the fields that name it. A field may be a list."""

    table: str
    values: Mapping[str, str]


#: An entry of the tree, as the browser gets it. It has a `name`, and perhaps `text` (one line), `hint` (a tooltip),
#: `moment` (Unix milliseconds), `block` (several lines), `link` (the table and the key of a record) and `nodes` (those
#: inside).
Node = dict[str, Any]


class RecordReader:
    """Reads single records of a snapshot, with their links to other tables."""

    def __init__(self, snapshot: Snapshot, workload: ClusterHealth, reveal: bool) -> None:
        self._snapshot = snapshot
        self._workload = workload
        self._reveal = reveal
        self._summaries = Summaries(snapshot, reveal)
        #: The number of records in each table.
        self.counts = {str(name): int(count) for name, count in snapshot.tables["Count"].items()}
        self._is_file = path_is_file(snapshot.meta.source)
        self._related_rows: dict[tuple[str, ...], pd.DataFrame] = {}  # by table and columns
        self._names: dict[str, dict[tuple[str, ...], str]] = {}  # by table and key

    def read(self, record: Record, path: str, trail: Iterable[Record]) -> dict[str, Any]:
        """Return a record in the format of tree.js.

        Args:
            path: The field to show first.
            trail: The records whose links led to this one.
        """
        value = self._snapshot._as_in_api(record.table, record.position, reveal=self._reveal)
        for job in (value, value.get("Job")):
            if isinstance(job, dict) and isinstance(job.get(REFUSED_FIELD), str):  # Nobody can submit a tree.
                del job[REFUSED_FIELD]
        related_tables = []
        for relation in related(record.table, record.key, self.counts):
            count = self._count(relation)
            title = relation.table if count is None else f"{relation.table} ({count:,})"
            if count != 0:
                related_tables.append((title, *relation))
        tree = TreeBuilder(partial(self._find_link, record), self._reveal)
        state, tone, reason = self._health_and_reason(record, value)
        return {
            "title": plain_line(shorten(str(self._with_name(record)))),
            "table": plain_line(record.table),
            "trail": [
                [plain_line(shorten(f"{each.table} {self._with_name(each)}")), [each.table, *each.key]]
                for each in trail
            ],
            "state": plain_line(state),
            "tone": tone,
            "note": plain_line(shorten(reason)),
            "related": related_tables,
            "summary": self._summary_sections(record),
            "nodes": tree.build(value, record_kind(record.table)),
            "path": path,
            "recoverable": bool(record.key) and self._is_file and is_recoverable(record.table, record.key),
        }

    def _summary_sections(self, record: Record) -> list[Section]:
        with suppress(SnapshotError):  # a damaged record of the table must not hide this one
            return self._summaries.read(record.table, record.key)
        return []

    def _health_and_reason(self, record: Record, value: Any) -> tuple[str, Tone, str]:
        """Return the health of a job, a node or a failed allocation, its tone, and the reason."""
        with suppress(SnapshotError):
            if record.table == "jobs" and (job := self._workload.jobs.get((record.key[0], record.key[1]))):
                _, word = tone_of(job.state, job.is_down)
                return word, TONES[word], job.why
            if record.table == "nodes" and (node := self._workload.nodes.get(record.key[0])):
                return node.state, TONES.get(node.state, "quiet"), node.why
            if record.table == "allocs" and value.get("ClientStatus") == "failed":
                return "failed", "bad", failure_reason(value)
        return "", "quiet", ""

    def _count(self, relation: Related) -> int | None:
        """Return the number of related records. None if the table is too large to count them quickly."""
        if self.counts[relation.table] > MAX_SCANNED:
            return None
        names = (relation.table, *relation.values)
        if names not in self._related_rows:
            self._related_rows[names] = self._snapshot.table(relation.table, names[1:])
        conditions = [comparison_of(name, "=", value, names[1:]) for name, value in relation.values.items()]
        matches = [condition.mask(self._related_rows[names]) for condition in conditions]
        return int(np.logical_and.reduce(matches).sum())

    def _find_link(self, record: Record, field: str, value: Any, namespace: str) -> Record | None:
        """Return a link to the record that a value names. None if it names no record, or the open one."""
        target = link(field, value, namespace, self.counts)
        if target is None or (target.table, target.key) == (record.table, record.key):
            return None
        return self._with_name(target)

    def _with_name(self, record: Record) -> Record:
        """Add the name of a record whose key is only an ID. The fields in `description` of its type are its name."""
        kind = table_type(record.table)
        if kind is None or not kind.description or self.counts.get(record.table, 0) > MAX_SCANNED:
            return record
        if record.table not in self._names:
            with suppress(SnapshotError):
                frame = self._snapshot.table(record.table, kind.description)[list(kind.description)]
                texts = with_text_masks(frame).astype(STR).fillna("").agg(" ".join, axis=1)
                self._names[record.table] = dict(zip(map(key_parts, frame.index), texts, strict=True))
        return record._replace(name=shorten(self._names.get(record.table, {}).get(record.key, "").strip(), 60))


def key_parts(key: Any) -> tuple[Any, ...]:
    """Return the parts of a key in the index of a table. pandas stores a one-part key as a scalar."""
    return key if isinstance(key, tuple) else (key,)


def record_kind(table: str) -> Type:
    """Return the type of the records of a table."""
    kind = table_type(table)
    if kind is None or not kind.struct:
        return ANY
    return Type("struct", struct=kind.struct)


# -- links between records


def link(field: str, value: Any, namespace: str, tables: Collection[str]) -> Record | None:
    """Return a link to the record that a value names. None if it names none, or the snapshot lacks the table.

    Args:
        field: The field that has the value, after its struct, such as `Allocation.NodeID`.
        namespace: The namespace of the record that has the value.
    """
    table = _TARGETS.get(field) or _TARGETS.get(field.rpartition(".")[2])
    if table is not None and table not in tables:
        table = _OLDER_TABLES.get(table)
    if table is None or table not in tables or not isinstance(value, str) or not value:
        return None
    key = (namespace, value)[-len(BY_TABLE[table].key) :]  # some keys have no namespace
    return Record(table, key)


def related(table: str, key: tuple[str, ...], tables: Collection[str]) -> Iterator[Related]:
    """Yield the groups of records that belong to a record, one for each table of the snapshot that has such records."""
    if table not in BY_TABLE or not key:
        return
    # What belongs to a job also belongs to its versions, its summary and so on.
    owner = "jobs" if table in _JOB_TABLES else table
    owner_key = key[: len(BY_TABLE[owner].key)]
    others = [kind.table for kind in TYPES if kind.table in tables and kind.table != table]
    if table == owner:
        others.append(table)  # such as the jobs that a periodic job started
    for other in others:
        field = BY_TABLE[other].belongs_to.get(owner)
        if field is not None:
            names = ("Namespace", field)[-len(owner_key) :]  # some keys have no namespace
            yield Related(other, dict(zip(names, owner_key, strict=True)))


# -- the tree


class Spec(NamedTuple):
    """The type of a value in the schema, and the field that has it."""

    type: Type
    field: str = ""  # the field that has it, after its struct, such as `Allocation.NodeID`
    time_unit: str = ""  # "ns" or "s" if it is an integer that is a time


#: Takes a field as in `Spec`, a value and its namespace. Returns the record that the value names, or None.
FindLink = Callable[[str, Any, str], Record | None]


class TreeBuilder:
    """Turns a value of Nomad's JSON into nodes for the browser. The schema identifies times, sizes and links."""

    def __init__(self, find_link: FindLink, reveal: bool) -> None:
        self._find_link = find_link
        self._reveal = reveal
        self._entries_left = MAX_ENTRIES

    def build(self, value: Any, kind: Type) -> list[Node]:
        """Return the nodes of a record."""
        if isinstance(value, dict | list):
            return self._build_children(value, Spec(kind), "", MAX_DEPTH)
        return [self._node("", value, Spec(kind), "", MAX_DEPTH)]

    def _build_children(self, value: dict[str, Any] | list[Any], spec: Spec, namespace: str, depth: int) -> list[Node]:
        """Return a node for each entry of a list or map. The empty entries of a map are in one node at the end."""
        if depth == 0:
            return [_note(f"nested more than {MAX_DEPTH} levels deep. snapshot.get() returns the full object.")]
        element = spec.type.element or ANY
        entries: Iterable[tuple[Any, Any]] = value.items() if isinstance(value, dict) else enumerate(value)
        shown = list(islice(entries, min(MAX_CHILDREN, self._entries_left)))
        self._entries_left -= len(shown)
        full: list[Node] = []
        empty: list[Node] = []
        if isinstance(value, list):
            full = [self._node(str(i), each, spec._replace(type=element), namespace, depth) for i, each in shown]
        else:
            namespace = str(value.get("Namespace") or namespace)
            known = _specs_by_json(spec.type.struct)
            for name, each in shown:
                node = self._node(name, each, known.get(name) or Spec(element, name), namespace, depth)
                (empty if each in EMPTY else full).append(node)
        if len(shown) < len(value):
            full.append(_note(f"{len(shown):,} of {len(value):,} are shown. snapshot.get() returns the full object."))
        if empty:
            full.append({"name": f"Empty ({len(empty)})", "text": "", "aside": True, "nodes": empty})
        return full

    def _node(self, name: str, value: Any, spec: Spec, namespace: str, depth: int) -> Node:
        """Return the node of an entry, with those inside it."""
        node: Node = {"name": plain_line(shorten(name))}
        if isinstance(value, dict | list):
            return node | {
                "text": _summarize_container(value),
                "nodes": self._build_children(value, spec, namespace, depth - 1),
            }
        node |= _scalar_node(value, spec, self._reveal)
        target = self._find_link(spec.field, value, namespace)
        if target is not None:
            node["link"] = [target.table, *target.key]
            if target.name:
                node["text"] = plain_line(shorten(str(target)))
            node["hint"] = plain_line(f"open {shorten('/'.join(target.key))} of {target.table}")
        return node


def _note(text: str) -> Node:
    return {"name": "…", "text": text}


@cache
def _specs_by_json(struct: str) -> Mapping[str, Spec]:
    """Return the `Spec` of each field of a struct, by its name in Nomad's JSON."""
    known = [field for field in fields(struct).values() if field.json is not None]
    return {str(field.json): Spec(field.type, f"{struct}.{field.name}", field.time_unit) for field in known}


def _summarize_container(value: Any) -> str:
    """Return the content of a list or map in a few words."""
    if not value:
        return "none"
    if isinstance(value, list):
        if all(isinstance(each, str | int | float) for each in value):
            return _join_first_values(value)
        if len(value) > 1:
            return f"{len(value):,} entries"
        return "1 entry"
    for name in ("Name", "ID", "Path", "Type"):
        if isinstance(value.get(name), str) and value[name]:
            return plain_line(value[name][:80])
    return _join_first_values(list(value))


def _join_first_values(values: Sequence[Any]) -> str:
    """Return the first of some values or names."""
    few = ", ".join(plain_line(shorten(str(each))) for each in values[:4])
    if len(values) > 4 or len(few) > 80:
        return f"{few[:80]}, …"
    return few


def _scalar_node(value: Any, spec: Spec, reveal: bool) -> Node:
    """Return the part of a node that shows a scalar."""
    match value:
        case None:
            return {"text": "null"}
        case bool():
            return {"text": str(value).lower()}
        case 0 if spec.time_unit:
            return {"text": "0", "hint": "not set"}
        case int() if spec.time_unit:
            return _time_node(value, spec.time_unit)
        case int() if spec.type.kind == "duration":
            return {"text": go_duration(value), "hint": f"{value:,} ns"}
        case int() if spec.field.endswith("Bytes"):
            return {"text": size_text(value), "hint": f"{value:,} bytes"}
        case str() if spec.type.kind == "time" and value:
            return _time_node(value, "")
        case str():
            return _text_node(value, reveal)
    return {"text": plain_line(str(value))}


def _time_node(value: Any, unit: str) -> Node:
    """Return the node of a time: a number with a unit, or a string. An invalid time is shown unchanged."""
    try:
        if unit:
            stamp = pd.Timestamp(value, unit=unit, tz="UTC")
        else:
            stamp = pd.Timestamp(value).tz_convert("UTC")
    except (ValueError, OverflowError, TypeError):
        return {"text": plain_line(str(value))}
    full = format_iso_exact(stamp)
    return {"text": format_iso(stamp), "hint": full, "moment": stamp.timestamp() * 1000}


def _text_node(value: str, reveal: bool) -> Node:
    """Return the node of a string, which may be long or a masked secret."""
    if not value:
        return {"text": '""'}
    if not reveal and value.startswith("masked:"):
        return {"text": plain_line(value[:MAX_LENGTH]), "hint": "a secret: browse(snapshot, reveal=True) shows it"}
    shown = shorten_with_length(value, MAX_LENGTH)
    if "\n" in value.strip():
        block = "\n".join(plain_line(line.replace("\t", "    ")) for line in shown.split("\n"))
        count = value.count("\n") + 1
        return {"text": f"{count:,} lines", "block": block}
    return {"text": plain_line(shown)}
