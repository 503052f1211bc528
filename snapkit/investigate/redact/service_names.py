"""Finds the secrets that clients have interpolated into the names of registered services, as in `hook-${PASSWORD}`.

A distinctive value is replaced in every string. Any other would also match unrelated text, so it is replaced only in
the name and the ID of its registration.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from itertools import product
from typing import NamedTuple

from snapkit._internal.opaque import hides_fields
from snapkit._internal.schema.codec import Buffer, pack, text, unpack
from snapkit._internal.schema.task_events import VARIABLE, parts_of
from snapkit._internal.schema.types import BY_TABLE
from snapkit.errors import RecordError
from snapkit.investigate.redact.events import is_distinctive
from snapkit.investigate.redact.known_secrets import KnownSecrets, collect_secrets, is_harmless
from snapkit.investigate.redact.scanner import Scanner
from snapkit.snapshot import Snapshot


@hides_fields
class ServiceName(NamedTuple):
    """The name of a registration, in three parts."""

    prefix: bytes
    value: bytes  # from the first variable in the job's name of the service to the last
    suffix: bytes


def secrets_to_replace(snapshot: Snapshot) -> tuple[KnownSecrets, dict[bytes, ServiceName]]:
    """Return the secrets that no string of a copy may have, and the names with other values by registration ID."""
    everywhere, in_place = set(collect_secrets(snapshot).values), {}
    for service_id, name, is_shown in _interpolated_names(snapshot):
        if not is_distinctive(name.value) or is_harmless(name.value):
            in_place[service_id] = name
        elif not is_shown:
            everywhere.add(name.value)
    return KnownSecrets(everywhere), in_place


def without_value(record: Buffer, names: Mapping[bytes, ServiceName], replace: Callable[[bytes], bytes]) -> Buffer:
    """Return a packed registration with the interpolated value replaced, if `names` has its ID."""
    service = unpack(record)
    service_id = service.get(b"ID") if isinstance(service, dict) else None
    if not isinstance(service_id, bytes) or service_id not in names:
        return record
    name = names[service_id]
    old, new = b"".join(name), b"".join(name._replace(value=replace(name.value)))
    # The ID is `_nomad-task-ALLOCATION-TASK-NAME-PORT`.
    head, found, port = service_id.rpartition(b"-%s-" % old)
    return pack(service | {b"ServiceName": new, b"ID": b"%s-%s-%s" % (head, new, port) if found else service_id})


def _interpolated_names(snapshot: Snapshot) -> Iterator[tuple[bytes, ServiceName, bool]]:
    """Yield the ID of a registration, its name, and whether the copy of the job shows the value in it anyway."""
    scanner = Scanner(lambda plan, value: () if plan.secret else ((plan.field, value),))
    for job, names in _names_by_job(snapshot).items():
        kept = [match for _, match in scanner.scan_record(job, BY_TABLE["jobs"].type)]
        in_job = {value for field, value in kept if field == "Service.Name"}
        patterns = sorted(value for value in in_job if VARIABLE.search(text(value)))
        kept_text = b"\n".join(value for _, value in kept).lower()
        for (service_id, name), pattern in product(names.items(), patterns):
            prefix, suffix = pattern.partition(b"${")[0], pattern.rpartition(b"}")[2]
            if name not in in_job and name.startswith(prefix) and name.removeprefix(prefix).endswith(suffix):
                value = name.removeprefix(prefix).removesuffix(suffix)
                yield service_id, ServiceName(prefix, value, suffix), value.lower() in kept_text


def _names_by_job(snapshot: Snapshot) -> dict[bytes, dict[bytes, bytes]]:
    """Return the registered names by ID for each packed job with a variable. A name can outlast its allocation."""
    names: dict[bytes, dict[bytes, bytes]] = defaultdict(dict)
    services = snapshot.records("services")
    allocs, jobs = (snapshot.records(table) if services else {} for table in ("allocs", "jobs"))
    for record in services.values():
        with suppress(RecordError):  # The reader of all records reports it.
            service = {key: value for key, value in unpack(record).items() if isinstance(value, bytes)}
            alloc_id, *job_key = (text(service.get(key, b"")) for key in (b"AllocID", b"Namespace", b"JobID"))
            alloc = allocs.get((alloc_id,))
            job = bytes(parts_of(alloc).Job if alloc else jobs.get(tuple(job_key), b""))
            if b"${" in job:
                names[job][service.get(b"ID", b"")] = service.get(b"ServiceName", b"")
    return names
