"""The names of the tokens that a lock-out creates. A name proves nothing, because an intruder can choose it."""

from __future__ import annotations

import re

_NAME = re.compile(r"lock-out ([0-9a-f]{8}) \((?:running|done)\)")


def token_name(run: str, *, done: bool) -> str:
    """Return the name of a lock-out's token, while the lock-out runs or after it has finished."""
    state = "done" if done else "running"
    return f"lock-out {run} ({state})"


def run_of(name: str) -> str:
    """Return the lock-out that a token is named after, or ""."""
    match = _NAME.fullmatch(name)
    return match[1] if match else ""
