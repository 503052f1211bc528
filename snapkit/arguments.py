"""Rejects unknown keyword arguments, because a misspelled `dry_run` must not write to a cluster."""

from __future__ import annotations

import inspect
from collections.abc import Callable
from functools import wraps
from typing import Any, TypeVar, cast, is_typeddict

from snapkit.compat import with_old_arguments
from snapkit.errors import suggest
from snapkit.parameters import normalize_arguments

F = TypeVar("F", bound=Callable[..., Any])


def check_arguments(options: Callable[..., Any]) -> Callable[[F], F]:
    """Decorate a function that takes `**options`, so that it raises TypeError for an unknown keyword.

    `options`: the function or class that these options are forwarded to, or a TypedDict of them.
    This includes `normalize_arguments`.
    """

    def decorate(function: F) -> F:
        own = [one.name for one in inspect.signature(function).parameters.values() if one.kind is not one.VAR_KEYWORD]
        forwarded = options.__annotations__ if is_typeddict(options) else inspect.signature(options).parameters
        known = list(dict.fromkeys([*own, *forwarded]))
        typed = options.__annotations__ if is_typeddict(options) else {}
        annotations = {name: annotation.__forward_arg__ for name, annotation in typed.items()}
        normalized = normalize_arguments(function, annotations)

        @wraps(function)
        def call(*args: Any, **kwargs: Any) -> Any:
            for name in kwargs:
                if name not in known:
                    raise TypeError(f"{function.__name__}() has no argument {name!r}. {suggest(name, known)}")
            return normalized(*args, **kwargs)

        return with_old_arguments(cast("F", call))

    return decorate
