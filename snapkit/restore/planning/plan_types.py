"""What a plan records of the backup and the cluster, and what its screens read of it."""

from __future__ import annotations

from collections.abc import Collection
from pathlib import Path
from typing import Any, Protocol, TypedDict

from snapkit.findings import Finding, Report
from snapkit.restore.planning.job_effect_types import JobEffect
from snapkit.restore.planning.object_effects import Effect


class PlannedArchive(TypedDict, total=False):
    """What a plan records of the backup. Plans of earlier versions lack `server_ids` and `clients`."""

    source: str  #: Its path or URL
    sha256: str  #: Of the file
    id: str | None
    index: int | None
    created: str | None
    cluster_id: str | None
    server_ids: list[str]
    clients: list[str]  #: The names of those that are not down
    keystore: str  #: Only if one was given
    script: str  #: The path of the script for sticky data, if it was written with the plan


class PlannedCluster(TypedDict, total=False):
    """What a plan records of the live cluster. Plans of earlier versions lack `autopilot` and later keys."""

    address: str
    region: str
    cluster_id: str | None
    index: int | None
    taken: str
    servers: list[str]  #: Each as `NAME RELEASE STATUS`
    autopilot: dict[str, Any]
    server_ids: list[str]
    new_servers: bool
    empty: bool  #: Whether it has no jobs and no variables
    secondary: bool  #: Whether the region replicates its ACLs from another one
    followers: list[str]  #: The regions that may replicate from this one
    absent_clients: list[str]  #: The names of those that are ready in the backup, and not connected
    clients: list[str]  #: The names of those that are not down
    rebuilt_clients: list[str]  #: The names that a missing client of the backup shares with a new client


def is_server(name: str, live: PlannedCluster) -> bool:
    """Whether a client has the name of a live server, as it does if one agent is both."""
    member = f"{name}.{live.get('region')} "
    return any(server.startswith(member) for server in live.get("servers", ()))


class PlanContent(Protocol):
    """What the screens read of a `Plan`."""

    @property
    def archive(self) -> PlannedArchive: ...
    @property
    def live(self) -> PlannedCluster: ...
    @property
    def effects(self) -> tuple[Effect, ...]: ...
    @property
    def jobs(self) -> tuple[JobEffect, ...]: ...
    @property
    def report(self) -> Report: ...
    @property
    def summary(self) -> str: ...
    @property
    def confirmation(self) -> str: ...
    @property
    def has_new_servers(self) -> bool: ...
    def errors(self, accept: Collection[str] = ()) -> list[Finding]: ...


def location_of(plan: PlanContent) -> str:
    """Return the backup's path or URL, or "" if it was a stream."""
    source = plan.archive["source"]
    return source if "://" in source or Path(source).is_absolute() else ""


def has_tar_commands(plan: PlanContent) -> bool:
    """Whether version 0.9.0 or an earlier one wrote a plan. Its commands saved the sticky disks without a marker."""
    return "clients" not in plan.live
