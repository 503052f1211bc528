"""Brings the records that an earlier release stored up to today's masks, so that equal values stay equal.

Earlier releases left metadata and some credentials unmasked: `masked_again()` masks them. They also masked images,
commands and templates as a whole, which can't be undone: `with_equal_texts()` takes these from later versions.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Callable, Iterable
from functools import cache, lru_cache, partial
from typing import Any, TypeAlias

import pyarrow as pa

from snapkit.schema.codec import hides_items, to_json
from snapkit.schema.credentials import MASKED, Mask
from snapkit.schema.masking import entry_type
from snapkit.schema.types import ANY, Field, RecordType, Type, fields
from snapkit.snapshot.extract import OTHER
from snapkit.snapshot.tables import MAX_CACHED_JSON

#: Returns the new text, given a text, its type, and whether its field is sensitive.
_Change: TypeAlias = Callable[[str, Type, bool], Any]


class _PartlyMaskedError(Exception):
    """A part of a value is masked, so the mask of the whole value is unknown."""


def masked_again(kind: RecordType, rows: pa.Table, mask: Mask) -> tuple[pa.Table, set[int]]:
    """Return stored records with today's masks, and the IDs of those that only their backups can bring up to date."""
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
    return json.dumps(changed_texts(json.loads(cell), field.type, change, field.secret), ensure_ascii=False)


def _masked_text(mask: Mask, text: str, type_: Type, secret: bool) -> Any:
    if MASKED.fullmatch(text) or type_.kind in ("time", "duration") or (type_.kind == "bytes" and not secret):
        return text
    if secret and MASKED.search(text):
        raise _PartlyMaskedError
    value = base64.b64decode(text) if type_.kind == "bytes" else text.encode()
    return to_json(value, type_, mask, secret)


def with_equal_texts(kind: RecordType, versions: Iterable[Any], mask: Mask) -> list[Any]:
    """Return versions of an object. An image, a command or a template that any version shows replaces its old mask."""
    versions = list(versions)
    shown: dict[str, str] = {}  # by the mask of the whole text

    def collect(text: str, type_: Type, _: bool) -> str:
        if mask is not None and type_.content in ("image", "command", "template") and not MASKED.fullmatch(text):
            has_mask = MASKED.search(text)
            shown[has_mask[0] if has_mask else mask(text.encode())] = text
        return text

    def restore(text: str, type_: Type, _: bool) -> str:
        return shown.get(text, text) if type_.content in ("image", "command", "template") else text

    for version in versions:
        changed_texts(version, kind.type, collect)
    return [changed_texts(version, kind.type, restore) for version in versions]


def changed_texts(value: Any, type_: Type, change: _Change, secret: bool = False) -> Any:
    """Return a value in Nomad's JSON with each text changed."""
    if isinstance(value, str):
        return change(value, type_, secret)
    if isinstance(value, list):
        secret = secret or hides_items(type_, "list")
        return [changed_texts(item, type_.element or ANY, change, secret) for item in value]
    if not isinstance(value, dict):
        return value
    known, changed = _by_json_name(type_.struct), {}
    for name, item in value.items():
        if field := known.get(name):
            changed[name] = changed_texts(item, field.type, change, secret or field.secret)
        else:
            changed[name] = changed_texts(item, entry_type(type_, name), change, secret or hides_items(type_, "map"))
    return changed


@cache
def _by_json_name(struct: str) -> dict[str, Field]:
    """Return the fields of a struct. The columns of a table have Go's names, and nested fields those of the JSON."""
    return {field.json: field for field in fields(struct).values() if field.json} | dict(fields(struct))
