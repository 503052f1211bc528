"""Reads parameters in the forms in which papermill, environment variables and people pass them."""

from __future__ import annotations

import inspect
import os
import re
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from functools import partial, wraps
from itertools import chain, repeat
from pathlib import Path
from typing import Any, TypeVar, cast

from snapkit.errors import SnapshotError

F = TypeVar("F", bound=Callable[..., Any])

_FLAGS = {"": False, "0": False, "false": False, "no": False, "1": True, "true": True, "yes": True}
_PATH_TYPES = re.compile(r"\b(PathLike|Path|Source)\b")


def as_flag(name: str, value: object) -> bool:
    """Return a boolean parameter. papermill converts only `True` and `False`, and the string `false` is truthy."""
    if isinstance(value, bool):
        return value
    word = as_text(value).lower()
    if word not in _FLAGS:
        raise SnapshotError(f"The parameter {name} is {value!r:.40}.", "", "Set it to True or False.")
    return _FLAGS[word]


def as_number(name: str, value: object) -> float:
    """Return a parameter that is a number and not negative."""
    with suppress(ValueError):
        if (number := float(str(value))) >= 0:
            return number
    raise SnapshotError(f"The parameter {name} is {value!r:.40}.", "", "Set it to a number, 0 or more.")


def as_count(name: str, value: object) -> int:
    """Return a parameter that is a whole number, 1 or more."""
    with suppress(ValueError):
        if (number := float(str(value))) >= 1 and number.is_integer():
            return int(number)
    raise SnapshotError(f"The parameter {name} is {value!r:.40}.", "", "Set it to a whole number, 1 or more.")


def as_text(value: object) -> str:
    """Return a parameter as a string without surrounding spaces. None gives ""."""
    return "" if value is None else str(value).strip()


def as_list(value: object) -> list[str]:
    """Return a list parameter. `papermill -p` passes one string, with commas or spaces between the items."""
    if isinstance(value, Iterable) and not isinstance(value, str):
        return [str(item) for item in value]
    return re.findall(r"[^,\s]+", as_text(value))


def as_target(name: str, value: object) -> str | None:
    """Return a parameter for which None selects the sample. An empty string, from an unset variable, is an error."""
    if value is not None and not as_text(value):
        raise SnapshotError(f"The parameter {name} is empty.", "", "Set it, or use None for the sample.")
    return as_text(value) or None


def is_number_of(given: object, short_id: str) -> bool:
    """Whether a parameter is the number into which papermill or YAML turns a short ID.

    papermill passes `01234567` as 1234567 (from YAML as an octal number), and `1234e012` as a float.
    """
    if isinstance(given, bool) or not isinstance(given, int | float):
        return False
    conversions: list[Callable[[str], float]] = [float]
    if short_id.startswith("0"):
        conversions += [partial(int, base=8), partial(int, base=0)]
    for convert in conversions:
        with suppress(ValueError):
            if convert(short_id) == given:
                return True
    return False


def expand_home(location: str | os.PathLike[str] | int) -> str:
    """Return a path, pattern or URL with `~` expanded and without surrounding spaces, unless a file has this very name.

    papermill turns a name such as `20261109` into a number.
    """
    text = str(location) if isinstance(location, int) else os.fspath(location)
    expanded = os.path.expanduser(text.strip())  # noqa: PTH111 - Path would raise for an unknown user
    return text if expanded == text or os.path.lexists(text) else expanded


def as_path(path: str | os.PathLike[str] | int) -> Path:
    """Return a local path, as `expand_home()` reads it."""
    return Path(expand_home(path))


def normalize_arguments(function: F, options: Mapping[str, str] | None = None) -> F:
    """Decorate a public function, so that it receives flags as booleans, and paths with `~` expanded.

    The annotations say which arguments these are. `options` has the annotations of those in `**options`.
    """
    parameters = inspect.signature(function).parameters.values()
    annotations = {one.name: str(one.annotation) for one in parameters} | dict(options or {})
    readers = {name: read for name, annotation in annotations.items() if (read := _reader(name, annotation))}
    positional = [one.name for one in parameters if one.kind in (one.POSITIONAL_ONLY, one.POSITIONAL_OR_KEYWORD)]
    rest = next((one.name for one in parameters if one.kind is one.VAR_POSITIONAL), "")

    def normalized(name: str, value: object) -> object:
        return readers[name](value) if name in readers else value

    @wraps(function)
    def call(*args: Any, **kwargs: Any) -> Any:
        names = chain(positional, repeat(rest))
        keywords = {name: normalized(name, value) for name, value in kwargs.items()}
        return function(*map(normalized, names, args), **keywords)

    return cast("F", call)


def _reader(name: str, annotation: str) -> Callable[[object], object] | None:
    if annotation == "bool":
        return partial(as_flag, name)
    if annotation.startswith("bool | "):
        return partial(_flag_or_other, name, annotation)
    if _PATH_TYPES.search(annotation):
        return _with_home
    return None


def _flag_or_other(name: str, annotation: str, value: object) -> object:
    """Read an argument that is a flag or something else, such as `bool | None` or `bool | Literal['suspect']`."""
    if value is None:
        return None if "None" in annotation else False
    if isinstance(value, str):
        is_literal = repr(value) in annotation
        if is_literal or (annotation == "bool | str" and as_text(value).lower() not in _FLAGS):
            return value
    elif isinstance(value, Collection) and "Collection" in annotation:
        return value
    return as_flag(name, value)


def _with_home(value: object) -> object:
    if isinstance(value, str | int) and not isinstance(value, bool):
        return expand_home(value)
    if isinstance(value, Path):
        return as_path(value)
    if isinstance(value, list | tuple):
        return [_with_home(item) for item in value]
    return value
