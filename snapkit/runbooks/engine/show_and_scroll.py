"""Puts a runbook's result on the screen. After Run All, JupyterLab shows the last cell or the last prompt."""

from __future__ import annotations

import sys

from snapkit._internal.kernel import wait_for_queued_cells
from snapkit.runbooks.engine.prompts import in_notebook
from snapkit.runbooks.verdict import StepFailedError, Verdict

#: Jupyter runs this with the output as `element`. The delay lets it lay out the rest of the cell.
#: Without snapkit's extension, Run All can undo this scrolling while JupyterLab is still rendering the notebook.
_SCROLL = """
queueMicrotask(() => {
  const cell = element.closest?.(".jp-Cell");
  setTimeout(() => cell?.scrollIntoView({ block: "start" }), 300);
});
"""


class RunStoppedError(StepFailedError):
    """Ends Run All at a cell that has displayed the reason."""

    def _render_traceback_(self) -> list[str]:
        wait_for_queued_cells()
        return ["The run has stopped. The reason is above."]


def quiet_stop(message: str, place: str = "") -> RunStoppedError:
    """Return an error that the notebook does not display. Only an error keeps the queued cells from running."""
    if in_notebook():
        shell = sys.modules["IPython"].get_ipython()
        if not shell.custom_exceptions:  # IPython has room for one handler, which may be the user's.
            shell.set_custom_exc((RunStoppedError,), lambda *_, **__: wait_for_queued_cells())
    return RunStoppedError(message, place)


def scroll_here() -> None:
    """Scroll to the running cell. The script is removed at once, so that a saved notebook does not have it."""
    if in_notebook():
        from IPython.display import display

        script = {"application/javascript": _SCROLL}
        handle = display(script, raw=True, display_id=True)  # type: ignore[no-untyped-call]
        if handle is not None:
            handle.update({}, raw=True)


def show(verdict: Verdict) -> None:
    """Display a verdict in a notebook before its cell ends, and scroll to it."""
    show_in_place(verdict)
    scroll_here()


def show_in_place(verdict: Verdict) -> None:
    """Display a verdict without scrolling."""
    if in_notebook():
        from IPython.display import display

        display(verdict)  # type: ignore[no-untyped-call]


def clear_cell() -> None:
    """Remove the output of the running cell, including what was typed at its prompts."""
    if in_notebook():
        from IPython.display import clear_output

        clear_output()  # type: ignore[no-untyped-call]
