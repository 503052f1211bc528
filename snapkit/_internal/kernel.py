"""Knows whether a person runs the current cell of a notebook."""

from __future__ import annotations

import sys
import time
from functools import lru_cache
from typing import Any

SENDING_TIME = 1.0  # seconds in which JupyterLab sends the remaining cells of Run All


def _execute_request() -> dict[str, Any]:
    """Return the message with which the running cell was started. Empty outside a kernel."""
    if "ipykernel" not in sys.modules:
        return {}
    return getattr(sys.modules["IPython"].get_ipython(), "parent_header", None) or {}


def is_interactive_cell() -> bool:
    """Whether a person has started the running cell. papermill, nbconvert and nbval allow no prompts."""
    return bool(_execute_request().get("content", {}).get("allow_stdin"))


def wait_for_queued_cells() -> None:
    """Delay an error, so that it stops Run All.

    The kernel cancels only the cells that have arrived. An error without a traceback is ready before they all have.
    """
    if is_interactive_cell():
        _wait_once(_execute_request().get("header", {}).get("msg_id", ""))


@lru_cache(maxsize=1)
def _wait_once(request_id: str) -> None:
    """IPython renders an error again for its history. A pause then would cancel what the user runs in response."""
    time.sleep(SENDING_TIME)
