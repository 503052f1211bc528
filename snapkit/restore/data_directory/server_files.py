"""Writes a snapshot as a server's data files, so that Nomad starts with this state."""

from __future__ import annotations

import base64
import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import fastcrc

from snapkit._internal.display.server_status import RaftPeer
from snapkit._internal.files import open_regular, path_exists
from snapkit._internal.raftlog.boltdb import write_buckets
from snapkit._internal.raftlog.entries import RAFT_DB, WAL
from snapkit.archive import META, STATE, created_milliseconds
from snapkit.archive.data_directory import DataDirectory
from snapkit.archive.raft_snapshots import PEERS_INFO
from snapkit.snapshot import Snapshot
from snapkit.snapshot.wrapped_root_keys import SUFFIX

GOSSIP_KEYS = "serf.keyring"  # After a key rotation, only this file has the current key.


def save_state(snapshot: Snapshot, directory: Path, meta: Mapping[str, Any]) -> None:
    """Write a snapshot to raft/snapshots as a server does, with a checksum in its metadata."""
    name = f"{meta.get('Term', 0)}-{meta.get('Index', 0)}-{created_milliseconds(str(meta.get('ID', '')))}"
    (directory / name).mkdir(parents=True)
    checksum = 0
    with (directory / name / STATE).open("xb") as file:
        for chunk in snapshot.chunks():
            checksum = fastcrc.crc64.xz(chunk, checksum)
            file.write(chunk)
    crc = base64.b64encode(checksum.to_bytes(8, "big")).decode()
    (directory / name / META).write_text(json.dumps({**meta, "ID": name, "CRC": crc}))


def write_server_directory(snapshot: Snapshot, directory: Path, server: RaftPeer, old: DataDirectory) -> None:
    """Write the `server` subdirectory of a data directory, for a single-server cluster with this state.

    It gets the keystore and the gossip keys of the old directory, and uses the same log store.
    """
    raft = directory / "raft"
    directory.mkdir(mode=0o700)
    has_wal = path_exists(old.raft / WAL)
    # Nomad creates a WAL itself, and then counts terms from 1. It would prefer a state with a higher term to all later
    # ones.
    term = 1 if has_wal else snapshot.meta.term or 1
    configuration = {"Servers": [{"Suffrage": 0, "ID": server.id, "Address": server.address}]}
    meta = {**snapshot.archive.meta, "Term": term, "Configuration": configuration, "ConfigurationIndex": 1}
    save_state(snapshot, raft / "snapshots", meta | {"Peers": None})
    if not has_wal:
        write_buckets(raft / RAFT_DB, {b"logs": [], b"conf": [(b"CurrentTerm", term.to_bytes(8, "big"))]})
    (raft / PEERS_INFO).write_text("Without this file, a server ignores peers.json.\n")
    if server.id != server.address:  # Raft protocol 2 has no IDs
        (directory / "node-id").write_text(server.id)
    (directory / "keystore").mkdir(mode=0o700)
    for file in old.keystore.glob(f"*{SUFFIX}"):
        _copy_secret(file, directory / "keystore")
    if path_exists(old.server / GOSSIP_KEYS):
        _copy_secret(old.server / GOSSIP_KEYS, directory)


def _copy_secret(file: Path, directory: Path) -> None:
    copy = directory / file.name
    copy.touch(mode=0o600)
    with open_regular(file) as source:
        copy.write_bytes(source.read())
