"""Compares a field with a value: in single records, and in all rows of a DataFrame at once.

A value is a string, a number, a time, true, false or null. Both ways give the same result, with one exception: a value
of the wrong type for a DataFrame column raises an error, because an empty result would be misleading.
"""

from __future__ import annotations

import operator
import re
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from functools import cache
from typing import TYPE_CHECKING, Any, Self, TypeAlias

from snapkit._internal.schema.codec import parse_time, text_field
from snapkit._internal.schema.credentials import MASKED, Mask
from snapkit._internal.schema.masking import shown_text
from snapkit._internal.schema.types import ANY, INTEGER_TIMES, LIST_NAMES, Type
from snapkit._internal.time_units import SECOND
from snapkit.errors import SnapshotError, suggest

if TYPE_CHECKING:
    import numpy as np
    import numpy.typing as npt
    import pandas as pd

    RowMask: TypeAlias = npt.NDArray[np.bool_]

#: One step of a path: `["front"]`, `[0]` or `Tasks`.
STEP = re.compile(r'\[(?:"([^"]*)"|(\d+))\]|([^.\[\]]+)')
_ORDER: Mapping[str, Callable[[Any, Any], Any]] = {
    "=": operator.eq,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}
#: The fields that name an item of a list, as in `TaskGroups["front"]`.
_ITEM_NAMES = tuple(dict.fromkeys(LIST_NAMES.values()))
#: The fields with times that are integers -> the nanoseconds of one unit.
_TIME_UNITS = {place.partition(".")[2]: SECOND if unit == "s" else 1 for place, unit in INTEGER_TIMES.items()}

#: The kind of a value, by its type in Python. Values of different kinds are never equal: in Python, True == 1.
_KINDS = {int: "number", float: "number", str: "text", bool: "constant", type(None): "constant"}


class ConditionError(SnapshotError):
    """A condition is invalid."""


def masked_error(path: str) -> ConditionError:
    """Return the error for a comparison that needs the real value of a masked field."""
    advice = (
        "Use =, != or in with the whole value, or query a single snapshot: `snapkit show FILE TABLE --where CONDITION`."
    )
    return ConditionError(f"{path} is masked, so the result of this comparison is unknown.", "", advice)


class MaskedText(str):
    """A fully or partly masked string that remembers its mask. A condition can test it for equality."""

    __slots__ = ("shown",)
    shown: Callable[[str], Collection[str]]  # returns the possible masked forms of a plaintext value

    def __new__(cls, text: str, mask: Mask, type_: Type, secret: bool) -> Self:
        self = super().__new__(cls, text)
        # Earlier releases masked all sensitive text as a whole.
        self.shown = lambda value: [
            shown_text(value.encode(errors="replace"), each, mask, secret) for each in (type_, ANY)
        ]
        return self


class FieldComparison:
    """A field compared with a value."""

    def __init__(self, path: str, sign: str, value: Any) -> None:
        self.path = path
        self.top_field = re.split(r"[.\[]", path, maxsplit=1)[0]  # `TaskGroups` for `TaskGroups[0].Name`
        self.sign = sign  # `=`, `<`, `<=`, `>`, `>=` or `~`
        self.value = value  # the value, or the regular expression
        self.moment = parse_time(value)  # the value in Unix nanoseconds. None if it is not a time
        #: The precision of the time in nanoseconds. Tables show whole seconds, and users copy them.
        self.precision = 1
        if self.moment is not None and self.moment % SECOND == 0:
            self.precision = SECOND
        #: The nanoseconds of one unit, if the field has times as integers. Otherwise 0.
        self.unit = _TIME_UNITS.get(path.rpartition(".")[2], 0)

    def matches(self, record: Mapping[str, Any]) -> bool:
        """Whether a record in Nomad's JSON meets the condition."""
        if self.path in record:  # a top-level field, the most frequent case
            values = record[self.path]
            if isinstance(values, list):
                return any(map(self._test, values or [None]))
            return self._test(values)
        return any(map(self._test, select(record, self.path)))

    def _test(self, item: Any) -> bool:
        """Whether a single value meets the condition."""
        if isinstance(item, MaskedText) and isinstance(self.value, str) and "masked:" not in self.value:
            return self._test_masked(item, self.value)
        if self.sign == "~":
            return isinstance(item, str) and _is_found(str(self.value), item)
        kind = "text" if isinstance(item, str) else _KINDS.get(type(item), "other")
        if self.moment is not None:  # times can be written in several ways
            moment = item * self.unit if self.unit and kind == "number" else parse_time(item)
            if moment is not None:
                return bool(_ORDER[self.sign](moment // self.precision, self.moment // self.precision))
        if kind != _KINDS[type(self.value)]:
            return False
        if kind == "constant" and self.sign != "=":  # true, false and null have no order
            return False
        return bool(_ORDER[self.sign](item, self.value))

    def _test_masked(self, item: MaskedText, value: str) -> bool:
        """Whether the value behind a mask meets the condition. Raise an error if that is unknown."""
        if self.sign == "=":
            return item in item.shown(value)
        is_plain_search = self.sign == "~" and "^" not in value and "$" not in value
        if is_plain_search and any(_is_found(value, part) for part in MASKED.split(item) if part):
            return True
        raise masked_error(self.path)

    def mask(self, frame: pd.DataFrame) -> RowMask:
        """Return True for each row that meets the condition."""
        import numpy as np

        column = column_of(frame, self.top_field)
        mask = None
        if self.top_field == self.path and column.dtype != object:
            mask = self._mask_of_column(column)
        if mask is None:
            matches = (self.matches({self.top_field: value}) for value in json_values(column))
            mask = np.fromiter(matches, dtype=bool, count=len(column))
        return mask

    def _mask_of_column(self, column: pd.Series[Any]) -> RowMask | None:
        """Do the same as `_test()` for all values of a column at once. None: they must be compared one by one.

        | column | values that can be compared with it | operators |
        | --- | --- | --- |
        | any | null | all, but only `=` finds rows |
        | true and false | true, false | `=` |
        | text | text | all. None for the order of strings, and for strings with times |
        | times | a time | all. None for `~`, which searches the time as text |
        | durations and numbers | a number | all but `~` |

        Other comparisons with such a column are an error. For a column of another type, the result is None.
        """
        import numpy as np
        from pandas.api import types

        missing = column.isna().to_numpy(dtype=bool)
        if self.value is None:
            if self.sign == "=":
                return missing
            return np.zeros(len(column), dtype=bool)
        if types.is_bool_dtype(column.dtype):
            if not isinstance(self.value, bool) or self.sign != "=":
                raise self._type_error("true or false, using =")
            equal: RowMask = column.fillna(not self.value).to_numpy(dtype=bool) == self.value
            return equal
        if types.is_string_dtype(column.dtype):
            if not isinstance(self.value, str):
                raise self._type_error("a quoted string")
            if self.sign == "~":
                return search(column, self.value)
            if self.sign == "=" and self.moment is None:
                return column.isin([self.value]).to_numpy(dtype=bool)
            return None
        if types.is_datetime64_any_dtype(column.dtype):
            if self.sign == "~":
                return None
            times = column.to_numpy(dtype="datetime64[ns]").view("int64")
            moment = self.moment and self.moment // self.precision
            return (
                self._mask_of_numbers(times // self.precision, moment, "a time, such as '2026-11-23 22:00'") & ~missing
            )
        if types.is_timedelta64_dtype(column.dtype):
            durations = column.to_numpy(dtype="timedelta64[ns]").view("int64")
            return self._mask_of_numbers(durations, self.value, "a number of nanoseconds") & ~missing
        if types.is_numeric_dtype(column.dtype):
            return self._mask_of_numbers(column.fillna(0).to_numpy(), self.value, "a number") & ~missing
        return None

    def _mask_of_numbers(self, numbers: npt.NDArray[Any], value: Any, needed: str) -> RowMask:
        """Compare numbers with a value. If it is not a number, the error names the `needed` type."""
        if self.sign == "~" or isinstance(value, bool) or not isinstance(value, int | float):
            raise self._type_error(needed)
        result: RowMask = _ORDER[self.sign](numbers, value)
        return result

    def _type_error(self, needed: str) -> ConditionError:
        """Return the error for a value of the wrong type. An empty result would be misleading."""
        comparison = f"{self.path} {self.sign} {self.value!r:.60}"
        return ConditionError(
            f"The values of {self.path} can't be compared with this value",
            f"condition {comparison}",
            f"Compare {self.path} with {needed}",
        )


def column_of(frame: pd.DataFrame, name: str) -> pd.Series[Any]:
    """Return a column or an index level of a DataFrame."""
    import pandas as pd

    if name in frame.columns:
        return frame[name]
    if name in frame.index.names:
        return pd.Series(frame.index.get_level_values(name))
    raise ConditionError(f"There is no column {name!r:.60}", "", suggest(name, [str(each) for each in frame.columns]))


def json_values(column: pd.Series[Any]) -> list[Any]:
    """Return the values of a column as in Nomad's JSON."""
    from snapkit.snapshot import arrow_frames  # it imports pandas, which is slow

    return arrow_frames.json_values(column)


def select(record: Mapping[str, Any], path: str) -> list[Any]:
    """Return the values at a path: several if it passes through lists, and [None] if there are none."""
    values: list[Any] = [record]
    for quoted, number, name in STEP.findall(path):
        values = [inner for value in values for inner in _descend(value, quoted, number, name)]
    flat = [inner for value in values for inner in (value if isinstance(value, list) else [value])]
    return flat or [None]


def _descend(value: Any, quoted: str, number: str, name: str) -> list[Any]:
    """Return the values after one more step: `["quoted"]`, `[number]` or `.name`. In a list, a name is of each item."""
    if isinstance(value, list):
        if number:
            return value[int(number) : int(number) + 1]
        if quoted:
            return [item for item in value if isinstance(item, dict) and quoted in [item.get(n) for n in _ITEM_NAMES]]
        return [inner for item in value for inner in _descend(item, quoted, number, name)]
    if not isinstance(value, Mapping):
        return [None]
    key = quoted or number or name
    if key not in value:
        key = next((each for each in value if str(each).casefold() == key.casefold()), key)
    return [value.get(key)]


# -- regular expressions
#
# RE2 takes linear time for any pattern. Python's `re` is much faster for one string, but can backtrack
# catastrophically. So it only gets short strings, and simple patterns with the same meaning in both.

MAX_LENGTH_FOR_RE = 1_000  # characters
#: A part of a simple pattern: a character, a set such as `[a-z]`, a word boundary, or a parenthesis.
_PART = r"(?:[\w ./|^$:,')?-]|\\b|\((?!\?)|\[\^?(?:\w-\w|[\w /;*])+\])"
#: A simple pattern, such as `^web-.*[0-9]$` or `(?i)web|api`. Each `*`, `+`, `?` and group can multiply the time that
#: `re` takes. So there is at most one `*` or `+`, which does not repeat a group, and `_MAX_CHOICES` limits the others.
_SIMPLE = re.compile(rf"(?:\(\?i\))?{_PART}*(?:(?<![)?])[*+]{_PART}*)?")
_MAX_CHOICES = 2


def check_pattern(pattern: str) -> None:
    """Raise a ValueError if a regular expression is not valid."""
    if _compile_simple(pattern) is None:
        _compile_re2(pattern)


def _is_found(pattern: str, item: str) -> bool:
    """Whether a regular expression matches in a string."""
    simple = _compile_simple(pattern)
    if simple is None or len(item) > MAX_LENGTH_FOR_RE:
        return _compile_re2(pattern).search(item.encode()) is not None
    return simple.search(item) is not None


@cache
def _compile_re2(pattern: str) -> Any:
    """Compile a pattern for single strings. pyarrow has RE2 too, but imports pandas."""
    import re2

    options = re2.Options()
    options.log_errors = False
    try:
        return re2.compile(pattern.encode(), options)
    except re2.error as error:
        raise ValueError(text_field(error.args[0])) from error


@cache
def _compile_simple(pattern: str) -> re.Pattern[str] | None:
    """Compile a simple pattern for Python's `re`. None: only RE2 can search it, or say why it is not valid."""
    choices = re.findall(r"[(?]", pattern.removeprefix("(?i)"))
    if len(choices) <= _MAX_CHOICES and _SIMPLE.fullmatch(pattern):
        with suppress(re.error, RecursionError):
            # In RE2, `$` never matches before a line break, and words consist of ASCII characters.
            return re.compile(pattern.replace("$", r"\Z").replace(r"\b", r"(?a:\b)"))
    return None


def search(strings: Any, pattern: str) -> RowMask:
    """Return whether RE2 finds a regular expression in each string."""
    import numpy as np
    import pyarrow as pa
    import pyarrow.compute as pc

    result: RowMask = np.asarray(
        pc.fill_null(pc.match_substring_regex(pa.array(strings, pa.large_string(), from_pandas=True), pattern), False)
    )
    return result
