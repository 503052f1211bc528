"""Collects the metadata of the backups that some sources match: from the store, or by reading the files."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from contextlib import closing, nullcontext
from dataclasses import replace

from snapkit._internal.workers import Workers, run
from snapkit.archive import Progress
from snapkit.archive.copy_marks import SAFETY, kind_of_copy, without_copies
from snapkit.archive.discovery.find_backups import Found, find_backups, read_headers
from snapkit.archive.filtered_copies import FILTERED, filtered_paths
from snapkit.archive.io.file_listing import BackupAccess, Location, covers
from snapkit.errors import SnapshotError, SourceError
from snapkit.investigate.fleet.backup_metadata import Backup, created_at, servers_text
from snapkit.investigate.fleet.backup_reader import Reading, Task, read_backup, unread
from snapkit.investigate.fleet.cluster_grouping import clones_of, parse_names
from snapkit.investigate.fleet.safeguards import moments_of, with_generations
from snapkit.investigate.fleet.schema import StoreMetadata
from snapkit.investigate.fleet.store import Store, StoreError
from snapkit.investigate.fleet.store_batch import Batch
from snapkit.investigate.fleet.store_writer import Writer
from snapkit.snapshot.fleet_store_tables import Shown

MAX_FAILURES = 3  # consecutive storage errors that abort a run


class Inventory:
    """The files that some sources match, and their metadata.

    Call `load()`, then `update()`. After an error, the inventory still has the metadata collected so far.
    """

    def __init__(
        self,
        sources: Sequence[str],
        names: Sequence[str] = (),
        target: str = "",
        workers: Workers = 1,
        progress: Progress | None = None,
        extra_tables: Collection[str] = (),
    ) -> None:
        """`names` are those that the user gives to clusters, and `target` is the release to verify for, if any.

        The store gets `extra_tables` of each file that is read, but no file is read only because it lacks them.
        """
        self.known = StoreMetadata({}, {}, {})  #: The content of the store, plus the results of later reads
        self.by_path: dict[str, Location] = {}  #: The files. A file that is deleted during the run is removed
        self.found = Found([], {}, [])  #: The result of the listing, with the files that are not backups
        self.read_now: set[str] = set()  #: The paths of the files that were read, or skipped after errors
        self.errors: list[str] = []  #: The error messages
        self.has_store_error = False  #: Whether one of them is about a store that can't be written
        self.flat_errors: dict[str, str] = {}  #: By path: why the flat tables of a file can't be computed
        self._verified: dict[str, Backup] = {}  # verdicts that the store may lack, by path
        self._safety_snapshots: frozenset[str] = frozenset()  # their paths
        self._shown: Shown = ""  # what the store has unmasked
        self._extra_tables = extra_tables
        self._sources = sources
        self._names = names
        self._target = target
        self._workers = workers
        self._progress = progress or (lambda done, total: None)

    @property
    def backups(self) -> list[Backup]:
        """The known backups that the sources match, sorted by path, whether their files exist or not."""
        known = self.known.backups
        return [known[path] for path in sorted(known) if path in self.by_path or covers(self._sources, path)]

    def is_archived(self, backup: Backup) -> bool:
        """Whether a backup is listed, and in an archive storage class."""
        return backup.path in self.by_path and self.by_path[backup.path].archived

    def load(self, store: Store, access: BackupAccess, verified: Iterable[Backup] = ()) -> None:
        """Load the store's metadata, and list the files. `verified` are backups that were read without being stored.

        Raises:
            SourceError: The files can't be listed, or neither the sources nor the store has any.
        """
        self.known = store.load()
        self._shown = store.masking.shown
        self.found = find_backups(self._sources, access, is_known=self._is_known_backup)
        self.by_path = {file.path: file for file in self.found.backups}
        self._safety_snapshots = self.found.safety_snapshots()
        for backup in verified:
            if backup.path in self.by_path and backup.describes(self.by_path[backup.path], self._target):
                self._verified[backup.path] = self.known.backups[backup.path] = backup
        if not self.by_path and not self.backups:
            advice = "Check the pattern. Example: 'backups/*/*.snap'"
            if self.found.foreign:
                raise SourceError("None of the files is a Nomad snapshot", "", self.found.note)
            error = SourceError("There are no backups", ", ".join(self._sources), self.found.note or advice)
            raise error.with_directory()

    def _is_known_backup(self, file: Location) -> bool:
        backup = self.known.backups.get(file.path)
        if backup is None or not backup.describes(file, backup.target) or backup.is_foreign:
            return False
        is_wrapped = any(finding.check == "archive.wrapped" for finding in backup.findings)
        return not (is_wrapped and file.found_by == "suffix")  # pruning needs the header of such a file

    def _without_header(self) -> list[Location]:
        """Return the files of which an older snapkit has stored everything but the servers, or the mark of a copy."""
        known = (backup for backup in self.backups if None in (backup.servers, backup.copy) and backup.cluster_id)
        files = (self.by_path[backup.path] for backup in known if backup.path in self.by_path)
        return [file for file in files if not file.archived]

    def _add_headers(self) -> None:
        """Read the servers and marks that the store lacks. They are at the beginning of a file."""
        backups = self.known.backups
        for path, header in read_headers(self._without_header()).items():
            if header.meta:
                copy = kind_of_copy(header.meta)
                backups[path] = replace(backups[path], servers=servers_text(header.meta), copy=copy)

    def _mark_copies(self) -> None:
        """Mark the copies whose own content does not show what they are."""
        backups = self.known.backups
        for path in self._safety_snapshots & backups.keys():
            backups[path] = replace(backups[path], copy=SAFETY)
        intact = {path: backup for path, backup in backups.items() if not (backup.copy or backup.skipped)}
        saves = [moment.save for moment in moments_of(intact.values())]
        sizes = {path: backup.state_bytes for path, backup in intact.items()}
        for path in filtered_paths(saves, sizes, lambda path: {each.name: each.count for each in intact[path].tables}):
            backups[path] = replace(backups[path], copy=FILTERED)

    def to_read(self, tables: Collection[str] = (), again: bool = False) -> list[Location]:
        """Return the files that are new or changed, or whose records of some tables are not stored; `again`: all.

        Files in `read_now` are excluded.
        """
        files = []
        for path, file in self.by_path.items():
            backup = self.known.backups.get(path)
            is_known = backup and backup.describes(file, self._target) and self.known.has_records(backup, tables)
            if path not in self.read_now and (again or not is_known):
                files.append(file)
        return files

    def update(
        self, store: Store, tables: Collection[str], timeout: float, *, again: bool = False, for_query: bool = False
    ) -> None:
        """Read the files from `to_read()`, and forget removed ones. Store the records of `tables`, if any.

        If the store can't be written within the timeout, the behaviour depends on the caller:

        - A check still reads the files, to verify them.
        - A query needs their records in the store, so it omits the files.
        """
        has_removed = any(backup.path not in self.by_path and not backup.gone for backup in self.backups)
        if self._names or has_removed or self._without_header() or self.to_read(tables, again):
            if not tables:
                self._refresh(again)
            elif not self._refresh_with_store(store, tables, timeout, again):
                if for_query:
                    self._omit_new_files()
                else:
                    self._refresh(again)
        self._mark_copies()  # also if only the journal is new
        for path, file in self.by_path.items():
            if (backup := self.known.backups.get(path)) is not None and backup.file != file.file:
                self.known.backups[path] = replace(backup, file=file.file)  # the path as the sources now spell it

    def _refresh_with_store(self, store: Store, tables: Collection[str], timeout: float, again: bool) -> bool:
        """Do the same as `_refresh()`, and store the records of some tables. Return whether that was possible."""
        try:
            with store.writer(timeout) as writer:
                self.known = writer.known  # another process may have read some since. The writer saves the changes
                self.known.backups.update(self._verified)
                self._refresh(again, tables, writer)
        except StoreError as error:
            self.has_store_error = True
            self.errors.append(str(error))
            # Some files may have been read before the error. Their metadata is valid, but only the store
            # records which tables were extracted.
            self.known = replace(store.load(), backups=self.known.backups)
            return False
        return True

    def _refresh(self, again: bool, tables: Collection[str] = (), writer: Writer | None = None) -> None:
        """Read the files from `to_read()`, and forget removed ones. A writer stores the records of `tables`."""
        self._read(self.to_read(tables, again), tables, writer, again)
        self._add_headers()
        self._mark_copies()
        self.known.backups.update({each.path: each for each in with_generations(self.known.backups.values())})
        self._forget_removed()
        self.known.names.update(parse_names(self._names, self.known.backups.values()))

    def _omit_new_files(self) -> None:
        """Drop the metadata of new, changed and removed files, so that queries cover only the others.

        Files that were read before the store failed are retained. Queries omit them if it lacks their records.
        """
        omitted = self.to_read()
        for file in omitted:
            self.known.backups.pop(file.path, None)
        self._forget_removed()
        for name in self._names:
            try:
                self.known.names.update(parse_names([name], self.known.backups.values()))
            except SnapshotError as error:
                if not omitted:
                    raise
                self.errors.append(str(error))  # all backups of this cluster may be among the omitted ones

    def _forget_removed(self) -> None:
        """Forget removed backups. If a cluster has no other, retain its last good one, marked `gone`."""
        before = self.backups
        removed = [backup.path for backup in before if backup.path not in self.by_path]
        if not removed:
            return
        for path in removed:
            del self.known.backups[path]
        for cluster in _group_by_cluster(without_copies(before)):
            if not any(backup.path in self.by_path for backup in cluster):
                last = max(cluster, key=lambda backup: (backup.verdict == "ok", created_at(backup)))
                self.known.backups[last.path] = replace(last, gone=True)

    def _read(self, files: Sequence[Location], tables: Collection[str], writer: Writer | None, again: bool) -> None:
        """Verify some files. A writer stores their records of `tables`."""
        clusters = {backup.folder: backup.cluster_id for backup in self.known.backups.values() if backup.cluster_id}
        wanted = {*tables, *self._extra_tables} if writer is not None else ()
        batch = Batch(writer, self.flat_errors) if writer is not None else None
        done, total = 0, sum(file.size or 0 for file in files)

        def report(bytes_read: int, _: int | None) -> None:
            """Report the bytes of all files. `bytes_read` are those of the current one."""
            self._progress(done + bytes_read, total)

        def task(file: Location) -> Task:
            """Return the task of reading a file. `run()` requests it when a process is free.

            Backups of one cluster share most records. Those of its newest backup in the store are not decoded again.
            """
            cluster_id = clusters.get(file.path.rpartition("/")[0], "")
            verified = None if again else self._current_entry(file)
            stored = self.known.extracted.get(verified.sha256, ()) if verified else ()
            missing = tuple(table for table in wanted if table not in stored)
            ids = batch.known_ids(cluster_id, missing) if batch is not None else {}
            if self._workers != 1:  # other processes can't call `report()`, and must not send deferred records
                return Task(file, self._target, missing, ids, None, verified, shown=self._shown)
            return Task(file, self._target, missing, ids, report, verified, may_defer=True, shown=self._shown)

        failures = 0  # consecutive storage errors
        readings = run(read_backup, map(task, files), failed=unread, workers=self._workers)
        with batch or nullcontext(), closing(readings):  # closing stops the worker processes
            for reading in readings:
                backup = reading.backup
                done += backup.size or 0
                self._progress(done, total)
                if reading.is_archived and self._keeps_verdict(backup.path):
                    continue
                self.read_now.add(backup.path)
                if reading.was_deleted:
                    del self.by_path[backup.path]
                    continue
                self._record(reading, batch)
                if backup.cluster_id:
                    clusters[backup.folder] = backup.cluster_id
                failures = failures + 1 if reading.storage_failed else 0
                if failures == MAX_FAILURES:
                    self._mark_unread([file for file in files if file.path not in self.read_now], backup.error)
                    break

    def _current_entry(self, file: Location) -> Backup | None:
        """Return what is known about a file, unless it has changed since."""
        known = self.known.backups.get(file.path)
        if known is None or not known.describes(file, self._target):
            return None
        return known

    def _record(self, reading: Reading, batch: Batch | None) -> None:
        """Keep the verdict on a file that was read, and store its records if there are any."""
        backup = reading.backup
        before = self.known.backups.get(backup.path)
        self.known.backups[backup.path] = _in_generation_of(before, backup)
        has_records = not backup.skipped and backup.verdict != "unread"
        if batch is not None and has_records:
            batch.add(reading)

    def _keeps_verdict(self, path: str) -> bool:
        """Mark a file as being in an archive storage class. Return whether it was read before it was moved there."""
        file = self.by_path[path] = replace(self.by_path[path], archived=True)
        return self._current_entry(file) is not None

    def _mark_unread(self, files: Sequence[Location], reason: str) -> None:
        """Mark the remaining files as unread: they are neither damaged nor missing."""
        for file in files:
            self.read_now.add(file.path)
            self.known.backups.setdefault(file.path, unread(Task(file), "The storage fails").backup)
        message = (
            f"Storage requests failed {MAX_FAILURES} times in a row, and {len(files):,} more backups were not read"
        )
        self.errors.append(str(SnapshotError(message, "", f"Last error: {reason}")))


def _in_generation_of(before: Backup | None, backup: Backup) -> Backup:
    """Return a file that was overwritten or read again with what the store remembers, if it has the same servers."""
    if before is None or before.cluster_id != backup.cluster_id or before.server_ids.isdisjoint(backup.server_ids):
        return backup
    if (before.term, before.index) == (backup.term, backup.index) and before.created and backup.created:
        backup = replace(backup, first_saved=min(before.first_saved or before.created, backup.created))
    return replace(backup, founder=before.founder, since=before.since)


def _group_by_cluster(backups: Sequence[Backup]) -> list[list[Backup]]:
    """Group backups by ClusterID, and those of clones by their servers."""
    clones = clones_of(backups)
    clusters = []
    for cluster_id in {backup.cluster_id for backup in backups} - {""}:
        if cluster_id in clones:
            clusters += clones[cluster_id]
        else:
            clusters.append([backup for backup in backups if backup.cluster_id == cluster_id])
    return clusters
