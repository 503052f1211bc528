"""Decides whether a cluster lacks an endpoint. A lock-out then skips a step, so a 404 alone is not enough."""

from __future__ import annotations

from typing import TypeVar

from snapkit.client.client import Client
from snapkit.client.cluster_errors import ServerError
from snapkit.client.typed_reads import get_as
from snapkit.restore.planning.preflight_inputs import live_release, release

T = TypeVar("T")

KEYRING_SINCE = (1, 4)
BINDING_RULES_SINCE = (1, 5)


def is_unsupported(client: Client, error: ServerError, since: tuple[int, ...] = ()) -> bool:
    """Whether a request failed because the server is a served snapshot, or older than the release `since`."""
    if error.status == 404:  # That of an old release is empty, like that of some proxies.
        oldest = release(live_release(client))
        return bool(oldest) and oldest < since
    return error.status == 501 and "served snapshot" in error.body


def list_if_supported(client: Client, path: str, kind: type[list[T]], since: tuple[int, ...]) -> list[T]:
    """Return a list that Nomad has from the release `since` on. For an older one, it is empty."""
    try:
        return get_as(client, path, kind)
    except ServerError as error:
        if error.status != 404:
            raise
        if is_unsupported(client, error, since):
            return []
    return get_as(client, path, kind)  # The proxy may have its route back.
