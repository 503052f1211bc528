"""The names of the tokens that a lock-out creates. A name proves nothing, because an intruder can choose it."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import NamedTuple

from snapkit._internal.model.acl import Token
from snapkit._internal.model.decoding import decoded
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


def tokens_of(snapshot: Snapshot) -> list[Token]:
    """Return the tokens of a snapshot. Of a damaged one, only the accessor ID is known."""
    records = snapshot.records("acl_tokens")
    return [decoded(record, Token) or Token(AccessorID=str(key[0])) for key, record in records.items()]


def newest_lock_out(tokens: Iterable[Token]) -> LockOutToken | None:
    """Return the newest of these tokens that is named after a lock-out."""
    named = [token for token in tokens if run_of(token.Name)]
    newest = max(named, key=lambda token: token.CreateIndex, default=None)
    return None if newest is None else LockOutToken(newest.Name, newest.CreateIndex)
