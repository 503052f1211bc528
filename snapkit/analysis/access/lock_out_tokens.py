"""The names of the tokens that a lock-out creates. A name proves nothing, because an intruder can choose it."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple

from snapkit.snapshot import Snapshot

_NAME = re.compile(r"lock-out ([0-9a-f]{8}) \((?:running|done)\)")


def token_name(run: str, *, done: bool) -> str:
    """Return the name of a lock-out's token, while the lock-out runs or after it has finished."""
    state = "done" if done else "running"
    return f"lock-out {run} ({state})"


def run_of(name: str) -> str:
    """Return the lock-out that a token is named after, or ""."""
    match = _NAME.fullmatch(name)
    return match[1] if match else ""


class LockOutToken(NamedTuple):
    """A token that is named after a lock-out."""

    name: str
    created_at: int  # a Raft index. All that is older may have been copied


def tokens_of(snapshot: Snapshot) -> list[Mapping[str, Any]]:
    """Return the accessor ID, the name and the CreateIndex of each token, as Nomad's API lists them."""
    return list(snapshot.objects("acl_tokens", dict.fromkeys(("AccessorID", "Name", "CreateIndex"))))


def newest_lock_out(tokens: Iterable[Mapping[str, Any]]) -> LockOutToken | None:
    """Return the newest of these tokens that is named after a lock-out."""
    named = [token for token in tokens if run_of(str(token.get("Name")))]
    newest = max(named, key=create_index, default=None)
    return None if newest is None else LockOutToken(newest["Name"], create_index(newest))


def create_index(token: Mapping[str, Any]) -> int:
    """Return the Raft index at which a token was created. 0 if its record is damaged."""
    index = token.get("CreateIndex")
    return index if isinstance(index, int) else 0
