"""Compares the answer of a learner with the correct one.

An answer can be a text, a number, a list, a DataFrame and so on. An unexpected one is wrong, but raises no error.
"""

from __future__ import annotations

import math
import warnings
from collections.abc import Iterable, Mapping, Sequence
from datetime import date, datetime, timedelta
from itertools import islice
from pathlib import PurePath
from typing import Any, TypeAlias

#: All accepted names of one thing, such as `shop/web` and `web`.
Name: TypeAlias = frozenset[str]
#: A right answer: the names of some things, a number, a time, or the kind of each file.
Truth: TypeAlias = Sequence[Name] | float | datetime | Mapping[str, str]
#: Why an answer is wrong, without the solution. Empty: it is right.
Wrong: TypeAlias = str

MOST = 1_000  # items of an answer: the others are ignored
NOTHING = "Replace the three dots with your answer."


def name(*parts: object, alone: bool = False) -> Name:
    """Return the accepted names of a thing: its parts, joined by slashes. `alone` also accepts the last part."""
    joined = "/".join(_normal(str(part)) for part in parts)
    return frozenset({joined, _normal(str(parts[-1]))} if alone else {joined})


def is_nothing(answer: Any) -> bool:
    """Whether there is no answer yet: three dots, None or an empty text."""
    return answer is ... or answer is None or (isinstance(answer, str) and not answer.strip(" .…"))


# -- read an answer


def text_of(value: Any) -> str | None:
    """Return a single value as text, the same for 13, 13.0, `13 ` and numpy's 13. None: it is no single value."""
    if isinstance(value, bytes | bytearray | memoryview):
        try:
            value = bytes(value).decode()
        except UnicodeDecodeError:  # such as a checksum
            value = bytes(value).hex()
    if isinstance(value, bool | int | float | date | datetime | timedelta):
        return _normal(str(value))
    if isinstance(value, PurePath):
        return _normal(value.name)
    if isinstance(value, str):
        return _normal(value)
    if getattr(value, "shape", None) == () and hasattr(value, "item"):  # numpy's
        return text_of(value.item())
    return None


def _normal(text: str) -> str:
    text = " ".join(text.split()).strip("\"'`").casefold()
    number = number_of(text)
    return text if number is None else f"{number:.15g}"


def number_of(text: str) -> float | None:
    """Return the number in a text such as `1,234`, `1_234` or `12.0`. None: it is no number."""
    try:
        number = float(text.replace(",", "").replace("_", "").strip())
    except ValueError:
        return None
    return number if math.isfinite(number) else None


def items_of(value: Any) -> list[Any]:
    """Return the items of a collection: the keys of a dict, the values of a column, the labels of a table."""
    if hasattr(value, "itertuples"):  # a table. Without labels, it gives its rows
        rows = (row[0] if len(row) == 1 else row for row in value.itertuples(index=False, name=None))
        value = rows if _is_plain(value.index) else value.index
    elif hasattr(value, "tolist"):
        value = value.tolist()
    try:
        return list(islice(value, MOST))
    except TypeError:
        return []


def _is_plain(index: Any) -> bool:
    """Whether the labels of a table only number its rows."""
    return getattr(index, "name", None) is None and all(type(label) is int for label in islice(index, MOST))


def readings(answer: Any) -> list[frozenset[str]]:
    """Return each way to read an answer as names. `("shop", "web")` is two names, or one name with two parts."""
    single = text_of(answer)
    if single is not None:  # perhaps a list with commas, or one of single words, such as the output of a command
        return [frozenset({single}), _names(single.split(",")), _names(single.replace(",", " ").split())]
    result = [_names(items_of(answer))]
    if isinstance(answer, Mapping):
        result.append(_names(islice(answer.values(), MOST)))
    if isinstance(answer, tuple | list) and 1 < len(answer) <= 3:  # the key of a job's version has three parts
        result.append(_names([answer]))
    if hasattr(answer, "iloc") and getattr(answer, "ndim", 0) == 1:  # the labels of a column can be the answer, too
        result.append(_names(islice(answer.index, MOST)))
    return result


def _names(items: Iterable[Any]) -> frozenset[str]:
    return frozenset(filter(None, map(_joined, items)))


def _joined(item: Any) -> str:
    """Return an item as a name. The parts of a key are joined by slashes. Empty: it is no name."""
    single = text_of(item)
    if single is not None:
        return single
    parts = [text_of(part) for part in items_of(item)]
    if None not in parts:
        return "/".join(part for part in parts if part is not None)
    return ""


def written(answer: Any) -> str:
    """Return an answer as the learner gave it, as text. Labels of a table or a dict stand before their values."""
    if answer is ...:
        return ""
    if (single := text_of(answer)) is not None:
        return answer if isinstance(answer, str) else single
    if hasattr(answer, "to_dict") and getattr(answer, "ndim", 0) == 1 and not _is_plain(answer.index):
        answer = answer.to_dict()
    if isinstance(answer, Mapping):
        return ", ".join(f"{_as_text(key)}: {_as_text(value)}" for key, value in islice(answer.items(), MOST))
    return ", ".join(map(_as_text, items_of(answer)))


def _as_text(item: Any) -> str:
    """Return an item, or the parts of a key, as they are. Of a path only the name, because others get the page."""
    if isinstance(item, tuple):
        return "/".join(map(_as_text, item))
    return item.name if isinstance(item, PurePath) else str(item)


def only(answer: Any) -> Any:
    """Return the only value of a collection, even if it is nested. Return any other answer unchanged."""
    for _ in range(5):  # not forever, because a list can contain itself
        if text_of(answer) is not None:
            break
        items = items_of(answer)
        if isinstance(answer, Mapping) and len(answer) == 1:
            items = list(answer.values())
        if len(items) != 1:
            break
        answer = items[0]
    return answer


# -- judge an answer


def judge_answer(answer: Any, truth: Truth, what: str = "") -> Wrong:
    """Judge whether an answer is the right one. `what` describes names for the message."""
    match truth:
        case int() | float():
            return judge_number(answer, truth)
        case datetime():
            return judge_moment(answer, truth)
        case Mapping():
            return judge_mapping(answer, truth)
    return judge_names(answer, truth, what)


def judge_names(answer: Any, truth: Iterable[Name], what: str) -> Wrong:
    """Judge whether an answer names exactly these things, in any order. `what` describes them for the message."""
    expected = list(truth)
    accepted: Name = frozenset().union(*expected)

    def fit(reading: frozenset[str]) -> tuple[int, int]:
        right = sum(not names.isdisjoint(reading) for names in expected)
        return right, -len(reading - accepted) if right else 0

    best = max(readings(answer), key=fit)  # if no reading has a right name, the first one
    right, wrong = fit(best)[0], len(best - accepted)
    if right == len(expected) and not wrong:
        return ""
    if not right and not wrong:
        return f"This can't be read as {what}."
    if not right and wrong == 1:
        return "It is not that one."
    if not right:
        return "None of these belongs here."
    parts = [f"{right} of what you named belong{'s' * (right == 1)} here"]
    if wrong:
        parts.append(f"{wrong} do{'es' * (wrong == 1)} not")
    if right < len(expected):
        parts.append("something is still missing")
    return f"{', and '.join(parts)}."


def judge_number(answer: Any, truth: float) -> Wrong:
    """Judge whether an answer is this number."""
    text = text_of(only(answer))
    if text is None:
        return "This is not a single number."
    number = number_of(text)
    if number is None:
        return "This is not a number."
    if abs(number - truth) <= 1e-9 * max(1.0, abs(truth)):
        return ""
    return "It is another number."


def judge_moment(answer: Any, truth: Any) -> Wrong:
    """Judge whether an answer is this time, to the second. A time without a zone counts as UTC."""
    import pandas as pd

    answer = only(answer)
    try:
        with warnings.catch_warnings(action="ignore"):  # pandas guesses the order of day and month
            moment = pd.to_datetime([answer.decode() if isinstance(answer, bytes) else answer], utc=True)[0]
    except (ValueError, TypeError, OverflowError, ArithmeticError):
        return "This can't be read as a time. Write it as 2026-11-23 08:00:00."
    if pd.isna(moment):
        return "This is not a time. Write it as 2026-11-23 08:00:00."
    away = abs((moment - truth).total_seconds())
    if away < 1:
        return ""
    if moment == truth.normalize():
        return "The day is right. The time of day is missing."
    if away < 60:
        return "The minute is right, the second is not."
    # Time zones differ from UTC by half hours, and by up to 14 hours. The answer may lack the milliseconds.
    if min(away % 1800, -away % 1800) < 1 and away <= 14 * 3600 + 1:
        return "Only the time zone is wrong: give the time in UTC."
    return "That is another time. (Is the unit right? Milliseconds are not seconds.)"


def judge_mapping(answer: Any, truth: Mapping[str, str]) -> Wrong:
    """Judge whether an answer gives the right kind for each file."""
    if hasattr(answer, "to_dict"):
        answer = answer.to_dict()
    if not isinstance(answer, Mapping):
        return "This is not a dict. Its keys are the files, and its values what is wrong with them."
    answered = {}
    for key, value in islice(answer.items(), MOST):
        file, kind = text_of(key), text_of(value)
        if file and kind and kind != "...":
            answered[f"{file.removesuffix('.snap')}.snap"] = kind
    if not answered:
        return NOTHING
    unknown = sorted(set(answered.values()) - set(map(_normal, truth.values())))
    if unknown:
        return f"{unknown[0]!r:.40} is not one of the kinds above."
    right = sorted(file for file, kind in truth.items() if answered.get(file) == _normal(kind))
    if len(right) == len(truth):
        return ""
    unanswered = len(truth.keys() - answered.keys())
    result = f"{len(right)} of {len(truth)} are right"
    if right:
        result += f": {', '.join(right)}"
    if unanswered:
        return f"{result}; {unanswered} are without an answer."
    return f"{result}."
