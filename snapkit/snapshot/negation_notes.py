"""Counts the rows that `!=` and `!~` select or reject in a surprising way, and suggests the other question."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from snapkit._internal.display.text import counted
from snapkit._internal.schema.credentials import MASKED
from snapkit._internal.schema.types import TYPES, Type
from snapkit.errors import NotInSnapshotError
from snapkit.snapshot.condition_operators import FieldComparison
from snapkit.snapshot.field_paths import locate, resolve

if TYPE_CHECKING:
    import pandas as pd

    from snapkit.snapshot.condition_operators import RowMask
    from snapkit.snapshot.conditions import Condition

#: The start of a path -> the flat table that has a row for each of its items, and the struct of an item.
_FLAT_TABLES = {
    "TaskGroups.Tasks.": ("tasks", "Task"),
    "TaskGroups.": ("task_groups", "TaskGroup"),
    "TaskStates.Events.": ("task_events", "TaskEvent"),
    "TaskStates.": ("task_states", "TaskState"),
}
_STRUCTS = ("Task", "TaskGroup", "TaskState", *(kind.struct for kind in TYPES))  # those that a row can stand for


def notes_on_negations(condition: Condition, frame: pd.DataFrame) -> list[str]:
    """Return notes on the rows whose result would change if `!=` and `!~` meant "some value differs"."""
    if not any(each.is_negated for each in condition.comparisons):
        return []
    masks = {each: each.mask(frame) for each in condition.comparisons}
    notes = [*_notes_on_missing(condition, frame, masks), *_notes_on_items(condition, frame, masks)]
    compared = [each for each in condition.comparisons if each.value not in (None, "")]
    items = (item for each in compared for item in each.present_items(frame))
    if notes and any(isinstance(item, str) and MASKED.search(item) for item in items):
        return []  # The counts would be wrong.
    return notes


def _notes_on_missing(
    condition: Condition, frame: pd.DataFrame, masks: dict[FieldComparison, RowMask]
) -> Iterator[str]:
    """Count the rows that are selected only for lack of a number or boolean."""
    others = {each: _other_value(each, frame) for each in masks if each.is_negated and _is_quantity(each)}
    # All change at once, because in `A != true or B != true`, either one selects a row without values.
    strict = {each: masks[each] | ~differs for each, (_, differs) in others.items()}
    lost = condition.combine(masks) & ~condition.combine(masks | strict)
    if lost.any():
        causes: dict[str, FieldComparison] = {}  # One change for each path is enough.
        for each in others:
            if (lost & strict[each] & ~masks[each]).any():
                causes.setdefault(each.path, each)
        changes = " and ".join(
            f"`{others[each][0]}` instead of `{_format_comparison(each)}`" for each in causes.values()
        )
        rows = counted(int(lost.sum()), "row")
        yield f"`!=` selected {rows} only for lack of a number or boolean. To leave out such rows, write {changes}."


def _notes_on_items(condition: Condition, frame: pd.DataFrame, masks: dict[FieldComparison, RowMask]) -> Iterator[str]:
    """Count the rows that are rejected only because some of their objects fail a comparison that others meet."""
    rejected = ~condition.combine(masks)
    nested = [each for each in masks if each.is_negated and each.path != each.top_field]
    mixed = {each: _mixed_rows(each, frame, rejected & masks[each]) for each in nested}
    lenient = {each: masks[each] & ~mixed[each] for each in nested}
    gained = rejected & condition.combine(masks | lenient)
    for each in nested:
        if count := int((gained & mixed[each]).sum()):
            rows = counted(count, "row")
            advice = _advice_on_items(each, frame)
            yield (
                f"`{_format_comparison(each)}` must hold for all items, "
                f"so it rejected {rows} where only some meet it. {advice}"
            )


def _mixed_rows(comparison: FieldComparison, frame: pd.DataFrame, failed: RowMask) -> RowMask:
    """Return those of the rows that have failed a negated comparison in which some object meets it."""
    if _is_quantity(comparison):
        _, differs = _other_value(comparison, frame)
        failed = failed & differs
    mixed = failed.copy()
    rows = _values_on_path(comparison, frame[failed])
    mixed[failed] = [not all(comparison.matches({comparison.path: item}) for item in row) for row in rows]
    return mixed


def _advice_on_items(comparison: FieldComparison, frame: pd.DataFrame) -> str:
    if _is_quantity(comparison):
        question, _ = _other_value(comparison, frame)
        return f"To ask for any item, write `{question}` instead."
    table, field = _flat_field(comparison.path)
    if table and "Version" not in frame.index.names:  # Flat tables lack the earlier versions of jobs.
        question = _format_comparison(comparison).replace(comparison.path, field, 1)
        return f"To ask about each item, use the flat table {table} with `{question}`."
    return f"To see the values, add the column {comparison.path}."


def _is_quantity(comparison: FieldComparison) -> bool:
    return comparison.sign == "=" and isinstance(comparison.value, bool | int | float)


def _format_comparison(comparison: FieldComparison) -> str:
    """Return a comparison with `!=` or `!~` as a user writes it."""
    value = json.dumps(comparison.value)
    if isinstance(comparison.value, str):
        value = "'" + comparison.value.replace("'", "\\'") + "'"
    return f"{comparison.path} !{comparison.sign} {value}"


def _other_value(comparison: FieldComparison, frame: pd.DataFrame) -> tuple[str, RowMask]:
    """Return the condition that asks for another number or boolean, and the rows that meet it."""
    path = comparison.path
    value = comparison.value
    if isinstance(value, bool):
        return f"{path} = {json.dumps(not value)}", FieldComparison(path, "=", not value).mask(frame)
    below = FieldComparison(path, "<", value).mask(frame)
    above = FieldComparison(path, ">", value).mask(frame)
    if below.any():
        return f"({path} < {value} or {path} > {value})", below | above
    return f"{path} > {value}", above


def _values_on_path(comparison: FieldComparison, frame: pd.DataFrame) -> list[list[Any]]:
    """Return for each row the value in each object on the path. A list of plain values is one value."""
    from snapkit.snapshot.arrow_frames import json_values  # it imports pandas, which is slow

    column = comparison.column_in(frame)
    path = comparison.path
    # If the column has the whole path, only the schema shows where its lists come from.
    if column.name == path and (_flat_field(path)[0] or any(_parent_kind(each, path) == "list" for each in _STRUCTS)):
        return [value if isinstance(value, list) else [] for value in json_values(column)]
    return [locate({str(column.name): value}, path) for value in json_values(column)]


def _flat_field(path: str) -> tuple[str, str]:
    """Return the flat table that has a row for each value at a path, and the path in that table. Otherwise ""."""
    for start, (table, struct) in _FLAT_TABLES.items():
        field = path.removeprefix(start)
        if field != path and _parent_kind(struct, field) not in ("", "list"):
            return table, field
    return "", ""


def _parent_kind(struct: str, path: str) -> str:
    """Return the kind of the value that has the last field of a path in a struct. Empty if there is no such path."""
    root = Type("struct", struct=struct)
    parent = path.rpartition(".")[0]
    try:
        resolve(root, path)
        return resolve(root, parent).type.kind if parent else "struct"
    except NotInSnapshotError:
        return ""
