"""Reads parameters in the forms in which papermill, environment variables and people pass them."""

from __future__ import annotations

import inspect
import os
import re
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import wraps
from pathlib import Path
from typing import Any, TypeVar, cast

from snapkit.errors import SnapshotError

F = TypeVar("F", bound=Callable[..., Any])

_FLAGS = {"": False, "0": False, "false": False, "no": False, "1": True, "true": True, "yes": True}


def as_flag(name: str, value: object) -> bool:
    """Return a boolean parameter. papermill converts only `True` and `False`, and the string `false` is truthy."""
    if isinstance(value, bool):
        return value
    word = as_text(value).lower()
    if word not in _FLAGS:
        raise SnapshotError(f"The parameter {name} is {value!r:.40}.", "", "Set it to True or False.")
    return _FLAGS[word]


def check_flags(function: F) -> F:
    """Decorate a function, so that each argument with the annotation `bool` passes through `as_flag`.

    With the annotation `bool | None`, None stays None.
    """
    parameters = inspect.signature(function).parameters.values()
    flags = {one.name: one.annotation for one in parameters if one.annotation in ("bool", "bool | None")}
    positional = [one.name for one in parameters if one.kind in (one.POSITIONAL_ONLY, one.POSITIONAL_OR_KEYWORD)]

    def read(name: str, value: object) -> object:
        if name not in flags or (value is None and flags[name] != "bool"):
            return value
        return as_flag(name, value)

    @wraps(function)
    def call(*args: Any, **kwargs: Any) -> Any:
        named = map(read, positional, args)
        keywords = {name: read(name, value) for name, value in kwargs.items()}
        return function(*named, *args[len(positional) :], **keywords)

    return cast("F", call)


def as_number(name: str, value: object) -> float:
    """Return a parameter that is a number and not negative."""
    with suppress(ValueError):
        if (number := float(str(value))) >= 0:
            return number
    raise SnapshotError(f"The parameter {name} is {value!r:.40}.", "", "Set it to a number, 0 or more.")


def as_text(value: object) -> str:
    """Return a parameter as a string without surrounding spaces. None gives ""."""
    return "" if value is None else str(value).strip()


def as_list(value: object) -> list[str]:
    """Return a list parameter. `papermill -p` passes one string, with commas or spaces between the items."""
    if isinstance(value, Iterable) and not isinstance(value, str):
        return [str(item) for item in value]
    return re.findall(r"[^,\s]+", as_text(value))


def expand_home(location: str | os.PathLike[str]) -> str:
    """Return a path, pattern or URL with a leading `~` expanded. Only a shell does that by itself."""
    return os.path.expanduser(location)  # noqa: PTH111 - Path would alter a URL, and raise for an unknown user


def as_path(path: str | os.PathLike[str]) -> Path:
    """Return a local path with a leading `~` expanded."""
    return Path(expand_home(path))
