"""Keeps an answer that lacks a part of its input from looking complete in Python.

Where a command prints what is left and exits with 2, its function raises `IncompleteError`. The code that finds a gap
records it with `add_gap()`, and the function that the user has called raises, once it has its answer. So a command, a
widget or a report that calls such a function gets the answer, and reports the gap in its own way.

A result with a verdict, such as that of `triage()`, is not `ok` instead. A lock-out and a recovery go on. But every
function raises if it has met a damaged file itself, unlike one that `Backups` has already named.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import wraps
from typing import Any, TypeVar, cast

from snapkit._internal.source_notes import is_inside_call, source_notes
from snapkit.errors import IncompleteError

F = TypeVar("F", bound=Callable[..., Any])


class MayAllowIncomplete:
    """An input whose owner can accept incomplete answers. Each call that gets it then only warns."""

    _allows_incomplete = False


def add_gap(sentences: str) -> None:
    """Record what the answer of the running call lacks, and the way on."""
    with source_notes() as notes:
        notes.gaps.append(sentences)


def raises_if_incomplete(function: F) -> F:
    """Decorate a public function, so that it raises `IncompleteError` instead of returning an answer with a gap."""
    return _checked(function, only_if_damaged=False)


def raises_if_damaged(function: F) -> F:
    """Decorate a public function that goes on with other gaps, so that it raises if it has left out a damaged file."""
    return _checked(function, only_if_damaged=True)


def _checked(function: F, *, only_if_damaged: bool) -> F:
    takes_log = "log" in function.__annotations__

    @wraps(function)
    def call(*args: Any, **kwargs: Any) -> Any:
        if is_inside_call():
            return function(*args, **kwargs)
        with source_notes(takes_log=takes_log) as notes:
            answer = function(*args, **kwargs)
            gaps = dict.fromkeys([*notes.gaps, *notes.missing_notes()])
        if gaps and (notes.has_damaged or not only_if_damaged) and not _is_allowed([*args, *kwargs.values()]):
            raise IncompleteError.of(answer, " ".join(gaps))
        return answer

    return cast("F", call)


def _is_allowed(arguments: Iterable[object]) -> bool:
    return any(_is_allowed(each) if isinstance(each, list | tuple) else _allows_incomplete(each) for each in arguments)


def _allows_incomplete(argument: object) -> bool:
    return isinstance(argument, MayAllowIncomplete) and argument._allows_incomplete
