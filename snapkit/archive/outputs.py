"""Keeps a page, a chart or a table from replacing a backup. Such a result may not know the files that it is from."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

from snapkit.archive.wrappers.sniffing import HEAD, is_doubtful, sniff
from snapkit.errors import SnapshotError


def refuse_backup(path: str | os.PathLike[str]) -> None:
    """Check that a file that is about to be replaced is no snapshot and no Raft log, also under another name."""
    file, head = Path(path), b""
    with suppress(OSError, ValueError):  # Writing reports that.
        if file.is_file():
            with file.open("rb") as stream:
                head = stream.read(HEAD)
    if head and is_doubtful(file.name, sniff(head)):
        raise SnapshotError("The output would overwrite a backup.", str(path), "Use another path.")
