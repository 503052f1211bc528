"""The progress indicator: one line with the current phase, a bar if the total is known, and the elapsed time.

The command line runs an `Indicator` for each command, and a notebook for each cell. Its thread keeps the time ticking,
so slow code needs no changes to be covered. Library code only adds detail, with `phase()` or `@with_progress`.
Without an indicator, and outside the main thread, these do nothing.
"""

from __future__ import annotations

import os
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from contextvars import copy_context
from functools import wraps
from typing import Any, NamedTuple, TypeVar, cast

from snapkit._internal.urls import split_url

F = TypeVar("F", bound=Callable[..., Any])

DELAY = 1.0  # seconds of silence before the indicator appears
INTERVAL = 0.2  # seconds between updates


class Phase:
    """A named part of an operation. It is also a `progress` callback: `phase(done, total)`."""

    def __init__(self, title: str) -> None:
        self.title = title
        self.count: tuple[int, int | None] = (0, None)

    def __call__(self, done: int, total: int | None) -> None:
        """Record the work done so far. Without a total, `done` counts bytes. Any thread may call this."""
        self.count = (done, total)


class Status(NamedTuple):
    """The content of the indicator at one moment."""

    title: str
    fraction: float | None  # None if there is no bar
    counters: str  # such as "75%, 12 s"


class Indicator:
    """Redraws the status from a background thread, between `start()` and `stop()`.

    Args:
        draw: Shows a status, or erases it for None.
        should_show: Whether the status may be shown right now.
        started: The start of the operation, from `time.monotonic()`.
    """

    current: Indicator | None = None  # the one that is running

    def __init__(self, draw: Callable[[Status | None], None], should_show: Callable[[], bool], started: float) -> None:
        self.phases: list[Phase] = []  # the outermost first
        self._draw = draw
        self._should_show = should_show
        self._started = self._silent_since = started
        self._shown: Status | None = None
        self._pauses = 0
        self._lock = threading.Lock()
        self._stopped = threading.Event()

    def start(self) -> None:
        """Become the current indicator."""
        Indicator.current = self
        context = copy_context()  # ipykernel finds the cell in a context variable
        threading.Thread(target=context.run, args=(self._run,), name="snapkit-progress", daemon=True).start()

    def stop(self) -> None:
        """Erase the status, and draw no more."""
        if Indicator.current is self:
            Indicator.current = None
        self._stopped.set()
        with self._lock:
            self._show(None)

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Erase the status. It reappears `DELAY` seconds after the block."""
        with self._lock:
            self._pauses += 1
            self._show(None)
        try:
            yield
        finally:
            with self._lock:
                self._silent_since = time.monotonic()
                self._pauses -= 1

    def status(self) -> Status:
        """Return the title of the innermost phase, with the bar of the outermost one that has work left."""
        phases = self.phases.copy() or [Phase("Working")]
        title = phases[-1].title
        elapsed = f"{time.monotonic() - self._started:.0f} s"
        for each in phases:
            done, total = each.count
            if total and done < total:
                percent = 100 * done // total  # rounded down, so never 100
                return Status(title, percent / 100, f"{percent}%, {elapsed}")
        done, total = phases[-1].count
        if done and total is None:
            return Status(title, None, f"{done:,} bytes, {elapsed}")
        return Status(title, None, elapsed)

    def _run(self) -> None:
        while not self._stopped.wait(INTERVAL):
            with self._lock:
                if self._stopped.is_set() or self._pauses or not self._should_show():
                    self._silent_since = time.monotonic()
                    self._show(None)
                elif time.monotonic() - self._silent_since >= DELAY:
                    self._show(self.status())

    def _show(self, status: Status | None) -> None:
        if status != self._shown:
            self._draw(status)
            self._shown = status


def _active_indicator() -> Indicator | None:
    return Indicator.current if threading.current_thread() is threading.main_thread() else None


@contextmanager
def phase(title: str) -> Iterator[Phase]:
    """Name the work in a block, or in a function: `@phase("Planning")`. Call the yielded phase to get a bar."""
    indicator = _active_indicator()
    phases = indicator.phases if indicator is not None else []
    current = Phase(title)
    phases.append(current)
    try:
        yield current
    finally:
        phases.remove(current)


@contextmanager
def paused() -> Iterator[None]:
    """Hide the indicator during output, a prompt, or a wait for Ctrl-C."""
    indicator = Indicator.current
    with indicator.paused() if indicator is not None else nullcontext():
        yield


def with_progress(activity: str) -> Callable[[F], F]:
    """Run a function as a phase, which it receives as its `progress` argument. The title includes its file names.

    A callback that the caller passes as `progress` is used instead of the indicator.
    """

    def decorate(function: F) -> F:
        @wraps(function)
        def call(*args: Any, **kwargs: Any) -> Any:
            indicator = _active_indicator()
            if indicator is None:
                return function(*args, **kwargs)
            callback = kwargs.get("progress")
            if callback is None or isinstance(callback, Phase):
                with phase(title_of(activity, *args)) as current:
                    return function(*args, **kwargs | {"progress": current})
            with nullcontext() if indicator.phases else paused():  # in a phase, the callback is snapkit's own
                return function(*args, **kwargs)

        return cast("F", call)

    return decorate


def title_of(activity: str, *arguments: object) -> str:
    """Return an activity with the file names among its arguments, such as `Reading friday.snap`."""
    names = [_file_name(str(argument)) for argument in arguments if isinstance(argument, str | os.PathLike)]
    return f"{activity} {', '.join(names)}".rstrip()


def _file_name(source: str) -> str:
    if "://" in source:  # the credentials and the query of a URL are secret
        source = split_url(source).location
    return source.rstrip("/").rpartition("/")[2]
