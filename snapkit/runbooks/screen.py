"""Puts a runbook's result on the screen. After Run All, JupyterLab shows the last cell or the last prompt."""

from __future__ import annotations

from snapkit.runbooks.inputs import in_notebook
from snapkit.runbooks.verdict import Verdict

#: Jupyter runs this with the output as `element`. The delay lets it lay out the rest of the cell.
_SCROLL = """
queueMicrotask(() => {
  const cell = element.closest?.(".jp-Cell");
  setTimeout(() => cell?.scrollIntoView({ block: "start" }), 300);
});
"""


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
    if in_notebook():
        from IPython.display import display

        display(verdict)  # type: ignore[no-untyped-call]
        scroll_here()


def clear_cell() -> None:
    """Remove the output of the running cell, including what was typed at its prompts."""
    if in_notebook():
        from IPython.display import clear_output

        clear_output()  # type: ignore[no-untyped-call]
