"""Functions that workers run in the tests. Workers import this module, so it imports little."""

from __future__ import annotations

import os
import signal
from pathlib import Path
from typing import Any


def square(number: int) -> int:
    return number * number


def die_at(number: int, wanted: int, mark: str = "") -> int:
    """Kill the process at this number. With a `mark` file, do it only once."""
    if number == wanted and not (mark and Path(mark).exists()):
        if mark:
            Path(mark).touch()
        os.kill(os.getpid(), signal.SIGKILL)
    return number


def failed(number: int, reason: str) -> Any:
    return reason
