"""The saved disks of a restore: in the script's list, and in the journal."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

from snapkit._internal.files import atomic, open_regular
from snapkit._internal.text_files import decode
from snapkit.errors import SnapshotError, SourceError
from snapkit.restore.journal import Journal, JournalEntry, newest_restore
from snapkit.restore.journal_steps import upload_steps

MAX_SIZE = 2**24  # bytes of a list, which is enough for 100,000 disks


class SavedDisk(NamedTuple):
    """A line of the list."""

    namespace: str
    name: str  # of its replica, such as `pg.db[0]`
    node: str  # the name of the node that has the saved copy
    source: str  # the ID of the allocation that it was saved from
    to_node: str = ""
    target: str = ""  # the ID of the restored allocation that gets it, if there is one

    @property
    def replica(self) -> tuple[str, str]:
        return self.namespace, self.name

    @property
    def location(self) -> str:
        return f"$DATA_DIR/alloc/{self.source}.keep on {self.node}"

    def without_target(self) -> SavedDisk:
        return self._replace(to_node="", target="")


class DiskRecord(NamedTuple):
    """What a journal knows of the sticky disks of one upload."""

    disks: tuple[SavedDisk, ...] = ()
    checked: frozenset[str] = frozenset()  # the allocations whose disks were saved or gone, just before the upload
    waived: frozenset[str] = frozenset()  # the sources of the disks whose jobs the operator has restarted by name
    is_finished: bool = False  # whether each disk has arrived, or was waived

    @property
    def pending(self) -> list[SavedDisk]:
        """The disks that a replica may still wait for."""
        if self.is_finished:
            return []
        return [disk for disk in self.disks if disk.target and disk.source not in self.waived]


def read_record(entries: Sequence[JournalEntry], *, is_rollback: bool) -> DiskRecord | None:
    """Return the latest record. None: no disk was at risk, no save is known, or version 0.9.0 sent the snapshot."""
    for entry in reversed(newest_restore(entries)):
        if entry.step == upload_steps(is_rollback=is_rollback).saved_disks:
            details = entry.details
            return DiskRecord(
                disks=tuple(SavedDisk(*row) for row in details.get("disks", ())),
                checked=frozenset(details.get("checked", ())),
                waived=frozenset(details.get("waived", ())),
                is_finished=details.get("finished", False),
            )
    return None


def write_record(journal: Journal, record: DiskRecord, *, is_rollback: bool) -> None:
    """Append a record, unless it is the latest one."""
    if record == read_record(journal.entries, is_rollback=is_rollback):
        return
    journal.write(
        upload_steps(is_rollback=is_rollback).saved_disks,
        "done",
        disks=[list(disk) for disk in record.disks],
        checked=sorted(record.checked),
        waived=sorted(record.waived),
        finished=record.is_finished,
    )


def merged(preferred: Iterable[SavedDisk], others: Iterable[SavedDisk]) -> list[SavedDisk]:
    """Return each disk once. If several have the same target, only the first keeps it."""
    by_source: dict[str, SavedDisk] = {}
    targets = set()
    for disk in (*preferred, *others):
        if disk.source not in by_source:
            by_source[disk.source] = disk.without_target() if disk.target in targets else disk
            targets.add(disk.target)
    return sorted(by_source.values())


def without_earlier_disks(disks: Sequence[SavedDisk]) -> list[SavedDisk]:
    """Leave out the further disks of each replica that gets one back, such as the source of a migration."""
    served = {disk.replica for disk in disks if disk.target}
    return [disk for disk in disks if disk.target or disk.replica not in served]


def read_list(path: Path) -> list[SavedDisk]:
    try:
        with open_regular(path) as file:
            content = file.read(MAX_SIZE + 1)
    except OSError as error:
        raise SourceError(
            f"The list of saved disks can't be read ({error.strerror}).", str(path)
        ).with_directory() from error
    if len(content) > MAX_SIZE:
        raise SnapshotError(f"The list of saved disks has more than {MAX_SIZE:,} bytes.", str(path))
    try:
        text = decode(content, "replace")
    except ValueError as error:
        raise SnapshotError(f"The list of saved disks is not text ({error}).", str(path)) from error
    disks = []
    for number, line in enumerate(text.splitlines(), 1):
        if not line.strip():
            continue
        fields = line.rstrip("\t").split("\t")
        if len(fields) not in (4, 6):  # without and with a target
            message = "The line is not that of a saved disk."
            raise SnapshotError(message, f"{path}, line {number}", "It needs six columns, separated by tabs.")
        disks.append(SavedDisk(*fields))
    return disks


def write_list(path: Path, disks: Iterable[SavedDisk]) -> None:
    with atomic(path, overwrite=True) as file:
        for disk in disks:
            line = "\t".join(map(_escape_field, disk))
            file.write(f"{line}\n".encode(errors="replace"))


def _escape_field(field: str) -> str:
    """Keep a name from adding columns or lines."""
    return field.replace("\t", r"\t").replace("\n", r"\n").replace("\r", r"\r")
