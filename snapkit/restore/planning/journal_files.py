"""Finds the files that may be the journals of earlier restores from this machine."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from snapkit.restore.planning.lock_out_warning import INCIDENTS


def journal_files(folder: Path) -> set[Path]:
    """Return those in a folder, in the current directory, and in the default work directories of the runbooks."""
    files = {*folder.glob("*.jsonl")}
    with suppress(OSError, RuntimeError):  # a user without a home directory
        if folder.resolve() != Path.cwd():
            files.update(Path().glob("*.jsonl"))
        files.update(INCIDENTS.expanduser().glob("*/*.jsonl"))
    return files
