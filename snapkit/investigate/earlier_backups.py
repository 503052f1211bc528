"""Keeps the backups before a snapshot open for several questions, as long as their directory stays the same."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from itertools import islice
from pathlib import Path

from snapkit._internal.files import path_is_file
from snapkit.analysis.actions.series import Series
from snapkit.archive.io.globbing import is_skipped
from snapkit.investigate.nearby_backups import NearbyBackups, enter_nearby_backups
from snapkit.snapshot import Snapshot

MAX_FOLDERS = 1_000  # whose files are watched. Subdirectories matter only for the notes on what was not read
_OWN_FILES = (".ipynb", ".jsonl", ".html")  # Notebooks, cases and their pages change while the user works.


class EarlierBackups:
    """A snapshot with the earlier backups of its directory. One from a URL or a cluster has none."""

    def __init__(self, snapshot: Snapshot) -> None:
        self._snapshot = snapshot
        self._stack = ExitStack()
        self._backups: NearbyBackups | None = None
        self._read_state: object = None

    @property
    def is_outdated(self) -> bool:
        """Whether a file was added, changed or removed since the backups were read. This opens no file."""
        return self._backups is not None and self._read_state != self._current_state()

    def read(self) -> NearbyBackups:
        """Verify and open the backups, unless they are open already."""
        if self._backups is None:
            self._read_state = self._current_state()  # A change during the reading has to count.
            if path_is_file(self._snapshot.meta.source):
                with ExitStack() as stack:
                    self._backups = enter_nearby_backups(stack, [self._snapshot], only_earlier=True)
                    self._stack = stack.pop_all()
            else:
                self._backups = NearbyBackups(Series([self._snapshot]), {}, [])
        return self._backups

    def close(self) -> None:
        """Close the earlier backups, but not the snapshot. The next `read()` opens them again."""
        self._backups = None
        self._stack.close()

    def _current_state(self) -> object:
        """Return what the result of a reading depends on: the files, and the key for encrypted ones."""
        source = self._snapshot.meta.source
        if not path_is_file(source):
            return None
        identity = os.environ.get("SNAPKIT_IDENTITY", "")
        files = [*_files_below(Path(source).parent), *([identity] if identity else [])]
        return {file: _file_version(file) for file in files}


def _files_below(directory: Path) -> Iterator[str]:
    for folder, subfolders, names in islice(os.walk(directory, followlinks=True), MAX_FOLDERS):
        subfolders[:] = sorted(name for name in subfolders if not is_skipped(name))
        yield from (str(Path(folder, name)) for name in names if not is_skipped(name) and not name.endswith(_OWN_FILES))


def _file_version(file: str) -> tuple[int, ...]:
    """Return numbers that change with a file's content or permissions, even if its size and time are preserved."""
    with suppress(OSError):
        stat = Path(file).stat()
        return stat.st_ino, stat.st_size, stat.st_mtime_ns, stat.st_ctime_ns
    return ()
