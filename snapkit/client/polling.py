"""Waits for a cluster by polling it."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")


def poll(pending: Callable[[], T], seconds: float, pause: float = 0.5) -> T:
    """Call a function until its result is empty or `seconds` have passed, and return its last result."""
    deadline = time.monotonic() + seconds
    while (remaining := pending()) and time.monotonic() < deadline:
        time.sleep(min(pause, max(deadline - time.monotonic(), 0)))
    return remaining
