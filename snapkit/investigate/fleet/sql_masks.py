"""Runs a query on the masks in a store, so that its result is that of the real values, or else refuses it.

Equal values have equal masks. So one rule decides, from the values that the query really meets: **a mask may be passed
on, counted and compared for equality, and nothing else.** An equality is refused too if it meets one value both as
plain text and as a mask, unless that text is only a literal. Then the literal gets the mask, and the query runs again.

The one exception is the `Message` of a task event in which only some words are masked. As in a DataFrame, it counts as
the text that is shown, and a note says so. Otherwise one failed download would stop each search of all messages.

The probes of `sql_probes` report these values. At first they report only masks, so a query that meets none runs once.
"""

from __future__ import annotations

import json
import re
from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress
from typing import TYPE_CHECKING, Any, TypeAlias

import pyarrow as pa

from snapkit._internal.remedies import remedy
from snapkit._internal.schema.credentials import MASKED, Mask
from snapkit._internal.schema.masking import shown_text
from snapkit._internal.schema.types import Type
from snapkit._internal.source_notes import warn
from snapkit.investigate.fleet.sql_probes import Probe, insert_probes
from snapkit.investigate.fleet.sql_syntax import literal_text, set_literal_text, to_sql
from snapkit.snapshot.condition_notes import ConditionWarning
from snapkit.snapshot.condition_operators import ConditionError

if TYPE_CHECKING:
    from duckdb import DuckDBPyConnection as Connection

#: What a probe has seen: the name of a column if it has several, DuckDB's type, and the value as JSON.
_Report: TypeAlias = tuple[str, str, str]
#: The keys that lead to a single value, and the text of that value.
_Leaf: TypeAlias = tuple[tuple[object, ...], str]

#: `probe()` is always true. `probed()` returns its value, and a list makes sure that it is computed only once.
_MACROS = """
CREATE OR REPLACE TEMP MACRO probe(_value, _number, _column := '') AS CASE
    WHEN _number IN {complete} OR regexp_matches(typeof(_value), 'CHAR|JSON|BLOB') AND _value::TEXT LIKE '%masked:%'
    THEN report(_number, _column, typeof(_value), to_json(_value)::TEXT) ELSE true END;
CREATE OR REPLACE TEMP MACRO probed(_value, _number, _column := '') AS
    list_filter([_value], lambda _item: probe(_item, _number, _column := _column))[1]
"""
_MESSAGES = "SELECT DISTINCT Message, to_json(Message)::TEXT FROM records.task_events WHERE Message LIKE '%masked:%'"
#: The ways in which `shown_text()` masks a text: its type, and whether its field is sensitive.
_WAYS = [
    (Type("string", content=content), is_secret)
    for content in ("", "free", "tag", "template", "command")
    for is_secret in (True, False)
]


def run_on_masks(connection: Connection, tree: Any, mask: Mask, *, has_messages: bool) -> pa.Table:
    """Run the SELECT of a syntax tree. `has_messages`: it may read the table `task_events`.

    Raises:
        ConditionError: The result depends on a real value that its mask does not tell.
    """
    import duckdb

    probes = insert_probes(connection, tree) if mask is not None else []
    seen: dict[int, set[_Report]] = defaultdict(set)
    read: list[Probe] = []
    messages = connection.execute(_MESSAGES).fetchall() if has_messages else []
    partly_masked = {reported for message, reported in messages if not MASKED.fullmatch(message)}
    read_as_shown: set[str] = set()

    def report(numbers: pa.Array, columns: pa.Array, types: pa.Array, values: pa.Array) -> pa.Array:
        number, column, type_ = numbers[0].as_py(), columns[0].as_py(), types[0].as_py()
        texts = [text for text in values.unique().to_pylist() if text]
        if probes[number].compares:
            seen[number].update((column, type_, text) for text in texts)
        elif not re.search(probes[number].passed_types, type_):
            masked = set(filter(MASKED.search, texts))
            if not masked <= partly_masked:
                read.append(probes[number])
                raise _masked_error(probes[number].subject)  # DuckDB stops, with an error of its own
            read_as_shown.update(masked)
        return pa.repeat(True, len(values))

    create_function: Any = connection.create_function
    parameters = ["INTEGER", "VARCHAR", "VARCHAR", "VARCHAR"]
    create_function("report", report, parameters, "BOOLEAN", type="arrow", null_handling="special")
    while True:
        complete = list(seen)  # The comparisons that have met a mask report their plain values too.
        connection.execute(_MACROS.format(complete=[-1, *complete]))
        try:
            rows = connection.sql(to_sql(connection, tree)).to_arrow_table()
        except duckdb.Error as error:
            is_conversion = isinstance(error, duckdb.DataError | duckdb.InvalidInputException)
            if not read and not (is_conversion and "masked:" in str(error).partition("\nLINE")[0]):
                raise
            raise _masked_error(read[0].subject if read else "A value that the query converts") from None
        if read:  # TRY() has caught the error
            raise _masked_error(read[0].subject)
        changes = [_mask_literals(probes[number], reports, mask) for number, reports in seen.items()]
        if len(seen) == len(complete) and not any(changes):
            break
    if read_as_shown:
        warn(f"The query did not read the masked words in messages. {remedy('query_real_values')}", ConditionWarning)
    return rows


def _masked_error(subject: str) -> ConditionError:
    advice = (
        f"{remedy('query_real_values')} On masks, you can compare a whole value with a literal, by =, != or IN. "
        "To order by a mask, select it and drop LIMIT. `snapkit search FILES TEXT` searches the real values."
    )
    return ConditionError(f"{subject} is masked, wholly or in part, so the result of the query is unknown.", "", advice)


def _mask_literals(probe: Probe, reports: set[_Report], mask: Mask) -> bool:
    """Give the literals of a comparison the masks that it has met for them. Return whether one has changed.

    Raises:
        ConditionError: The comparison has met one value in two forms, and no other literal would correct that.
    """
    leaves: set[_Leaf] = set()
    cells: set[str] = set()  # the masked values that a literal can equal as it is
    for column, type_, text in reports:
        value = json.loads(text)
        if type_.startswith("STRUCT") and isinstance(value, dict):  # Rows are compared by position.
            value = dict(enumerate(value.values()))
        elif type_ in ("VARCHAR", "VARCHAR[]"):
            cells.update(each for each in (value if isinstance(value, list) else [value]) if each and "masked:" in each)
        leaves.update(_leaves(value, (column,)))
    masked = {leaf for leaf in leaves if MASKED.search(leaf[1])}
    paths = {path for path, _ in masked}

    def other_forms(of_leaves: set[_Leaf]) -> set[str]:
        plain = ((path, text) for path, text in of_leaves if path in paths and not MASKED.search(text))
        return {form for path, text in plain for form in _masked_forms(text, mask) if (path, form) in masked}

    if other_forms(leaves):
        raise _masked_error(probe.subject)
    has_changed = False
    for literal, text in probe.literals:
        own_forms = _masked_forms(text, mask)
        forms = other_forms(set(_leaves(text, ("",))))
        if len(forms) > 1 or forms - (own_forms & cells) or any(_may_hide(cell, text, own_forms) for cell in cells):
            raise _masked_error(probe.subject)
        if forms and literal_text(literal) not in forms:
            set_literal_text(literal, forms.pop())
            has_changed = True
    return has_changed


def _leaves(value: Any, path: tuple[object, ...]) -> Iterator[_Leaf]:
    """Yield the single values in a value, also in text that is JSON. The items of a list share its path."""
    if isinstance(value, dict):
        for key, item in value.items():
            yield from _leaves(item, (*path, key))
    elif isinstance(value, list):
        for item in value:
            yield from _leaves(item, path)
    elif isinstance(value, str):
        yield path, value
        with suppress(ValueError, RecursionError):
            yield from _leaves(json.loads(value), path) if value.lstrip().startswith(("{", "[", '"')) else ()
    elif value is not None:
        yield path, json.dumps(value)


def _masked_forms(text: str, mask: Mask) -> set[str]:
    """Return what a store has for a text, in each kind of field that masks it."""
    return {shown_text(text.encode(errors="replace"), type_, mask, is_secret) for type_, is_secret in _WAYS} - {text}


def _may_hide(cell: str, text: str, forms: set[str]) -> bool:
    """Whether a partly masked cell begins like a text, and its mask is where none of the text's forms has one.

    The masks in a task event, for example, depend on its job.
    """
    shown = cell[: cell.index("masked:")]
    is_explained = any(form.startswith(f"{shown}masked:") for form in forms)
    return text.startswith(shown) and not is_explained and not MASKED.search(text)
