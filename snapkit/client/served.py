"""Tells a served snapshot from a real cluster."""

from __future__ import annotations

from snapkit._internal.files import WINDOWS
from snapkit.client.client import READ_TIMEOUT, Client


def is_served_snapshot(client: Client) -> bool:
    """Whether the server says that it is a served snapshot, to which no client agent can connect. False if in doubt."""
    return client._connection.is_served(client._timeouts(READ_TIMEOUT))


def require_writable(client: Client) -> None:
    """Refuse a real cluster on Windows. Each write checks this too, but a procedure asks before it begins."""
    if WINDOWS:
        client._connection.require_writable(client._timeouts(READ_TIMEOUT))
