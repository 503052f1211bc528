"""Draws the progress indicator of a command on the last line of the terminal."""

from __future__ import annotations

import os
import stat
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import TextIO

from snapkit._internal.progress import Indicator, Status, paused

if sys.platform != "win32":
    import termios

STARTED = time.monotonic()  # `snapkit.cli` imports this module first
ERASE_LINE = "\r\x1b[K"
BAR_WIDTH = 20


@contextmanager
def terminal_progress() -> Iterator[None]:
    """Show the indicator during the block, if stderr is a terminal."""
    if Indicator.current is not None or sys.stderr is None or not sys.stderr.isatty():
        yield
        return
    indicator = Indicator(_draw, _owns_terminal, STARTED)
    try:
        indicator.start()
        yield
    finally:
        indicator.stop()


@contextmanager
def writing_to(stream: TextIO, text: str) -> Iterator[None]:
    """Keep the indicator from overwriting the text that the block writes."""
    if Indicator.current is None:
        yield
    elif stream.isatty() and text.endswith("\n"):
        with paused():
            yield
    else:
        if stream.isatty() or _writes_to_pipe(stream):  # `head` or `less` may print the text at any time
            Indicator.current.stop()
        yield


def _writes_to_pipe(stream: TextIO) -> bool:
    try:
        return _is_pipe(stream.fileno())
    except OSError:  # a stream without a file descriptor, such as StringIO
        return False


def _is_pipe(descriptor: int) -> bool:
    return stat.S_ISFIFO(os.fstat(descriptor).st_mode)


def _owns_terminal() -> bool:
    """Return False in a background job, and while a pager or password prompt in our pipeline has turned echo off."""
    if sys.platform == "win32":  # Its older console would print the escape sequences.
        return False
    with suppress(OSError, termios.error):  # not our controlling terminal
        if os.tcgetpgrp(2) not in (0, os.getpgrp()):
            return False
        if _is_pipe(0) or _is_pipe(1):
            local_modes = termios.tcgetattr(2)[3]
            return bool(local_modes & termios.ECHO)
    return True


def _draw(status: Status | None) -> None:
    with suppress(OSError):  # the terminal was closed
        line = "" if status is None else _format_status(status, os.get_terminal_size(2).columns or 80)
        os.write(2, f"{ERASE_LINE}{line}".encode(sys.stderr.encoding, "replace"))


def _format_status(status: Status, columns: int) -> str:
    """Return the status as one line. It must not wrap, or `ERASE_LINE` would erase only its end."""
    counters = f": {status.counters}"
    if status.fraction is not None and columns > 3 * BAR_WIDTH:
        bar = "#" * int(status.fraction * BAR_WIDTH)
        counters = f" [{bar:-<{BAR_WIDTH}}] {status.counters}"
    title = "".join(character if character.isprintable() else "?" for character in status.title)
    maybe_wide = sum(not character.isascii() for character in title)  # these can take two columns
    title_width = max(0, columns - 1 - len(counters) - maybe_wide)
    return f"{title[:title_width]}{counters}"[: columns - 1]
