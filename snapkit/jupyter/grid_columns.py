"""The columns of a grid: formatting, sorting and filtering.

pandas searches and sorts the values, which is fast with 100,000 rows. Only lists, maps and other Python objects are
searched one by one.

A masked cell has its real value in memory. Only its mask becomes text. It sorts and compares as its real value,
as in pandas. The digits of a mask differ in each Python process, so no order and no search for a word depends on them.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import date, timedelta
from decimal import Decimal
from functools import cached_property
from itertools import islice
from numbers import Real
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt
import pandas as pd

from snapkit._internal.display.dataframe import STR
from snapkit._internal.display.dates import format_iso, format_iso_exact
from snapkit._internal.display.html import plain_line
from snapkit._internal.display.masked import Masked, as_masks, as_real, items_of
from snapkit._internal.display.text import number_text, size_text
from snapkit._internal.schema.codec import go_duration, parse_time
from snapkit._internal.schema.credentials import MASKED
from snapkit._internal.shortening import shorten_with_length
from snapkit._internal.time_units import DAY, MICROSECOND, SECOND
from snapkit.analysis.health.health_tables import TONES, Tone
from snapkit.errors import SnapshotError, suggest
from snapkit.snapshot.condition_notes import notes_on, warn
from snapkit.snapshot.condition_operators import quantity_of
from snapkit.snapshot.conditions import FIELD, Condition, all_of, comparison_of, parse_condition
from snapkit.snapshot.negation_notes import notes_on_negations

HEALTH = "Health"  # the column that comes first
MAX_CELL = 200  # characters of a value in a cell
MAX_TOOLTIP = 2_000  # characters of a value in a tooltip

Positions = npt.NDArray[np.int64]
Mask = npt.NDArray[np.bool_]
#: The text of a cell. A tuple adds a time in Unix milliseconds (or None), and a tooltip.
Cell = str | tuple[str, float | None, str]


def columns(frame: pd.DataFrame) -> list[Column]:
    """Return the columns: the health, then the index unless it is positional, then the rest."""
    index = frame.index
    result = []
    if index.nlevels > 1 or index.name is not None or not isinstance(index, pd.RangeIndex):
        names = ["" if name is None else str(name) for name in index.names]
        result = [Column(name, index.get_level_values(level)) for level, name in enumerate(names)]
    result += [Column(str(name), frame.iloc[:, position]) for position, name in enumerate(frame.columns)]
    return sorted(result, key=lambda column: column.name != HEALTH)


#: The letter of a dtype in NumPy -> the kind of its values. The others are `text`, or an `object` such as a list.
KINDS = {"i": "number", "u": "number", "f": "number", "b": "boolean", "M": "time", "m": "duration"}


class Column:
    """A column that formats, sorts and filters its values."""

    def __init__(self, name: str, values: Any) -> None:
        self.name = name
        self.series: pd.Series[Any] = pd.Series(values).reset_index(drop=True)
        self.kind = KINDS.get(self.series.dtype.kind, "object")
        if isinstance(self.series.dtype, pd.StringDtype):
            self.kind = "text"
        self.right = self.kind in ("number", "duration")  # whether its cells are aligned to the right

    @cached_property
    def is_masked(self) -> bool:
        """Whether some cells, or their items, are masks that know their real values."""
        return self.kind == "object" and any(
            isinstance(item, Masked) for cell in self.series for item in items_of(cell)
        )

    @cached_property
    def is_masked_text(self) -> bool:
        """Whether it is masked, and has no lists or maps."""
        return self.is_masked and all(isinstance(cell, str | Masked) for cell in self.series.dropna())

    @cached_property
    def list_depth(self) -> int | None:
        """How many lists are around each single value. None if the objects have no order but that of their text."""
        if self.kind != "object":
            return 0
        values = list(self.series.dropna())
        depth = 0
        while values and all(isinstance(value, list) for value in values):
            values = _items_at(values, 2)
            depth += 1
        is_plain_text = not depth and not self.is_masked and any(isinstance(value, str) for value in values)
        return depth if _are_comparable(values) and not is_plain_text else None

    @cached_property
    def _is_share(self) -> bool:
        """Whether it has fractions of a whole. A query can give the same name to a percentage."""
        return self.name == "Share" and bool(self.series.dropna().between(0, 1).all())

    def cells(self, positions: Positions) -> list[Cell]:
        """Return the cells at some positions."""
        values = self.series.iloc[positions]
        return [
            "" if missing else self._format_cell(value) for value, missing in zip(values, values.isna(), strict=True)
        ]

    def _format_cell(self, value: Any) -> Cell:
        match self.kind, self.name:
            case "time", _:
                full = format_iso_exact(value)
                if value.tzinfo is None:
                    return format_iso(value, zone=False), None, full
                return format_iso(value), value.timestamp() * 1000, full
            case "number", "Count":
                return f"{value:,}"
            case "number", _ if self._is_share:
                return f"{value:.1%}", None, text_of(value)
            case "number", name if name.endswith("Bytes"):
                return size_text(value), None, f"{value:,} bytes"
        return _cell_of_text(as_masks(value))

    def order(self, descending: bool) -> Positions:
        """Return the positions, sorted by value. The worst state is first, and rows without a value are last.

        Lists are compared item by item, as in Python. Missing items don't count.
        """
        keys = self.series
        if self.list_depth is None:
            keys = keys.map(_sort_text, na_action="ignore").astype(STR).replace("", None)
        elif depth := self.list_depth:
            keys = keys.map(lambda cell: _items_at(cell, depth) or None, na_action="ignore")
        elif self.kind == "text" and self.name in STATES:
            keys = keys.map({text: f"{_rank(text)} {text}" for text in keys.dropna().unique()})
        return keys.sort_values(ascending=not descending, kind="stable").index.to_numpy()

    def common(self, substring: str) -> list[str]:
        """Return the top eight values that contain a string, ignoring case. Times, masks and lists have none."""
        # pandas 2 stores a user's text as objects.
        is_text = self.series.dtype == object and pd.api.types.infer_dtype(self.series) == "string"
        if self.kind in ("time", "object") and not is_text and not self.is_masked_text:
            return []
        texts = (text_of(value) for value in self.series.value_counts().index if not isinstance(value, Masked))
        return list(islice((text for text in texts if substring.casefold() in text.casefold()), 8))

    # -- filter

    def contains(self, word: str) -> Mask:
        """Return for each value whether its text contains a word, ignoring case, or whether it masks that word."""
        if self.kind == "object":  # converting all values at once can use too much memory
            return np.array([self._has_word(value, word) for value in self.series], dtype=bool)
        strings = self._strings.rename(None)  # Under its own name, a column of IDs would refuse other words.
        return np.asarray(strings.str.contains(self._normalize_word(word), case=False, regex=False), dtype=bool)

    def _has_word(self, value: Any, word: str) -> bool:
        text = text_of(value) if names_mask(word) else _without_mask_digits(value)
        return word.casefold() in text.casefold() or (self.is_masked and _is_mask_of(value, word))

    def is_quoted_by(self, filter: str) -> bool:
        """Whether a filter may have one of the real values of this column, or a part of one."""
        if not self.is_masked:
            return False
        is_named = self.name.casefold() in filter.casefold()
        return is_named or any(_is_mask_of(value, term.text) for term in terms(filter) for value in self.series)

    @cached_property
    def compared(self) -> pd.Series[Any]:
        """The values for a condition. A key such as `("shop", "web")` also equals the text of its cell."""
        if self.kind != "object":
            return self.series
        values = [[text_of(value), *value] if isinstance(value, tuple) else value for value in self.series]
        return pd.Series(values, dtype=object)

    @cached_property
    def _strings(self) -> Any:
        """The values as searchable strings, such as `web`, `1000` or `2026-11-23 22:08:21`."""
        match self.kind:
            case "text":
                return self.series
            case "time":
                return self.series.dt.tz_localize(None).astype("datetime64[s]").astype(STR)
            case "duration":
                return self.series.map(text_of).astype(STR)
        return self.series.astype(STR).str.removesuffix(".0")

    def _normalize_word(self, word: str) -> str:
        """Normalize a word of a filter like `_strings`, so that `1,000`, `22:08:21Z` and `true` are found."""
        match self.kind:
            case "number":
                return word.replace(",", "")
            case "time":
                return word.upper().replace("T", " ").removesuffix("Z")
            case "boolean":
                return word.capitalize()
        return word


def _items_at(cell: list[Any], depth: int) -> list[Any]:
    """Return the items at a depth of nested lists, without the missing ones."""
    items = [cell]
    for _ in range(depth):
        items = [item for inner in items for item in inner if pd.isna(item) is not True]  # an array for a list
    return items


def _are_comparable(values: Sequence[Any]) -> bool:
    """Whether these are single values that Python can sort, unlike a number and a text."""
    if not all(isinstance(value, Real | Decimal | str | Masked | date | timedelta) for value in values):
        return False
    try:
        min(values, default=None)
    except TypeError:
        return False
    return True


def _is_mask_of(cell: Any, text: str) -> bool:
    """Whether a cell, or one of its items, is the mask of a text."""
    return any(isinstance(item, Masked) and item == text for item in items_of(cell))


# -- filters


def names_mask(filter: str) -> bool:
    """Whether a filter, or a word of it, looks for a certain mask."""
    return re.search("(?i)masked:[0-9a-f]", filter) is not None


class Term(NamedTuple):
    """A term of a filter: a search string, or a comparison of a column with a value."""

    column: str  # empty: any
    sign: str  # empty: search for the text
    text: str
    is_quoted: bool = False


_NULLS = ("null", "None")
_SEARCH_INSTEAD = {"=": "~", "==": "~", "!=": "!~"}
_TERM = re.compile(rf"""(?:({FIELD})\s*(!=|!~|<=|>=|==|[=<>~])\s*)?(?:"((?:[^"]|"")*)"|'([^']*)'|(\S+))""")


def terms(text: str) -> Iterator[Term]:
    """Yield the terms of a filter."""
    for match in _TERM.finditer(text):
        column, sign, quoted, single, bare = match.groups()
        if quoted is not None:
            quoted = quoted.replace('""', '"')
        value = next(part for part in (quoted, single, bare) if part is not None)
        yield Term(column or "", sign or "", value, is_quoted=bare is None)


def fields_in(filter: str) -> list[str]:
    """Return the fields and paths that a filter needs as columns, as they are typed."""
    compared = [(term.column, _value_of(term, "nested")) for term in terms(filter) if term.sign]
    if is_condition(filter):
        with suppress(SnapshotError):  # It may be incomplete.
            compared = [(each.path, each.value) for each in parse_condition(filter).comparisons]
    # The column of a path omits the items of a list that lack it, and a comparison with null asks for just these.
    with_null = {path for path, value in compared if value is None}
    return list(dict.fromkeys(top_field(path) if path in with_null else path for path, _ in compared))


def top_field(path: str) -> str:
    """Return the field that a path begins with: `Meta` for `Meta.rack`."""
    return re.split(r"[.\[]", path, maxsplit=1)[0]


def condition_of(term: Term, columns: Sequence[Column]) -> Condition:
    """Return the condition that a term with an operator stands for. Its value needs no quotation marks."""
    names = [column.name for column in columns]
    kinds = {column.name.casefold(): column.kind for column in columns if column.name.isidentifier()}
    kind = kinds.get(term.column.casefold(), "nested")
    if kind == "nested" and term.column.isidentifier():
        raise SnapshotError(f"There is no column {term.column!r:.60}", "", suggest(term.column, names))
    value = _value_of(term, kind)
    if kind == "time" and term.sign in _SEARCH_INSTEAD and value and (part := _part_of_time(value)):
        return comparison_of(term.column, _SEARCH_INSTEAD[term.sign], part, names)
    return comparison_of(term.column, term.sign, value, names)


def _part_of_time(text: str) -> str:
    """Return a text such as `2026-11` or `22:08` as Nomad's JSON has it. Empty for a whole date, and for other text."""
    part = text.replace(" ", "T").removesuffix("Z")  # The JSON has fractions of a second before the Z.
    form = re.sub("[0-9]", "0", part)
    is_part = form in "0000-00-00T00:00:00" and "0000-00-00" not in form
    return part if is_part and parse_time(text) is None else ""


def _value_of(term: Term, kind: str) -> Any:
    """Return the value of a term, with the type that a condition needs for a column of this kind."""
    if "~" in term.sign:
        return term.text
    if term.text in _NULLS and not term.is_quoted:
        return None
    if kind == "time":
        return term.text.upper()
    quantity = quantity_of(term.text.replace(",", "") if kind == "number" else term.text)
    is_duration = term.text.endswith(("s", "m", "h"))  # It is text in a condition too.
    needs_quantity = kind in ("number", "boolean", "duration") or (kind == "nested" and not term.is_quoted)
    if needs_quantity and quantity is not None and not is_duration:
        return quantity
    return term.text


def filter_for(values: Mapping[str, Any]) -> str:
    """Return the filter for rows that have these values in these columns, such as `Type=batch Name="my job"`."""
    return " ".join(f"{column}={quoted(value)}" for column, value in values.items())


def quoted(value: Any) -> str:
    """Return a value for a filter, quoted if necessary."""
    text = str(value).replace('"', '""')
    if re.fullmatch(r"""[^\s"'=][^\s"]*""", text) and text not in _NULLS:
        return text
    return f'"{text}"'


def matching(columns: Sequence[Column], count: int, filter: str) -> Mask:
    """Return for each of `count` rows whether it matches a filter. Warn about a comparison that can't work."""
    matches, notes = apply_filter(columns, count, filter)
    warn(notes)
    return matches


def apply_filter(
    columns: Sequence[Column], count: int, filter: str, shown: Mask | None = None
) -> tuple[Mask, list[str]]:
    """Return for each of `count` rows whether it matches a filter, and the notes on comparisons that can't work.

    - `web "my job" Priority>50`: the row has both strings, each in any column, and the comparison is true.
    - `Priority>50 or not Type=batch`: a condition, as in `snapkit show --where`.

    A grid passes the rows that it can show as `shown`, and also gets the notes on `!=` and `!~` for these rows.
    """
    if is_condition(filter):
        condition = parse_condition(filter, [column.name for column in columns])
        frame = _frame_for(condition, columns)
        condition.require_unmasked(frame)
        return condition.mask(frame), notes_on(condition, frame) + _negation_notes(condition, columns, shown)
    matches = np.ones(count, dtype=bool)
    notes = []
    conditions = []
    for term in terms(filter):
        if not term.sign:
            has_word = np.logical_or.reduce([column.contains(term.text) for column in columns])
            matches &= has_word
            shown = None if shown is None else shown & has_word
            continue
        condition = condition_of(term, columns)
        conditions.append(condition)
        frame = _frame_for(condition, columns)
        notes += condition.require_unmasked(frame, allow_some=True)  # A table of changes has both kinds of values.
        matches &= condition.mask(frame)
        notes += notes_on(condition, frame)
    return matches, notes + _negation_notes(all_of(conditions), columns, shown)


def _negation_notes(condition: Condition, columns: Sequence[Column], shown: Mask | None) -> list[str]:
    if shown is None or not any(each.is_negated for each in condition.comparisons):
        return []
    return notes_on_negations(condition, _frame_for(condition, columns)[shown])


def _frame_for(condition: Condition, columns: Sequence[Column]) -> pd.DataFrame:
    """Return the columns that a condition reads. A masked one has its real values, unless a mask is looked for."""
    names = {*condition.fields, *(comparison.path for comparison in condition.comparisons)}
    compared = {column.name: column.compared for column in columns if column.name in names}
    for column in columns:
        if column.name in names and column.is_masked:
            own = [each for each in condition.comparisons if column.name in (each.path, each.top_field)]
            if not any("masked:" in str(each.value) for each in own):
                compared[column.name] = pd.Series(map(as_real, column.compared), dtype=object)
    return pd.DataFrame(compared)


def is_condition(filter: str) -> bool:
    """Whether a filter is a condition. Without a comparison or a parenthesis, `or` is only a word to search for."""
    # `not` is not an operator in `do-not-delete`, in quotation marks, or as the value of a comparison.
    words = " ".join(bare for _, sign, _, _, bare in _TERM.findall(filter) if not sign)
    if not words:
        return False
    has_operator = re.search(r"(?i)(?<![^\s()])(?:(?:and|or|not)(?![^\s()])|in\s*[(\[])", words)
    if has_operator and ("(" in filter or any(term.sign for term in terms(filter))):
        return True
    try:
        parse_condition(filter)  # such as `'ops' in Policies` or `(Priority > 50)`
    except SnapshotError:
        return False
    return True


# -- values as text


def _cell_of_text(value: Any) -> Cell:
    """Format a value as a cell. A long one is truncated, with its length, and the tooltip shows more."""
    if isinstance(value, str):  # it can have megabytes, and only the visible part is sanitized
        text, count = plain_line(value[:MAX_TOOLTIP]), len(value)
    else:
        text = text_of(value)
        count = len(text)
    if count <= MAX_CELL:
        return text
    return shorten_with_length(text, MAX_CELL, count), None, shorten_with_length(text, MAX_TOOLTIP, count)


def text_of(value: Any) -> str:
    """Return a value as one line of text."""
    value = as_masks(value)
    match value:
        case None:
            return ""
        case bool() | np.bool_():
            return str(value).lower()
        case str():
            return plain_line(value)
        case bytes():
            return _format_bytes(value)
        case tuple():
            return "/".join(map(text_of, value))
        case list() if all(isinstance(each, str) for each in value):
            return ", ".join(map(plain_line, value))
        case list() | dict():
            return plain_line(json.dumps(value, ensure_ascii=False, default=str))
        case float() | np.floating():
            if value != value:  # NaN
                return ""
            return number_text(value)
        case timedelta() if value is not pd.NaT:
            nanoseconds = value.days * DAY + value.seconds * SECOND + value.microseconds * MICROSECOND
            return go_duration(nanoseconds + getattr(value, "nanoseconds", 0))
    if value is pd.NA or value is pd.NaT:
        return ""
    return plain_line(str(value))


def _without_mask_digits(value: Any) -> str:
    return MASKED.sub("masked:", text_of(value))


def _sort_text(value: Any) -> str:
    """Return the text by which a Python object is sorted. `sorting_code()` writes the same as an expression."""
    match value:
        case list():
            text = ", ".join(map(str, value))
        case tuple():
            text = "/".join(map(str, value))
        case bytes():
            text = value.decode("latin-1")  # in the order of the bytes
        case _:
            text = str(value)
    return MASKED.sub("masked:", text)


def _format_bytes(value: bytes) -> str:
    """Return printable bytes, such as a masked secret, as text. Return others as hexadecimal digits and a size."""
    text = value.decode("ascii", "replace")
    if text.isprintable() and "\N{REPLACEMENT CHARACTER}" not in text:
        return text
    return f"{value[:16].hex()}{'…' if len(value) > 16 else ''} ({len(value):,} bytes)"


# -- states

#: Columns with words such as `failed`, which are coloured.
STATES = frozenset(
    {HEALTH, "About", "State", "Status", "ClientStatus", "SchedulingEligibility", "Change", "Severity"}
    | {"Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"}  # of a calendar of backups
)
#: The tones of objects, changes and backups, by the first word of a state.
STATE_TONES: Mapping[str, Tone] = {
    **TONES,
    **{"added": "good", "removed": "bad", "changed": "warn", "moved": "quiet", "permissions": "warn"},
    **{"ok": "good", "damaged": "bad", "missing": "bad", "unread": "warn"},
}


def _rank(state: str) -> int:
    """Return the sort rank of a state, such as `failed` or `~ changed, routine`, when the worst is first."""
    word = re.split(r"\W", state.lstrip("~+ \N{MINUS SIGN}"), maxsplit=1)[0]
    return ("bad", "warn", "good", "quiet", None).index(STATE_TONES.get(word))
