"""Names what triage was given and could not read. Any of it may hide an attack, so the answer is not `ok`."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from snapkit._internal.display.text import listed
from snapkit.analysis.log import Log
from snapkit.archive.copy_marks import is_redacted
from snapkit.snapshot import Snapshot, Snapshots
from snapkit.snapshot.series_arguments import OpenSeries

MAX_NAMED = 3  # files in a sentence


def unread_parts(arguments: Sequence[Snapshots], snapshots: Sequence[Snapshot], log: Log | None) -> Iterator[str]:
    """Yield a few sentences on each kind of gap. `snapshots` are all that were opened for the `arguments`."""
    if log is not None and log.lost_entries:
        yield f"The Raft log is damaged. {log.lost_entries} To examine these writes, use the log of another server."
    if names := [name for each in arguments if isinstance(each, OpenSeries) for name in each._damaged]:
        yield f"Damaged backups were not examined: {listed(names, MAX_NAMED)}."
    if names := [each.meta.source for each in snapshots if each._lacks_records]:
        yield f"Salvaged copies lack records: {listed(names, MAX_NAMED)}."
    if names := [each.meta.source for each in snapshots if is_redacted(each.archive.meta)]:
        yield f"Redacted copies hide commands and settings: {listed(names, MAX_NAMED)}. Examine the originals."
    if names := [each.meta.source for each in snapshots if _has_unread_backups(each)]:
        yield f"Only one of several backups in a file was examined: {listed(names, MAX_NAMED)}. Extract the others."


def _has_unread_backups(snapshot: Snapshot) -> bool:
    return any(warning.leaves_out_saves for warning in snapshot.archive.warnings)
