"""Finds the files that a server can't read if it runs as the owner of its directory."""

from __future__ import annotations

import stat
from contextlib import suppress
from pathlib import Path

#: What a server opens at startup.
_PATTERNS = ("node-id", "serf.keyring", "keystore", "keystore/*.nks.json", "raft", "raft/peers.json", "raft/raft.db")


def unreadable_by_owner(server: Path) -> list[Path]:
    """Return the files that another user has put into the directory `server`, and that its owner may not read."""
    unreadable = []
    with suppress(OSError):  # The other checks report a file that can't be read.
        owner = server.stat()
        if owner.st_uid == 0:
            return []
        for pattern in _PATTERNS:
            for path in sorted(server.glob(pattern)):
                file = path.stat()
                permission = stat.S_IRGRP if file.st_gid == owner.st_gid else stat.S_IROTH
                if file.st_uid != owner.st_uid and not file.st_mode & permission:
                    unreadable.append(path)
    return unreadable
