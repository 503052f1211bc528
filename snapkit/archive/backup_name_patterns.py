"""Tells whether two paths come from two runs of one backup script."""

from __future__ import annotations

import re

_DAYS = r"(?:mon|tues?|wed(?:nes)?|thu(?:rs)?|fri|sat(?:ur)?|sun)(?:day)?"
_MONTHS = (
    r"jan(?:uary)?|feb(?:ruary)?|mar(?:ch)?|apr(?:il)?|may|june?|july?|aug(?:ust)?|sep(?:tember)?|oct(?:ober)?"
    r"|nov(?:ember)?|dec(?:ember)?"
)
#: A pattern for the name of a day or a month, in lower case.
CALENDAR_NAME = rf"(?<![a-z])(?:{_DAYS}|{_MONTHS})(?![a-z])"
_UUID = r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}"
_HEX_ID = r"(?<![a-z\d])(?=[a-f]*\d)[0-9a-f]{7,}(?![a-z\d])"
_NUMBER = r"\d{4,}|(?<![a-z\d])\d+|(?<=\d[thm])\d+"  # also in `09t02h00m01`, but not in `host1`
_VARYING_PART = re.compile("|".join((_UUID, _HEX_ID, _NUMBER, CALENDAR_NAME)))
_DATE = re.compile(rf"(?<!\d)20\d\d|\d{{10}}|{CALENDAR_NAME}")  # a year, seconds since 1970, or a name
#: A word with a short number, such as `node-4`, unless the number begins a date, as in `nomad-03-11-2026`.
_NUMBERED_WORD = re.compile(rf"(?P<word>[a-z]+)[-_]\d{{1,3}}(?![a-z\d])(?![-_.](?:\d\d?(?!\d)|{CALENDAR_NAME}))")


def has_date(path: str) -> bool:
    return _DATE.search(path.lower()) is not None


def shape_of(path: str) -> str:
    """Return a path without what differs between two runs: dates, numbers, IDs and the suffix of a rotation."""
    shape = _VARYING_PART.sub("#", path.lower())
    return shape.removesuffix(".#")


def series_of(path: str) -> tuple[str, ...]:
    """Return the shape of a path, and its numbered words that probably name a host or a cluster, such as `node-4`.

    In a file's name, such a word counts only if the path also has a date. Otherwise, it numbers the runs.
    """
    lower = path.lower()
    searched = lower if has_date(path) else lower.rpartition("/")[0]
    numbered = _NUMBERED_WORD.finditer(re.sub(_UUID, "#", searched))
    names = [match[0] for match in numbered if not re.fullmatch(CALENDAR_NAME, match["word"])]
    return shape_of(path), *names
