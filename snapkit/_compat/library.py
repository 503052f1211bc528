"""Adds deprecated attributes to classes, and deprecated arguments and results to functions."""

from __future__ import annotations

import warnings
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from functools import partial, wraps
from typing import Any, TypeVar, cast

from snapkit._compat.old_names import IGNORED, NAMES, SUCCESSORS, WRAPPERS
from snapkit.errors import SnapshotError

F = TypeVar("F", bound=Callable[..., Any])
C = TypeVar("C", bound=type)

#: The name of a function, and keyword arguments that an old command-line option adds to its calls.
_passed: ContextVar[tuple[str, Mapping[str, Any]]] = ContextVar("passed", default=("", {}))


def is_adapter(new: str) -> bool:
    """Whether a value of `NAMES` names an adapter."""
    return new.startswith("snapkit._compat.adapters.")


def resolve(name: str) -> Any:
    """Import a module, or `module:attribute`."""
    from pkgutil import resolve_name

    return resolve_name(name)


def deprecation(old: str, new: str) -> str:
    """Return the warning message for a deprecated name."""
    old = old.replace(":", ".")
    if new == IGNORED:
        return f"{old} is deprecated, and has no effect."
    if is_adapter(new):
        if old not in SUCCESSORS:
            return f"{old} is deprecated."
        new = SUCCESSORS[old]
    return f"{old} is deprecated. Use {new.replace(':', '.')}."


def warn(old: str, new: str) -> None:
    """Warn the caller of the function that calls this."""
    warnings.warn(deprecation(old, new), DeprecationWarning, stacklevel=3)


# -- attributes


class _OldAttribute:
    def __init__(self, old: str) -> None:
        self._old = old

    def __get__(self, instance: object, owner: type) -> Any:
        new = NAMES[self._old]
        if instance is not None:
            warn(self._old, new)
        if is_adapter(new):  # a function or a property
            return resolve(new).__get__(instance, owner)
        return getattr(owner if instance is None else instance, new)


def with_old_attributes(owner: C) -> C:
    """Give a class its old attributes, and the old arguments and results of its constructor and methods."""
    name = owner.__name__
    for old in NAMES:
        if old.startswith(f"{name}.") and "(" not in old:  # with parentheses, it is an argument
            setattr(owner, old.rpartition(".")[2], _OldAttribute(old))
    methods = [old.rpartition(".")[2] for old in WRAPPERS if old.startswith(f"{name}.")]
    if any(old.startswith(f"{name}(") for old in NAMES):
        methods.append("__init__")
    for method in methods:
        setattr(owner, method, with_old_arguments(getattr(owner, method)))
    return owner


# -- arguments


def with_old_arguments(function: F, name: str = "") -> F:
    """Let a function accept its deprecated keyword arguments. `name` is its name in `NAMES`, if that differs."""
    name = name or function.__qualname__.removesuffix(".__init__")
    # The old argument -> its key in `NAMES`, such as "patience" -> "apply_restore(patience)".
    known = {old[len(name) + 1 : -1]: old for old in NAMES if old.startswith(f"{name}(")}

    @wraps(function)
    def call(*args: Any, **kwargs: Any) -> Any:
        adapted: Callable[..., Any] = function
        if name in WRAPPERS:
            adapted = partial(resolve(WRAPPERS[name]), adapted)
        for argument in known.keys() & kwargs.keys():
            warn(known[argument], NAMES[known[argument]])
        receiver, passed = _passed.get()
        if receiver == name:
            kwargs.update(passed)
        for argument in known.keys() & kwargs.keys():
            new = NAMES[known[argument]]
            if is_adapter(new):
                adapted = partial(resolve(new), adapted)
                continue
            value = kwargs.pop(argument)
            if new.startswith("*"):
                args = args if value is None else (*args, value)  # None was the default, and meant that there is none
            elif new != IGNORED:
                kwargs[new] = value
        return adapted(*args, **kwargs)

    return cast("F", call)


@contextmanager
def passing(function: str, **arguments: Any) -> Iterator[None]:
    """Add keyword arguments to the calls of a function that has `with_old_arguments`."""
    receiver, passed = _passed.get()
    token = _passed.set((function, {**passed, **arguments} if receiver == function else arguments))
    try:
        yield
    finally:
        _passed.reset(token)


# -- errors, whose module can't import this one


def _with_old_error_arguments(error: type) -> None:
    if "__init__" in vars(error):
        error.__init__ = with_old_arguments(vars(error)["__init__"], "SnapshotError")  # type: ignore[misc]


with_old_attributes(SnapshotError)
for _error in SnapshotError.__subclasses__():
    _with_old_error_arguments(_error)
SnapshotError.__init_subclass__ = classmethod(_with_old_error_arguments)  # type: ignore[assignment, method-assign]
