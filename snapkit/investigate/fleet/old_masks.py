"""Migrates the records that an earlier release stored to the current masking, so that equal values stay equal.

Earlier releases left metadata and some credentials unmasked: `remask()` masks them. They also masked images,
commands and templates as a whole, which can't be undone: `with_recovered_strings()` takes them from later versions.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Callable, Iterable
from functools import cache, lru_cache, partial
from typing import Any, TypeAlias

import pyarrow as pa

from snapkit._internal.schema.codec import hides_items, to_json
from snapkit._internal.schema.credentials import MASKED, Mask
from snapkit._internal.schema.masking import entry_type
from snapkit._internal.schema.types import ANY, Field, RecordType, Type, fields
from snapkit.snapshot.fleet_store_tables import OTHER
from snapkit.snapshot.tables import MAX_CACHED_JSON

#: Returns the new value, given a string, its type, and whether its field is sensitive.
_Change: TypeAlias = Callable[[str, Type, bool], Any]


class _PartlyMaskedError(Exception):
    """A part of a value is masked, so the mask of the whole value is unknown."""


def remask(kind: RecordType, rows: pa.Table, mask: Mask) -> tuple[pa.Table, set[int]]:
    """Return stored records with the current masks, and the IDs of those that must be read from their backups again."""
    known = {**fields(kind.struct), OTHER: Field(OTHER, ANY, OTHER, secret=True)}
    outdated = set()
    for number, name in enumerate(rows.column_names):
        field, column = known.get(name), rows.column(number)
        if field is None or name in kind.key or not (field.type.nested or field.type.kind == "string"):
            continue
        masked_cell = lru_cache(MAX_CACHED_JSON)(partial(_masked_cell, field, mask))
        cells = column.to_pylist()
        for row, cell in enumerate(cells):
            try:
                cells[row] = cell and masked_cell(cell)
            except _PartlyMaskedError:
                outdated.add(rows["record_id"][row].as_py())
        rows = rows.set_column(number, name, pa.array(cells, column.type))
    return rows, outdated


def _masked_cell(field: Field, mask: Mask, cell: str) -> Any:
    change = partial(_masked_text, mask)
    if not field.type.nested:
        return change(cell, field.type, field.secret)
    return json.dumps(map_strings(json.loads(cell), field.type, change, field.secret), ensure_ascii=False)


def _masked_text(mask: Mask, text: str, type_: Type, secret: bool) -> Any:
    if MASKED.fullmatch(text) or type_.kind in ("time", "duration") or (type_.kind == "bytes" and not secret):
        return text
    if secret and MASKED.search(text):
        raise _PartlyMaskedError
    value = base64.b64decode(text) if type_.kind == "bytes" else text.encode()
    return to_json(value, type_, mask, secret)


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
