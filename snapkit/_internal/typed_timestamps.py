"""Parses a time for the functions that compare it with a pandas Timestamp. They take more forms than an option."""

from __future__ import annotations

import re
import warnings
from contextlib import suppress
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from snapkit._internal.schema.codec import parse_time
from snapkit._internal.typed_times import invalid_time_error, normalize_to_iso

if TYPE_CHECKING:
    import pandas as pd

_CLOCK = re.compile(r"\d+:[\d:.,]+ *([AP]M)? *(UTC|GMT)? *([+-]\d\d(:?\d\d)?)?")
_MONTH_NAME = re.compile(r"JAN|FEB|MAR|APR|MAY|JUN|JUL|AUG|SEP|OCT|NOV|DEC")


def timestamp_of(value: str | datetime | float) -> pd.Timestamp:
    """Parse the time of a function's argument: what an option takes, and what else pandas reads correctly."""
    import pandas as pd  # slow to import, and the commands that show a log rarely need it

    given = value
    if isinstance(value, str):
        if value.strip().lower() in ("now", "today"):  # pandas would return the local time
            given = datetime.now(UTC)
        elif parse_time(iso := normalize_to_iso(value)) is not None:
            given = iso
        elif not _is_unambiguous(value.upper()):
            raise invalid_time_error(value)
    elif isinstance(value, int | float):  # It may be a date or Unix seconds, and pandas would read nanoseconds.
        raise invalid_time_error(value)
    with suppress(ValueError, TypeError, OverflowError, FutureWarning), warnings.catch_warnings():
        warnings.simplefilter("error", FutureWarning)  # pandas 2 only warns, and drops a time zone that it lacks.
        if pd.notna(timestamp := pd.Timestamp(given)):
            return timestamp if timestamp.tz is not None else timestamp.tz_localize("UTC")
    raise invalid_time_error(value)


def _is_unambiguous(text: str) -> bool:
    """Whether a time in upper case has only one reading. For any other, pandas would guess.

    It takes 09:35 for today, 05/01/2027 for May, 27-Jan-05 for 2005, and UTC+1 for UTC-1.
    """
    if re.search(r"(UTC|GMT|Z) *[+-] *[0:]*[1-9]", text):
        return False
    numbers = re.findall(r"\d+", _CLOCK.sub(" ", text))
    shape = "".join({1: "n", 2: "n", 4: "Y"}.get(len(number), "?") for number in numbers)
    if _MONTH_NAME.search(text):
        return shape in ("nY", "Yn")
    if shape == "Ynn":
        return int(numbers[1]) <= 12
    if shape == "nnY":
        first, second = map(int, numbers[:2])
        return first == second or max(first, second) > 12
    return shape == "nnn" and int(numbers[0]) <= 12 < int(numbers[1])  # Only 12/17/26 has no month in the middle.
