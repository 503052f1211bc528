"""Stops the wall clock for snapkit. Timeouts use the monotonic clock, which keeps running."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from datetime import datetime, tzinfo
from functools import cache
from importlib import import_module
from types import ModuleType
from unittest import mock

from snapkit._internal.time_units import SECOND
from tests.conftest import ROOT


class _LikeDatetime(type):
    def __instancecheck__(cls, instance: object) -> bool:
        return isinstance(instance, datetime)


@cache
def _modules_that_read_the_clock() -> list[ModuleType]:
    paths = [path for path in sorted(ROOT.glob("snapkit/**/*.py")) if b"datetime.now(" in path.read_bytes()]
    names = [".".join(path.relative_to(ROOT).with_suffix("").parts) for path in paths]
    return [import_module(name.removesuffix(".__init__")) for name in names]


@contextmanager
def fixed_clock(moment: datetime) -> Iterator[None]:
    """Make `datetime.now()` in snapkit, and `time.time_ns()`, return this moment."""

    class Fixed(datetime, metaclass=_LikeDatetime):  # the built-in class can't be patched
        @classmethod
        def now(cls, tz: tzinfo | None = None) -> datetime:
            return moment.astimezone(tz)

    with ExitStack() as stack:
        for module in _modules_that_read_the_clock():
            stack.enter_context(mock.patch.object(module, "datetime", Fixed, create=True))
        stack.enter_context(mock.patch("time.time_ns", return_value=int(moment.timestamp()) * SECOND))
        yield
