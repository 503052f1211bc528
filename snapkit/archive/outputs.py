"""Keeps a page, a chart or a table from replacing a backup. Such a result may not know the files that it is from."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

from snapkit._internal.files import path_is_file, refuse_existing
from snapkit.archive.wrappers.sniffing import is_doubtful, sniff_stream
from snapkit.errors import SnapshotError


def refuse_backup(path: str | os.PathLike[str], overwrite: bool) -> None:
    """Check that a file may be replaced, and is no snapshot and no Raft log, also under another name."""
    refuse_existing(path, overwrite)
    file, header = Path(path), None
    with suppress(OSError, ValueError):  # Writing reports that.
        if path_is_file(file) and file.stat().st_size:
            with file.open("rb") as stream:
                header = sniff_stream(stream)
    if header is not None and is_doubtful(file.name, header):
        raise SnapshotError("The output would overwrite a backup.", str(path), "Use another path.")
