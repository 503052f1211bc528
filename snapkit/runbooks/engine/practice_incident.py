"""The cluster of a practice run: a served snapshot, in which objects are deleted to stage an incident."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import quote

from snapkit._internal.bundled import shared
from snapkit._internal.model.decoding import read
from snapkit._internal.model.jobs import Job
from snapkit.errors import SnapshotError
from snapkit.snapshot import Snapshot

if TYPE_CHECKING:
    from snapkit.emulator.server import ServedCluster

_PATHS = {"jobs": "/v1/job/", "variables": "/v1/var/", "acl_policies": "/v1/acl/policy/"}


def sample() -> Path:
    """Return the backup that a runbook uses for practice by default."""
    return shared("data") / "v2.0.5" / "thursday.snap"


def objects_to_delete(snapshot: Snapshot, keystore: Path | None) -> list[tuple[str, ...]]:
    """Choose a service job and a decryptable variable to delete, from one namespace if possible."""
    running = [job for job in read(snapshot, "jobs", Job) if job.Type == "service" and job.Status == "running"]
    chosen = sorted(("jobs", *job.key) for job in running)[-1:]
    variables: list[tuple[str, ...]] = []
    with suppress(SnapshotError):  # no key
        variables = sorted(("variables", *key) for key in snapshot.unlock(keystore)["Items"].dropna().index)
    same_namespace = [variable for variable in variables if chosen and variable[1] == chosen[0][1]]
    return [*chosen, *(same_namespace or variables)[:1]]


def delete(cluster: ServedCluster, objects: Iterable[tuple[str, ...]]) -> list[tuple[str, ...]]:
    """Delete the jobs, variables and policies among some objects, and return them."""
    deleted = [each for each in objects if each[0] in _PATHS]
    for table, *namespace, name in deleted:
        query = {"namespace": namespace[0], "purge": "true"} if namespace else {}
        cluster.answer("DELETE", _PATHS[table] + quote(name), query, cluster.token, b"")
    return deleted
