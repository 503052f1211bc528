"""Decodes packed ACL objects. A missing or unreadable record has only defaults, and never counts as expired."""

from __future__ import annotations

from datetime import datetime

from snapkit._internal.model.acl import Policy, Role, Token
from snapkit._internal.model.decoding import NIL, decoded
from snapkit._internal.schema.codec import Buffer
from snapkit._internal.time_units import SECOND


def as_token(record: Buffer | None) -> Token:
    return decoded(record or NIL, Token) or Token()


def as_policy(record: Buffer | None) -> Policy:
    return decoded(record or NIL, Policy) or Policy()


def as_role(record: Buffer | None) -> Role:
    return decoded(record or NIL, Role) or Role()


def has_expired(token: Buffer | None, time: datetime | None) -> bool:
    """Whether a packed token is known to have expired at a time."""
    return time is not None and as_token(token).is_expired(int(time.timestamp() * SECOND))
