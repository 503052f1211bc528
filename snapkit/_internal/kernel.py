"""Knows whether a person runs the current cell of a notebook."""

from __future__ import annotations

import sys
import time

SENDING_TIME = 0.5  # seconds in which JupyterLab sends the remaining cells of Run All


def is_interactive_cell() -> bool:
    """Whether a person has started the running cell. papermill, nbconvert and nbval allow no prompts."""
    if "ipykernel" not in sys.modules:
        return False
    shell = sys.modules["IPython"].get_ipython()
    request = getattr(shell, "parent_header", None) or {}
    return bool(request.get("content", {}).get("allow_stdin"))


def wait_for_queued_cells() -> None:
    """Delay an error, so that it stops Run All.

    The kernel cancels only the cells that have arrived. An error without a traceback is ready before they all have.
    """
    if is_interactive_cell():
        time.sleep(SENDING_TIME)
