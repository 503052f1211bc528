"""Applies `reveal` and `metadata` of `open()` and `Backups()` to the calls of the user, and to no others.

The caller's module decides. So snapkit's own code gets masks unless it passes a switch, and a report, a case file or a
widget can't show a secret because of the way in which its snapshot was opened.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Mapping
from functools import wraps
from typing import Any, TypeVar, cast

F = TypeVar("F", bound=Callable[..., Any])


def default_switches(owner: Any) -> Mapping[str, bool]:
    """Return the switches of a `Snapshot` or `Backups` for the code that has called the current function."""
    caller = sys._getframe(1).f_back
    module = caller.f_globals.get("__name__", "") if caller else ""
    return {} if str(module).partition(".")[0] == "snapkit" else dict(owner._switches)


def with_default_switches(method: F) -> F:
    """Decorate a method, so that a call without either switch gets those of its object. Put this decorator first."""

    @wraps(method)
    def call(self: Any, /, *args: Any, **options: Any) -> Any:
        if options.get("reveal") is None and options.get("metadata") is None:
            options |= default_switches(self)
        return method(self, *args, **options)

    return cast("F", call)
