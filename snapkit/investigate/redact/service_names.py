"""Finds the secrets that clients have interpolated into the names of registered services, as in `hook-${PASSWORD}`."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress

from snapkit._internal.schema.codec import text, unpack
from snapkit._internal.schema.task_events import VARIABLE, parts_of
from snapkit._internal.schema.types import BY_TABLE
from snapkit.errors import RecordError
from snapkit.investigate.redact.events import is_distinctive
from snapkit.investigate.redact.known_secrets import KnownSecrets, collect_secrets, is_harmless
from snapkit.investigate.redact.scanner import Scanner
from snapkit.snapshot import Snapshot


def secrets_to_replace(snapshot: Snapshot) -> KnownSecrets:
    """Return the secrets that no string of a copy may have: those of secret fields, and those in services' names."""
    return KnownSecrets([*collect_secrets(snapshot).values, *_interpolated_values(snapshot)])


def _interpolated_values(snapshot: Snapshot) -> Iterator[bytes]:
    """Yield the interpolated values that are distinctive. One that the copy of the job shows anyway is no secret."""
    scanner = Scanner(lambda plan, value: () if plan.secret else ((plan.field, value),))
    for job, names in _names_by_job(snapshot).items():
        kept = [match for _, match in scanner.scan_record(job, BY_TABLE["jobs"].type)]
        patterns = {value for field, value in kept if field == "Service.Name" and VARIABLE.search(text(value))}
        kept_text = b"\n".join(value for _, value in kept).lower()
        for value in {_interpolated_part(name, pattern) for name in names for pattern in patterns}:
            if is_distinctive(value) and value.lower() not in kept_text and not is_harmless(value):
                yield value


def _interpolated_part(name: bytes, pattern: bytes) -> bytes:
    """Return the part of a name from the first variable of a pattern to its last. Empty if the name does not fit."""
    prefix, suffix = pattern.partition(b"${")[0], pattern.rpartition(b"}")[2]
    fits = name.startswith(prefix) and name.endswith(suffix)
    return name.removeprefix(prefix).removesuffix(suffix) if fits else b""


def _names_by_job(snapshot: Snapshot) -> dict[bytes, set[bytes]]:
    """Return the registered names by their packed job, if that has a variable. A name can outlast its allocation."""
    names = defaultdict(set)
    services = snapshot.records("services")
    allocs, jobs = (snapshot.records(table) if services else {} for table in ("allocs", "jobs"))
    for record in services.values():
        with suppress(RecordError):  # The reader of all records reports it.
            service = {key: value for key, value in unpack(record).items() if isinstance(value, bytes)}
            alloc_id, *job_key = (text(service.get(key, b"")) for key in (b"AllocID", b"Namespace", b"JobID"))
            alloc = allocs.get((alloc_id,))
            job = bytes(parts_of(alloc).Job if alloc else jobs.get(tuple(job_key), b""))
            if b"${" in job:
                names[job].add(service.get(b"ServiceName", b""))
    return names
