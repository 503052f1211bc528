"""Chooses the snapshot from which to recover some objects, and warns if it is a redacted or salvaged copy."""

from __future__ import annotations

import warnings
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager

from snapkit._internal.display.html import plain_line
from snapkit.archive.copy_marks import describe_copy, kind_of_copy
from snapkit.errors import NotInSnapshotError, SnapshotError, as_sentence
from snapkit.restore.objects.recovery_result import Step
from snapkit.restore.objects.selection import is_pattern, matching, meanings, require_unambiguous
from snapkit.snapshot import Snapshot


class CopyWarning(UserWarning):
    """Objects are written from a redacted or salvaged copy."""


@contextmanager
def open_first_with(
    files: Sequence[str],
    objects: Sequence[tuple[str, ...]],
    open_file: Callable[[str], AbstractContextManager[Snapshot]],
    on_passed_over: Callable[[str, Snapshot], None],
) -> Iterator[tuple[str, Snapshot, bool]]:
    """Open the first of some files that has all the objects, or else the very first. Also yield whether it has them.

    A name without a namespace means the object that has this name in the first file with one.
    """
    full_keys: dict[tuple[str, ...], tuple[str, ...]] = {}
    for file in files:
        with ExitStack() as stack:
            try:
                snapshot = stack.enter_context(open_file(file))
            except SnapshotError as error:
                error.advice = f"{as_sentence(error.advice)} To recover from an older backup, name that file.".strip()
                raise
            for selector in objects:
                if selector not in full_keys and (keys := meanings(snapshot, selector)):
                    require_unambiguous(snapshot, selector)
                    full_keys[selector] = keys[0]
            if _has_objects(snapshot, [full_keys.get(selector, selector) for selector in objects]):
                yield file, snapshot, True
                return
            on_passed_over(file, snapshot)
    with open_file(files[0]) as snapshot:  # it may still have traces, such as a deleted job in an allocation
        yield files[0], snapshot, False


def _has_objects(snapshot: Snapshot, objects: Iterable[tuple[str, ...]]) -> bool:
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
    return plain_line(f"{snapshot.meta.source} is {description}. Recover from the original if you have it.")


def displacement_warning(snapshot: Snapshot) -> str:
    """Return a warning if a request for the cluster's snapshot can delete this one. Otherwise ""."""
    if snapshot.archive.kind != "raft directory":
        return ""
    return plain_line(
        "Each run with --changed, also a dry run, makes the leader save a Raft snapshot and delete its oldest one. "
        f"If a server uses this data directory, first copy it, and recover from the copy of {snapshot.meta.source}."
    )


def note_copy(snapshot: Snapshot, steps: Sequence[Step], *, dry_run: bool) -> None:
    """Note on each write that it comes from a copy, and warn if it is about to happen."""
    warning = copy_warning(snapshot)
    writes = [step for step in steps if step.action in ("create", "update")]
    if not warning or not writes:
        return
    for step in writes:
        step._add_notes(f"This object comes from a {kind_of_copy(snapshot.archive.meta)}.", first=True)
    if not dry_run:
        warnings.warn(warning, CopyWarning, stacklevel=2)
