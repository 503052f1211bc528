"""Finds the files in a server's data directory, and reads its Raft snapshots and the addresses of its peers.

    server/node-id           the server's ID in the Raft configuration
    server/keystore/         the root keys, before Nomad 1.9
    server/serf/snapshot     the gossip addresses of all servers, as a journal
    server/raft/raft.db      the log, or server/raft/wal/
    server/raft/snapshots/   the Raft snapshots

Source: Nomad's nomad/server.go (setupRaft), hashicorp/raft's file_snapshot.go, and hashicorp/serf's snapshot.go.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from snapkit._internal.files import lock, open_regular, path_is_dir, path_is_file, read_errors
from snapkit._internal.raftlog.entries import RAFT_DB, WAL
from snapkit.archive.model import DEFAULT_LIMITS, Limits, ReadOptions
from snapkit.archive.raft_snapshots import PEERS_INFO, read_copy, read_copy_meta
from snapkit.errors import ArchiveError, LimitError, SourceError

RETAINED = 2  # the number of Raft snapshots that a server tries at startup
MAX_SMALL_FILE = 4 << 20  # the maximum bytes read from node-id, peers.json or Serf's journal


@dataclass(frozen=True, slots=True)
class SavedState:
    """A directory in raft/snapshots."""

    path: Path
    meta: Mapping[str, Any]  # the content of meta.json. Empty if unreadable; a server then ignores the state
    damage: str  # a description of the damage. Empty if the checksum matches

    @property
    def index(self) -> int:
        """Its last Raft index. For a damaged state, it comes from the name `<term>-<index>-<milliseconds>`."""
        named = re.fullmatch(r"\d+-(\d{1,20})-\d+", self.path.name)
        if named and self.damage:
            return int(named[1])
        return int(self.meta.get("Index", 0))


@dataclass(frozen=True, slots=True)
class DataDirectory:
    """The files of a server. Each of them can be missing."""

    raft: Path  # the directory server/raft

    @property
    def server(self) -> Path:
        return self.raft.parent if self.raft.name not in ("", "..") else self.raft.resolve().parent

    @property
    def keystore(self) -> Path:
        return self.server / "keystore"

    @property
    def logs(self) -> list[Path]:
        """The WAL and the raft.db, if they exist and are not empty."""
        wal, bolt = self.raft / WAL, self.raft / RAFT_DB
        with read_errors(self.raft, "directory"):
            is_empty = path_is_file(bolt) and bolt.stat().st_size == 0
            present = {wal: any(wal.glob("*.wal")), bolt: os.path.lexists(bolt) and not is_empty}
        return [path for path, is_present in present.items() if is_present]

    def saved_states(self, limits: Limits = DEFAULT_LIMITS) -> list[SavedState]:
        """Check the finished states against their checksums. Return them in the order in which a server tries them."""
        with read_errors(self.raft, "directory"):
            folders = [
                path for path in (self.raft / "snapshots").glob("*") if path_is_dir(path) and path.suffix != ".tmp"
            ]
        states = [_saved_state(folder, ReadOptions(None, limits)) for folder in folders]
        return sorted(states, key=lambda state: (state.meta.get("Term", 0), state.index, state.path), reverse=True)

    def is_in_use(self) -> bool:
        """Whether a running server holds BoltDB's lock on the log. A network share may not show that lock."""
        for database in (self.raft / RAFT_DB, self.raft / WAL / "wal-meta.db"):
            with suppress(OSError, SourceError), open_regular(database, follow_links=True) as file:
                if not lock(file.fileno(), shared=True):
                    return True
        return False

    def gossip_addresses(self) -> dict[str, list[str]]:
        """Return the addresses that this server has seen for each server, by name, oldest first."""
        addresses: dict[str, list[str]] = {}
        journal = read_small_file(self.server / "serf" / "snapshot") or ""
        for name, address in re.findall(r"^alive: (.+) (\S+:\d{1,5})\n", journal, re.MULTILINE):
            addresses.setdefault(name, []).append(address)
        return addresses


def find_data_directory(path: Path) -> DataDirectory | None:
    """Locate a server's files, given its data directory, server/ or raft/. Return None for any other path."""
    for raft in (path / "server" / "raft", path / "raft", path):
        markers = [raft / RAFT_DB, raft / WAL / "wal-meta.db", raft / PEERS_INFO]
        if raft != path:
            markers.append(raft.parent / "node-id")
        if any(map(os.path.lexists, markers)):
            return DataDirectory(raft)
    return None


def loaded_state(states: list[SavedState]) -> SavedState | None:
    """Return the state that a server loads at startup, from the result of `saved_states()`."""
    tried = [state for state in states if state.meta][:RETAINED]
    return next((state for state in tried if not state.damage), None)


def read_small_file(path: Path) -> str | None:
    """Return the text of a file, or None if it does not exist."""
    if not os.path.lexists(path):
        return None
    with read_errors(path), open_regular(path, follow_links=False) as file:
        return file.read(MAX_SMALL_FILE).decode(errors="replace")


def _saved_state(folder: Path, options: ReadOptions) -> SavedState:
    meta: Mapping[str, Any] = {}
    try:
        with read_errors(folder):
            meta = read_copy_meta(folder, options.limits)
            if meta.get("Version") not in (0, 1):
                return SavedState(folder, {}, "Its meta.json has an unknown Version.")
            read_copy(folder, options)
    except (ArchiveError, LimitError) as error:
        is_named = not error.place or error.place in error.message
        return SavedState(folder, meta, error.message if is_named else f"{error.place}: {error.message}")
    except SourceError as error:
        if not isinstance(error.__cause__, FileNotFoundError):
            raise  # such as a permission error, which does not mean that the state is damaged
        return SavedState(folder, meta, f"{Path(error.__cause__.filename).name} is missing.")
    if "CRC" not in meta:
        return SavedState(folder, meta, "Its meta.json has no CRC.")
    if meta.get("ID") != folder.name or not folder.name.startswith(f"{meta.get('Term')}-{meta.get('Index')}-"):
        return SavedState(folder, meta, "The ID, Term or Index in its meta.json differs from the directory name.")
    return SavedState(folder, meta, "")
