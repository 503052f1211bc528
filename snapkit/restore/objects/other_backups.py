"""Finds what the other backups of a directory have of the selected objects: further objects, and other versions.

The chosen backup may be from after the accident. Nothing is written from the others, because an object may have been
deleted or changed on purpose.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from snapkit._internal.display.text import counted, key_text, listed
from snapkit._internal.model.acl import Role
from snapkit._internal.model.decoding import decoded
from snapkit._internal.opaque import hides_fields
from snapkit._internal.progress import phase
from snapkit._internal.schema.codec import Buffer
from snapkit.analysis.records.changed_fields import changes_of
from snapkit.analysis.records.field_diff import certainly_equal
from snapkit.analysis.records.packed import json_of
from snapkit.archive import describe
from snapkit.archive.io.age_encryption import Identity
from snapkit.errors import SnapshotError
from snapkit.restore.objects.api_objects import job_body
from snapkit.restore.objects.selection import TABLES, TableAndKey, finished_jobs, meanings, parse, selected_in
from snapkit.snapshot import Snapshot, open_snapshot
from snapkit.snapshot.keyring import VariableReader

MAX_SEARCHED = 30  # backups
MAX_DETAILED = 3  # sentences that name objects. One more names the remaining backups
MAX_LISTED = 5


@hides_fields
class _Version(NamedTuple):
    """An object as one backup has it."""

    record: bytes
    items: dict[str, str] | None  # those of a variable that can be decrypted


@dataclass(slots=True)
class OtherBackups:
    """The result of a search. Objects are listed by the name of the newest backup that has them."""

    further: dict[str, list[str]] = field(default_factory=dict)  # objects that the chosen backup lacks
    versions: dict[str, list[str]] = field(default_factory=dict)  # objects in another version
    unreadable: list[str] = field(default_factory=list)
    not_searched: int = 0

    @property
    def gaps(self) -> str:
        """The sentences about the backups whose content is unknown, or ""."""
        sentences = []
        if self.unreadable:
            sentences.append(f"{listed(self.unreadable, MAX_LISTED)} could not be searched, and may have more.")
        if self.not_searched:
            rest = counted(self.not_searched, "backup")
            sentences.append(f"The search ends after {MAX_SEARCHED} backups, so it left out {rest}.")
        return " ".join(sentences)

    def without_live(self, live: Collection[tuple[str, ...]]) -> OtherBackups:
        """Return a copy without the further objects that a cluster has. `live` has keys from `named_key()`."""
        names = set(map(key_text, live))
        further = {file: [name for name in found if name not in names] for file, found in self.further.items()}
        further = {file: found for file, found in further.items() if found}
        return replace(self, further=further, versions=dict(self.versions))

    def notes(self, advice: str) -> list[str]:
        """Return the result in a few lines. Empty if all backups were read, and none has anything else."""
        found = [(file, "also has", names) for file, names in self.further.items()]
        found += [(file, "has another version of", names) for file, names in self.versions.items()]
        notes = [f"{file} {verb} {listed(names, MAX_LISTED)}." for file, verb, names in found[:MAX_DETAILED]]
        if remaining := list(dict.fromkeys(file for file, _, _ in found[MAX_DETAILED:])):
            notes.append(f"Further objects or versions are in {listed(remaining, MAX_LISTED)}.")
        if self.gaps:
            notes.append(self.gaps)
        return [*notes, advice] if notes else []


class PassedOver:
    """The backups that were opened to choose one, and lack an object."""

    def __init__(self, objects: Sequence[TableAndKey]) -> None:
        self.files: list[str] = []
        self.repeats: set[str] = set()  # those of them that the search need not open again
        self._objects = objects
        self._last: dict[tuple[str, ...], _Version] = {}

    def add(self, file: str, backup: Snapshot) -> None:
        """Add a backup. It is a repeat if the previous one has each of its selected objects, in the same version."""
        self.files.append(file)
        with suppress(SnapshotError):  # The search reports it.
            last, self._last = self._last, _selected_versions(backup, self._objects)
            if all(
                key in last and not _versions_differ(key, version, last[key]) for key, version in self._last.items()
            ):
                self.repeats.add(file)


def search_other_backups(
    chosen: Snapshot, files: Sequence[str], objects: Sequence[TableAndKey], identity: Identity | None
) -> OtherBackups:
    """Compare the selected objects of a backup with those of others, which are opened one at a time.

    Args:
        chosen: The backup from which the objects are recovered.
        files: The other backups of its cluster, the newest first.
        objects: Names and patterns.
        identity: The age identity that decrypts the backups.
    """
    searched = files[:MAX_SEARCHED]
    result = OtherBackups(not_searched=len(files) - len(searched))
    if not searched:
        return result
    saved = _selected_versions(chosen, objects)
    known = {*saved, *finished_jobs(chosen)}
    for keys in (meanings(chosen, parse(selector)) for selector in objects):
        if len(keys) > 1:  # The name selects none of them, so an older backup is no remedy.
            saved = {key: version for key, version in saved.items() if key not in keys}
    last_seen = dict(saved)
    with phase("Searching the other backups") as progress:
        for done, file in enumerate(searched):
            progress(done, len(searched))
            try:
                with open_snapshot(file, identity=identity) as backup:
                    versions = _selected_versions(backup, objects)
                changed = [
                    key for key in versions if key in saved and _versions_differ(key, versions[key], last_seen[key])
                ]
                different = [key for key in changed if _versions_differ(key, versions[key], saved[key])]
            except SnapshotError:
                result.unreadable.append(describe(file))
                continue
            if further := versions.keys() - known:
                result.further[describe(file)] = sorted(map(key_text, further))
            if different:
                result.versions[describe(file)] = sorted(map(key_text, different))
            known |= further
            last_seen |= {key: versions[key] for key in changed}
    return result


def named_key(snapshot: Snapshot, key: tuple[str, ...]) -> tuple[str, ...]:
    """Return the table and the key of an object, but the name of a role, which gets a new ID when it is recreated."""
    if key[0] != "acl_roles":
        return key
    role = decoded(snapshot.records("acl_roles")[key[1:]], Role)
    return key if role is None else ("acl_roles", role.Name)


def _selected_versions(snapshot: Snapshot, objects: Sequence[TableAndKey]) -> dict[tuple[str, ...], _Version]:
    selected = [key for key in selected_in(snapshot, objects) if key[0] in TABLES]
    selected += [key for selector in objects for key in meanings(snapshot, parse(selector))]
    records = {table: snapshot.records(table) for table in {key[0] for key in selected}}
    variables = VariableReader([snapshot])
    versions = {}
    for key in selected:
        versions[named_key(snapshot, key)] = _read_version(key, records[key[0]][key[1:]], variables)
    return versions


def _read_version(key: tuple[str, ...], record: Buffer, variables: VariableReader) -> _Version:
    return _Version(bytes(record), variables.items(record) if key[0] == "variables" else None)


def has_other_content(key: tuple[str, ...], one: Buffer, other: Buffer, variables: VariableReader) -> bool:
    """Whether two records of an object differ in what users set."""
    return _versions_differ(key, _read_version(key, one, variables), _read_version(key, other, variables))


def _versions_differ(key: tuple[str, ...], one: _Version, other: _Version) -> bool:
    """Whether two versions differ in what users set. A variable that can't be decrypted differs after each write."""
    if one.items is not None and other.items is not None:
        return one.items != other.items
    if certainly_equal(one.record, other.record):
        return False
    if key[0] == "variables":
        return True
    if not changes_of(key[0], one.record, other.record):
        return False
    # A job that is registered after a purge gets new IDs for its scaling policies, which no recovery sends.
    return key[0] != "jobs" or job_body(json_of("jobs", one.record)) != job_body(json_of("jobs", other.record))
