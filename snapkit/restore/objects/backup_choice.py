"""Chooses the backup from which to recover: the newest of the cluster that has all the objects."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from typing import Any, TypeAlias

from snapkit._internal.display.text import counted, key_text
from snapkit._internal.remedies import remedy
from snapkit._internal.source_notes import source_notes, warn
from snapkit.archive.discovery.listing import ListedBackup, list_named
from snapkit.archive.io.age_encryption import Identity
from snapkit.client.client import Client
from snapkit.errors import NotInSnapshotError, SnapshotError, as_sentence
from snapkit.restore.newest_backup_of_cluster import ClusterBackups
from snapkit.restore.objects.discarded_changes import refuse_discarded
from snapkit.restore.objects.other_backups import PassedOver, search_other_backups
from snapkit.restore.objects.selection import (
    TableAndKey,
    is_pattern,
    matching,
    meanings,
    parse,
    require_unambiguous,
    with_full_key,
)
from snapkit.snapshot import Snapshot, enter_snapshot
from snapkit.snapshot.series_arguments import SnapshotFiles, is_collection, list_files, list_names

_Opener: TypeAlias = Callable[[str], AbstractContextManager[Snapshot]]


def enter_backup(
    stack: ExitStack,
    src: SnapshotFiles | Snapshot,
    objects: Sequence[TableAndKey],
    client: Client,
    identity: Identity | None,
) -> tuple[Snapshot, list[str]]:
    """Open the argument of `recover()`. If it stands for backups, do what `enter_latest_with()` does."""

    @contextmanager
    def open_file(file: str) -> Iterator[Snapshot]:
        with ExitStack() as own:
            yield enter_snapshot(own, file, identity=identity)

    with source_notes():  # The note "Not read:" comes before a write.
        given: Any = src
        is_name = isinstance(src, str | os.PathLike)
        if is_name or is_collection(src):
            files = list_names(list_files([given], identity))
            if not is_name or files != list_names(given):
                return enter_latest_with(stack, list_named(files, identity), objects, client, identity, open_file)
        return enter_snapshot(stack, given, identity=identity), []


def enter_latest_with(
    stack: ExitStack,
    listed: Sequence[ListedBackup],
    objects: Sequence[TableAndKey],
    client: Client | None,
    identity: Identity | None,
    open_file: _Opener,
    changed: Sequence[str] = (),
    explain: Callable[[str], object] = lambda reason: None,
) -> tuple[Snapshot, list[str]]:
    """Open the backup to recover from. Also return the notes on the other backups, which were already issued.

    Args:
        stack: Closes the backup.
        listed: The backups to choose from, the oldest first.
        objects: Names and patterns. If no backup has them all, the newest may still have traces of them.
        client: The cluster, unless the objects only go to files.
        identity: The age identity that decrypts the backups.
        open_file: Opens a backup. The command adds its advice to the errors.
        changed: Tables whose objects the notes cover too.
        explain: Receives the reason for the choice. It is no warning, because nothing is wrong.

    Raises:
        SnapshotError: The choice is in doubt, so the user has to name a file.
    """
    backups = ClusterBackups(listed, identity, client)
    notes = []
    if backups.ignored:
        ignored = f"Ignored {counted(backups.ignored, 'snapshot')} of another cluster, or of empty servers."
        notes.append(f"{ignored} {remedy('use_other_backup')}")
        warn(notes[0])
    selectors = [*objects, *((table, "*") for table in changed)]
    passed_over = PassedOver(selectors)
    found = enter_first_with(stack, backups.files, objects, open_file, passed_over)
    chosen, snapshot = found or (backups.files[0], stack.enter_context(open_file(backups.files[0])))
    if len(backups.files) > 1 or backups.ignored:
        explain(_reason(snapshot, objects if found else (), len(backups.files)))
    if doubt := backups.doubt_about(chosen) or _doubt_about_unread():
        raise SnapshotError(doubt)
    if client is not None:
        refuse_discarded(client, snapshot)
    rest = [file for file in backups.files if file != chosen and file not in passed_over.repeats]
    others = search_other_backups(snapshot, rest, selectors, identity)
    for note in others.notes(f"Only one backup is used. {remedy('use_other_backup')}"):
        notes.append(note)
        warn(note)
    return snapshot, notes


def _doubt_about_unread() -> str:
    """Return sentences on a newer backup that the directory does not stand for, as in a subdirectory. Otherwise ""."""
    with source_notes() as notes:
        unread = next(iter(notes.missing()), "")
    return unread and f"There may be a newer backup in {unread}, which was not read. {remedy('name_backup')}"


def _reason(chosen: Snapshot, objects: Sequence[TableAndKey], count: int) -> str:
    """Return why a backup was chosen from so many. `objects` are those that it has."""
    total = counted(count, "snapshot")
    if not objects:
        return f"{chosen.meta.source} is the newest of {total}."
    names = key_text(with_full_key(chosen, parse(objects[0]))) if len(objects) == 1 else f"all {len(objects)} objects"
    return f"{chosen.meta.source} is the latest of {total} that contains {names}."


def enter_first_with(
    stack: ExitStack,
    files: Sequence[str],
    objects: Sequence[TableAndKey],
    open_file: _Opener,
    passed_over: PassedOver,
    *,
    skips_damaged: bool = False,
) -> tuple[str, Snapshot] | None:
    """Open the first of some files that has all the objects, if there is one.

    A name without a namespace means the object that has this name in the first file with one. A damaged file may have
    the objects too, so only a caller that reports it may skip it.
    """
    selectors = list(map(parse, objects))
    full_keys: dict[tuple[str, ...], tuple[str, ...]] = {}
    for file in files:
        with ExitStack() as own:
            try:
                snapshot = own.enter_context(open_file(file))
            except SnapshotError as error:
                if skips_damaged:
                    continue
                error.advice = f"{as_sentence(error.advice)} {remedy('use_other_backup')}".strip()
                raise
            for selector in selectors:
                if selector not in full_keys and (keys := meanings(snapshot, selector)):
                    require_unambiguous(snapshot, selector)
                    full_keys[selector] = keys[0]
            if _has_objects(snapshot, [full_keys.get(selector, selector) for selector in selectors]):
                stack.enter_context(own.pop_all())
                return file, snapshot
            passed_over.add(file, snapshot)
    return None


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
