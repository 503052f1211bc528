"""Finds the jobs that would not start again in the newest good backup of each cluster.

That needs random access to the state, and verification only streams it. So this one backup is read a second time. The
result is cached in a file beside the database, which therefore stays readable for releases without this check.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

import msgspec

from snapkit._internal import formats
from snapkit._internal.display.text import key_text, listed
from snapkit._internal.files import atomic
from snapkit.analysis.health.cluster_health import ClusterHealth
from snapkit.analysis.starting.working_jobs import jobs_at_risk, risk_headline
from snapkit.archive.io.file_listing import Location
from snapkit.errors import OUT_OF_MEMORY, SnapshotError
from snapkit.investigate.fleet.backup_reader import no_progress
from snapkit.investigate.fleet.catalog import Catalog
from snapkit.investigate.fleet.cluster_backups import Cluster
from snapkit.investigate.fleet.nightly_check_output import LISTED
from snapkit.snapshot.opening import open_snapshot
from snapkit.version import __version__

CACHE = "jobs-at-risk.json"  # in the store


class _Cache(msgspec.Struct):
    schema: str
    snapkit: str  # another version may find other obstacles
    jobs: dict[str, list[str]]  # by the hash of a backup


class Risks(NamedTuple):
    jobs: dict[str, list[str]]  # by cluster. One that was not checked has no entry
    notes: list[str]


def find_risks(catalog: Catalog, clusters: Sequence[Cluster]) -> Risks:
    """Return the jobs at risk, and the notes about them. A failure is only a note."""
    cached = _load(catalog.folder / CACHE)
    by_hash = dict(cached)
    risks = Risks({}, [])
    for cluster in clusters:
        good = cluster.newest_good
        if good is None or good.copy:
            continue
        if good.sha256 not in by_hash:
            if catalog.errors or catalog._inventory.is_archived(good):  # the result reports both
                continue
            try:
                by_hash[good.sha256] = _read(catalog.location(good))
            except (SnapshotError, MemoryError) as error:
                cause = error if isinstance(error, SnapshotError) else OUT_OF_MEMORY
                risks.notes.append(f"{cluster.name}: Not checked whether its jobs would start again. {cause}")
                continue
        jobs = risks.jobs[cluster.name] = by_hash[good.sha256]
        if jobs:
            details = f"The overview of {good.name} has the reasons."
            risks.notes.append(f"{cluster.name}: {risk_headline(len(jobs))}: {listed(jobs, LISTED)}. {details}")
    if by_hash != cached:
        _save(catalog, by_hash)
    return risks


def _read(location: Location) -> list[str]:
    access = location.access
    with (
        location.stream() as stream,
        open_snapshot(stream, limits=access.limits, identity=access.identity, progress=no_progress) as snapshot,
    ):
        return [key_text(job.key) for job in jobs_at_risk(ClusterHealth(snapshot))]


def _load(path: Path) -> dict[str, list[str]]:
    with suppress(OSError, ValueError, RecursionError, msgspec.DecodeError):
        cache = msgspec.json.decode(path.read_bytes(), type=_Cache)
        if (cache.schema, cache.snapkit) == (formats.JOBS_AT_RISK.schema, __version__):
            return cache.jobs
    return {}


def _save(catalog: Catalog, by_hash: dict[str, list[str]]) -> None:
    """Write the results of the backups that the store still has. Without the cache, a check is only slower."""
    stored = {backup.sha256 for backup in catalog.known.backups.values()}
    jobs = {digest: names for digest, names in by_hash.items() if digest in stored}
    with suppress(SnapshotError, OSError), atomic(catalog.folder / CACHE, overwrite=True) as file:
        file.write(msgspec.json.encode(_Cache(formats.JOBS_AT_RISK.schema, __version__, jobs)))
