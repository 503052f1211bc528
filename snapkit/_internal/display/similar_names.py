"""Finds the columns that a guessed name may mean."""

from __future__ import annotations

import re
from collections.abc import Iterable

_WORD = re.compile(r"[A-Z]+s?(?![a-z])|[A-Z]?[a-z]+|\d+")
MAX_NAMES = 4


def _words(name: str) -> list[str]:
    """Return the words of a name in lower case and in the singular: `job` and `id` for `JobIDs` or `job_id`."""
    return [word.lower().removesuffix("s") for word in _WORD.findall(name)]


def same_names(guess: str, names: Iterable[str]) -> list[str]:
    """Return the names that differ from a guess only in case, underscores or a plural."""
    letters = "".join(_words(guess))
    return [name for name in names if name == guess or (letters and "".join(_words(name)) == letters)]


def longer_names(guess: str, names: Iterable[str]) -> list[str]:
    """Return the first names that have all words of a guess, such as `ClientStatus` for `Status`."""
    words = set(_words(guess))
    return [name for name in names if words and words <= set(_words(name))][:MAX_NAMES]


def shorter_names(guess: str, names: Iterable[str]) -> list[str]:
    """Return the first names whose words are all in a guess, such as `Job` for `JobID`."""
    return [name for name in names if longer_names(name, [guess])][:MAX_NAMES]
