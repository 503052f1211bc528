"""The script that keeps sticky data: its text, its file, and the list that it keeps beside that file."""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from snapkit._internal.display.shell import shell_line
from snapkit._internal.files import open_regular, path_exists
from snapkit._internal.manual import manual_page
from snapkit.archive import RereadableSource
from snapkit.errors import SnapshotError
from snapkit.restore.planning.plan_types import PlanContent, location_of
from snapkit.restore.sticky_disks.disk_commands import PASTED_FILE, recipe_template, write_beside
from snapkit.restore.sticky_disks.disk_list import SavedDisk, merged, read_list, write_list

MAX_SIZE = 2**20  # bytes that are read of a file that may be the script


@dataclass(frozen=True, slots=True)
class StickyScript:
    """The script for the upload of one snapshot."""

    snapshot: str  # its path or URL; empty for a stream
    sha256: str
    nodes: Sequence[str]
    has_new_servers: bool
    beside: Path  # the journal, after which a new file is named
    planned: str = ""  # the file that was written with a saved plan

    @classmethod
    def of_restore(cls, plan: PlanContent, journal: Path = Path("restore.jsonl")) -> StickyScript:
        nodes = set(plan.live.get("clients", ()))
        if plan.has_new_servers or not nodes:
            nodes.update(plan.archive.get("clients", ()))
        planned = plan.archive.get("script", "")
        return cls(location_of(plan), plan.archive["sha256"], sorted(nodes), plan.has_new_servers, journal, planned)

    @classmethod
    def of_rollback(cls, safety: str, journal: Path, nodes: Sequence[str]) -> StickyScript:
        with RereadableSource(safety) as source:
            sha256 = source.sha256
        beside = journal.with_stem(f"{journal.stem}-rollback")
        return cls(str(Path(safety).absolute()), sha256, nodes, has_new_servers=False, beside=beside)

    def lines(self) -> list[str]:
        filled_in = {"{settings}": self._settings, "{limits}": f"# Its limits: {manual_page('sticky-data.md')}"}
        return [filled_in.get(line, line) for line in recipe_template()]

    @property
    def _settings(self) -> str:
        backup = shell_line([self.snapshot])
        nodes = " ".join(shell_line([name]) for name in self.nodes)
        servers = "new" if self.has_new_servers else "old"
        return f"backup={backup} nodes=({nodes}) servers={servers} list={shell_line([self._list_name])}"

    @property
    def _list_stem(self) -> str:
        return f"sticky-disks-{self.sha256[:8]}"  # The list of another snapshot would put stale data back.

    @property
    def _list_name(self) -> str:
        """The script of version 0.9.0 writes no markers. So its list, which lacks `.v2`, must hold nothing back."""
        return f"{self._list_stem}.v2.tsv"

    # -- the file

    def write(self) -> Path | None:
        """Return a file with these settings, or None if none can be written. The operator's edits stay."""
        return self._file_with(self._settings) or write_beside(self.beside, self.lines(), overwrite=False)

    def command(self, *arguments: str) -> str:
        """Return a call of the file that the operator has used so far, or else of a new one."""
        return shell_line(["bash", "--", str(self._file()), *arguments])

    def _file(self) -> Path:
        file = self._file_with(self._list_name)
        if file is None and not self.lists():
            file = self._file_with(self._list_stem)  # that of version 0.9.0
        return file or self.write() or Path(PASTED_FILE)

    def _file_with(self, text: str) -> Path | None:
        """Return the newest script that contains a text. One with a list beside it comes first."""
        found = []
        for directory in self._candidate_directories():
            for path in directory.glob("*.disks.txt"):
                with suppress(SnapshotError, OSError), open_regular(path) as file:
                    if _is_own(path) and text.encode(errors="replace") in file.read(MAX_SIZE):
                        has_list = path_exists(directory / self._list_name)
                        found.append((has_list, path.stat().st_mtime_ns, path))
        return max(found)[-1] if found else None

    def _candidate_directories(self) -> Iterator[Path]:
        seen = set()
        for directory in (self.beside.parent, Path(self.planned).parent, Path()):
            if directory.resolve() not in seen:
                seen.add(directory.resolve())
                yield directory

    # -- the list

    def lists(self) -> list[Path]:
        """Return the lists that `save` has written, the newest first."""
        paths = [directory / self._list_name for directory in self._candidate_directories()]
        return sorted(filter(os.path.isfile, paths), key=os.path.getmtime, reverse=True)

    def has_finished_save(self) -> bool:
        """Whether the last `save` has read each node, and kept each disk. It leaves a list even if it finds none."""
        if lists := self.lists():
            return not path_exists(lists[0].with_name(f"{self._list_name}.unfinished"))
        is_retired = any(
            path_exists(directory / f"{self._list_name}.done") for directory in self._candidate_directories()
        )
        return not is_retired and path_exists(Path(f"{self._list_stem}.tsv"))  # the list of version 0.9.0

    def listed(self) -> list[SavedDisk]:
        disks: list[SavedDisk] = []
        for path in self.lists():
            disks = merged(disks, read_list(path))
        return disks

    def assign(self, disks: Sequence[SavedDisk]) -> None:
        """Have `put-back` copy only these disks. The others stay in the list, for `cancel`."""
        others = [disk.without_target() for disk in self.listed()]
        wanted = merged(disks, others)
        if not wanted:
            return
        file = self._file_with(self._list_name) or self.write() or Path(PASTED_FILE)
        for path in {file.with_name(self._list_name), *self.lists()}:
            if not path_exists(path) or sorted(read_list(path)) != wanted:
                write_list(path, wanted)

    def retire(self) -> None:
        """Rename the lists, so that the next restore of this snapshot does not take them for its own."""
        for path in self.lists():
            done = path.with_name(f"{path.name}.done")
            earlier = read_list(done) if path_exists(done) else []
            write_list(done, merged(read_list(path), earlier))
            path.unlink()


def _is_own(path: Path) -> bool:
    """Whether this user has written a file. In a shared directory, anybody could plant a script."""
    return not hasattr(os, "geteuid") or path.stat().st_uid == os.geteuid()
