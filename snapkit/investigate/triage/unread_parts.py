"""Names what triage was given and could not read. Any of it may hide an attack, so the answer is not `ok`."""

from __future__ import annotations

from collections.abc import Iterator

from snapkit._internal.display.text import listed
from snapkit.analysis.actions import Series
from snapkit.archive.copy_marks import is_redacted
from snapkit.snapshot import Snapshot

MAX_NAMED = 3  # files in a sentence


def unread_parts(series: Series) -> Iterator[str]:
    """Yield a few sentences on each kind of gap."""
    if series.log is not None and (lost := series.log.lost_entries):
        yield f"The Raft log is damaged. {lost} To examine these writes, use the log of another server."
    if series.damaged:
        yield f"These backups were not examined: {listed(series.damaged, MAX_NAMED)}."
    snapshots = [*series, *series.left_out]
    if names := [each.meta.source for each in snapshots if each._lacks_records]:
        yield f"Salvaged copies lack records: {listed(names, MAX_NAMED)}."
    if names := [each.meta.source for each in snapshots if is_redacted(each.archive.meta)]:
        yield f"Redacted copies hide commands and settings: {listed(names, MAX_NAMED)}. Examine the originals."
    if names := [each.meta.source for each in snapshots if _has_unread_backups(each)]:
        yield f"Only one of several backups in a file was examined: {listed(names, MAX_NAMED)}. Extract the others."


def _has_unread_backups(snapshot: Snapshot) -> bool:
    return any(warning.leaves_out_saves for warning in snapshot.archive.warnings)
