"""Migrates the records that an earlier release stored to the current masking, so that equal values stay equal.

`Remasker` masks what a store has unmasked:

| format | unmasked |
| --- | --- |
| up to 3 | tags and custom addresses of registered services; in task events, mount passwords and interpolated values |
| 1 | also metadata, and some credentials |

Format 1 also masked images, commands and templates as a whole, which can't be undone: `with_recovered_strings()` takes
them from later versions.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Callable, Iterable
from functools import cache, lru_cache, partial
from typing import Any, TypeAlias

import msgspec
import pyarrow as pa
import pyarrow.compute as pc

from snapkit._internal.schema.codec import hides_items, to_json
from snapkit._internal.schema.credentials import MASKED, MOUNT_OPTIONS, Mask
from snapkit._internal.schema.masking import entry_type, shown_text
from snapkit._internal.schema.task_events import MAY_QUOTE, EventMasker
from snapkit._internal.schema.types import ANY, BY_TABLE, Field, RecordType, Type, fields
from snapkit.snapshot.fleet_store_tables import OTHER
from snapkit.snapshot.tables import MAX_CACHED_JSON

FIRST_FORMAT = 1  # The Parquet files before it have the same masks.
_CURRENT_MASKS = 4  # the first format that has them
#: A cell without a match has no password in mount options. So most JSON need not be parsed.
_MAY_HAVE_SECRET = r"(?i)(pass\w*|secret)="
_INTERPOLATED = ("tag", "address")  # the contents of the fields that a client interpolates
#: The only column of the flat tables that has the messages of task events.
_FLAT_FIELDS = {"task_events": {"Message": fields("TaskEvent")["DisplayMessage"]}}

#: Returns the new value, given a string, its type, and whether its field is sensitive.
_Change: TypeAlias = Callable[[str, Type, bool], Any]


class _PartlyMaskedError(Exception):
    """A part of a value is masked, so the mask of the whole value is unknown."""


class Remasker:
    """Gives the rows of a store the current masks. Pass it the allocations before the flat table of their events."""

    def __init__(self, mask: Mask, version: int = FIRST_FORMAT) -> None:
        assert mask is not None
        self._mask = mask
        self._version = version
        self._messages: dict[str, str] = {}  # the messages of task events that need a further mask, and the results

    def rows(self, table: str, rows: pa.Table) -> tuple[pa.Table, set[int]]:
        """Return rows with the current masks, and the IDs of those that must be read from their backups again."""
        if self._version >= _CURRENT_MASKS:
            return rows, set()
        if table == "allocs":
            self._collect_messages(rows)
        outdated = set()
        for name, field in _text_fields(table).items():
            if name not in rows.column_names or not self._may_change(rows[name], field):
                continue
            masked_cell = lru_cache(MAX_CACHED_JSON)(partial(self._masked_cell, field))
            cells = rows[name].to_pylist()
            for row, cell in enumerate(cells):
                try:
                    cells[row] = cell and masked_cell(cell)
                except _PartlyMaskedError:
                    cells[row] = None  # A row that is deleted later can stay in the file.
                    outdated.add(rows["record_id"][row].as_py())
            rows = rows.set_column(rows.column_names.index(name), name, pa.array(cells, rows[name].type))
        return rows, outdated

    def _collect_messages(self, allocs: pa.Table) -> None:
        """Find the messages of task events that today's masking hides more of."""
        events = EventMasker(self._mask, credentials=False)
        failed = allocs.filter(pc.match_substring_regex(allocs["TaskStates"], MAY_QUOTE))
        for row in failed.select(["Job", "TaskGroup", "TaskStates"]).to_pylist():
            states = json.loads(row["TaskStates"])
            alloc = {"Job": json.loads(row["Job"] or "{}"), "TaskGroup": row["TaskGroup"], "TaskStates": states}
            masked = msgspec.msgpack.decode(events.record(msgspec.msgpack.encode(alloc)))["TaskStates"]
            pairs = zip(_strings_in(states), _strings_in(masked), strict=True)
            self._messages |= {message: hidden for message, hidden in pairs if hidden != message}

    def _may_change(self, column: pa.ChunkedArray, field: Field) -> bool:
        if self._version == FIRST_FORMAT or field.type.content in _INTERPOLATED:
            return True
        if self._messages and field.name in ("TaskStates", "DisplayMessage"):
            return True
        return bool(pc.any(pc.match_substring_regex(column, _MAY_HAVE_SECRET)).as_py())

    def _masked_cell(self, field: Field, cell: str) -> Any:
        if not field.type.nested:
            return self._masked_text(cell, field.type, field.secret)
        masked = map_strings(json.loads(cell), field.type, self._masked_text, field.secret)
        return json.dumps(masked, ensure_ascii=False)

    def _masked_text(self, text: str, type_: Type, secret: bool) -> Any:
        text = self._messages.get(text, text)
        if type_.content in _INTERPOLATED:
            return shown_text(text.encode(), type_, self._mask, secret)
        if self._version > FIRST_FORMAT:
            return MOUNT_OPTIONS.mask(text, self._mask) if type_.content == "free" else text
        if MASKED.fullmatch(text) or type_.kind in ("time", "duration") or (type_.kind == "bytes" and not secret):
            return text
        if secret and MASKED.search(text):
            raise _PartlyMaskedError
        value = base64.b64decode(text) if type_.kind == "bytes" else text.encode()
        return to_json(value, type_, self._mask, secret)


def _text_fields(table: str) -> dict[str, Field]:
    """Return the fields of a table that can have masks, by the name of their column."""
    if table not in BY_TABLE:
        return _FLAT_FIELDS.get(table, {})
    kind = BY_TABLE[table]
    known = {**fields(kind.struct), OTHER: Field(OTHER, ANY, OTHER, secret=True)}
    with_text = {name: field for name, field in known.items() if field.type.nested or field.type.kind == "string"}
    return {name: field for name, field in with_text.items() if name not in kind.key}


def _strings_in(value: Any) -> list[str]:
    strings: list[str] = []
    map_strings(value, ANY, lambda text, *_: strings.append(text))
    return strings


def with_recovered_strings(kind: RecordType, versions: Iterable[Any], mask: Mask) -> list[Any]:
    """Return versions of an object. An old mask is replaced if another version shows its image, command or template."""
    versions = list(versions)
    shown: dict[str, str] = {}  # by the mask of the whole string

    def collect(text: str, type_: Type, _: bool) -> str:
        if mask is not None and type_.content in ("image", "command", "template") and not MASKED.fullmatch(text):
            has_mask = MASKED.search(text)
            shown[has_mask[0] if has_mask else mask(text.encode())] = text
        return text

    def restore(text: str, type_: Type, _: bool) -> str:
        return shown.get(text, text) if type_.content in ("image", "command", "template") else text

    for version in versions:
        map_strings(version, kind.type, collect)
    return [map_strings(version, kind.type, restore) for version in versions]


def map_strings(value: Any, type_: Type, change: _Change, secret: bool = False) -> Any:
    """Return a value in Nomad's JSON with `change` applied to each string."""
    if isinstance(value, str):
        return change(value, type_, secret)
    if isinstance(value, list):
        secret = secret or hides_items(type_, "list")
        return [map_strings(item, type_.element or ANY, change, secret) for item in value]
    if not isinstance(value, dict):
        return value
    known, changed = _by_json_name(type_.struct), {}
    for name, item in value.items():
        if field := known.get(name):
            changed[name] = map_strings(item, field.type, change, secret or field.secret)
        else:
            changed[name] = map_strings(item, entry_type(type_, name), change, secret or hides_items(type_, "map"))
    return changed


@cache
def _by_json_name(struct: str) -> dict[str, Field]:
    """Return the fields of a struct. The columns of a table have Go's names, and nested fields those of the JSON."""
    return {field.json: field for field in fields(struct).values() if field.json} | dict(fields(struct))
