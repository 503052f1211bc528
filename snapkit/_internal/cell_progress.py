"""Draws the progress indicator in a notebook cell while snapkit code runs in it.

The indicator is erased afterwards. IPython's own bar can't be erased, and those of tqdm and Rich leave a line in the
saved notebook.
"""

from __future__ import annotations

import sys
import threading
import time
from html import escape
from typing import Any

from snapkit._internal.progress import Indicator, Status

PROMPTS = ("raw_input", "getpass")  # the methods of ipykernel that wait for the user


def install() -> None:
    """Run an indicator in the current cell and in each later one."""
    from IPython.core.getipython import get_ipython

    shell: Any = get_ipython()
    if getattr(shell, "kernel", None) is None:
        return

    def start(*_: object) -> None:
        _stop()  # a magic such as %%capture runs a cell within a cell
        if _is_interactive_cell(shell.kernel):
            Indicator(_Output().draw, _is_snapkit_running, time.monotonic()).start()

    shell.events.register("pre_run_cell", start)
    shell.events.register("post_run_cell", _stop)
    start()


def _stop(*_: object) -> None:
    if Indicator.current is not None:
        Indicator.current.stop()


def _is_interactive_cell(kernel: Any) -> bool:
    """Whether a user is watching. papermill, nbconvert and nbval disallow stdin, and would store an empty output."""
    if threading.current_thread() is not threading.main_thread():
        return False
    request = kernel.get_parent("shell")
    return bool(request.get("content", {}).get("allow_stdin"))  # a widget event has no cell, and no such key


def _is_snapkit_running() -> bool:
    """Whether the main thread is inside a snapkit call, and not at a prompt."""
    frame = sys._current_frames().get(threading.main_thread().ident or 0)
    while frame is not None and frame.f_code.co_name not in PROMPTS:
        if str(frame.f_globals.get("__name__")).partition(".")[0] == "snapkit":
            return True
        frame = frame.f_back
    return False


class _Output:
    """The output of a cell that holds the indicator. It is created on first use."""

    def __init__(self) -> None:
        self._handle: Any = None

    def draw(self, status: Status | None) -> None:
        from IPython.display import display

        if self._handle is None:
            self._handle = display({}, raw=True, display_id=True)  # type: ignore[no-untyped-call]
        self._handle.update({} if status is None else _render(status), raw=True)


def _render(status: Status) -> dict[str, str]:
    """Return the status as HTML and as text."""
    bar = ""
    if status.fraction is not None:
        bar = f'<progress max="1" value="{status.fraction}" style="width:20em;vertical-align:middle"></progress> '
    html = (
        f"<label>{escape(status.title)}: {bar}{status.counters}</label> <small>(interrupt the kernel to cancel)</small>"
    )
    return {"text/html": html, "text/plain": f"{status.title}: {status.counters}"}
