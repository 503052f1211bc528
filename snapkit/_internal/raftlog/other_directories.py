"""Recognizes the directories and BoltDB files that users mistake for a server's data directory."""

from __future__ import annotations

import os
from collections.abc import Collection
from pathlib import Path

SOURCE_ADVICE = "Use a file from `nomad operator snapshot save`, or the data directory of a server."
DEBUG_BUNDLE = "a debug bundle from `nomad operator debug`, which has logs, profiles and API responses but no state"
CLIENT_STATE = "the state.db of a Nomad client, which has only that client's allocations"
_CLIENT_BUCKETS = (b"allocations", b"drivermanager", b"devicemanager", b"dynamicplugins", b"nodemeta", b"node")


def describe_directory(folder: Path) -> str:
    """Describe a client's data directory or an unpacked debug bundle. Return "" for any other directory."""

    def has(name: str) -> bool:
        return os.path.lexists(folder / name)

    if has("server/raft"):
        return ""  # an agent can be both server and client
    if any(map(has, ("client/state.db", "client/client-id", "client-id"))):
        return "the data directory of a Nomad client, which has only that client's allocations"
    if (has("index.json") and any(map(has, ("cluster", "interval", "nomad")))) or any(
        folder.glob("*/cluster/agent-self.json")
    ):
        return DEBUG_BUNDLE
    return ""


def is_client_state(buckets: Collection[bytes]) -> bool:
    """Whether a BoltDB file with these buckets is a client's state.db."""
    return b"logs" not in buckets and (b"meta" in buckets or any(name in buckets for name in _CLIENT_BUCKETS))
