"""Reads the settings of a job that decide when it is safe to restart it, and what snapkit can't see of it."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote

from snapkit._internal.model.jobs import JobKey
from snapkit.analysis.records.packed import json_of
from snapkit.client.client import Client
from snapkit.snapshot import Snapshot

Record = Mapping[str, Any]  # with Nomad's field names, from a snapshot or from the API


@dataclass(frozen=True, slots=True)
class JobTraits:
    """Each is true of a job if it is true of one of its groups."""

    is_single: bool = False  # a count of 1
    sticky_groups: tuple[str, ...] = ()  # the names of those with a sticky disk
    has_volume: bool = False
    has_csi_volume: bool = False
    consul_checks: tuple[str, ...] = ()  # the names of the services that Consul checks

    @property
    def is_sticky(self) -> bool:
        return bool(self.sticky_groups)

    @property
    def must_run_once(self) -> bool:
        """Whether a second copy of one of its allocations may do harm."""
        return self.is_single or self.is_sticky or self.has_volume


def live_traits(client: Client, job: JobKey) -> JobTraits:
    namespace, name = job
    response = client.find(f"/v1/job/{quote(name, safe='')}", namespace=namespace)
    return JobTraits() if response is None else traits_of(response.value)


def saved_traits(snapshot: Snapshot, job: JobKey) -> JobTraits:
    record = snapshot.records("jobs").get(job)
    return JobTraits() if record is None else traits_of(json_of("jobs", bytes(record)))


def traits_of(job: Record) -> JobTraits:
    groups = [group for group in job.get("TaskGroups") or () if group.get("Count")]
    volumes: list[Record] = []
    checked: set[str] = set()
    for group in groups:
        volumes += (group.get("Volumes") or {}).values()
        checked.update(_checked_by_consul(group))
    return JobTraits(
        is_single=any(group["Count"] == 1 for group in groups),
        sticky_groups=tuple(group["Name"] for group in groups if has_sticky_disk(group)),
        has_volume=bool(volumes),
        has_csi_volume=any(volume.get("Type") == "csi" for volume in volumes),
        consul_checks=tuple(sorted(checked)),
    )


def has_sticky_disk(group: Record) -> bool:
    """Whether Nomad hands the data of an allocation to its replacement. `migrate` implies `sticky`."""
    disk = group.get("EphemeralDisk") or {}
    return bool(disk.get("Sticky") or disk.get("Migrate"))


def _checked_by_consul(group: Record) -> Iterator[str]:
    for block in (group, *(group.get("Tasks") or ())):
        for service in block.get("Services") or ():
            if service.get("Checks") and service.get("Provider") != "nomad":  # The default is Consul.
                yield service["Name"]
