"""Tells whether a snapshot is a good source for some objects: it has them, and it is no redacted or salvaged copy."""

from __future__ import annotations

import warnings
from collections.abc import Iterable, Sequence

from snapkit.archive.copy_marks import describe_copy, kind_of_copy
from snapkit.errors import NotInSnapshotError
from snapkit.report.html import plain
from snapkit.restore.objects.recovery_result import Step, joined
from snapkit.restore.objects.selection import is_pattern, matching
from snapkit.snapshot import Snapshot


class CopyWarning(UserWarning):
    """Objects are written from a redacted or salvaged copy."""


def has_objects(snapshot: Snapshot, objects: Iterable[tuple[str, ...]]) -> bool:
    """Whether a snapshot has each of some objects, and a match for each pattern."""
    for table, *key in objects:
        try:
            if not is_pattern(snapshot, (table, *key)):
                snapshot.find(table, *key)
            elif not matching(snapshot, (table, *key)):
                return False
        except NotInSnapshotError:
            return False
    return True


def copy_warning(snapshot: Snapshot) -> str:
    """Return a warning if a snapshot is a redacted or salvaged copy. Otherwise ""."""
    description = describe_copy(snapshot.archive.meta)
    if not description:
        return ""
    return plain(f"{snapshot.meta.source} is {description}. Recover from the original if you have it.")


def note_copy(snapshot: Snapshot, steps: Sequence[Step], *, dry_run: bool) -> None:
    """Note on each write that it comes from a copy, and warn if it is about to happen."""
    warning = copy_warning(snapshot)
    writes = [step for step in steps if step.action in ("create", "update")]
    if not warning or not writes:
        return
    for step in writes:
        step.note = joined(f"it comes from a {kind_of_copy(snapshot.archive.meta)}", step.note)
    if not dry_run:
        warnings.warn(warning, CopyWarning, stacklevel=2)
