"""Reads the settings of a job that decide when it is safe to restart it, and what snapkit can't see of it."""

from __future__ import annotations

from dataclasses import dataclass

from snapkit._internal.model.decoding import NIL, decoded
from snapkit._internal.model.jobs import Job, JobKey
from snapkit.client.client import Client
from snapkit.client.typed_reads import find_job
from snapkit.snapshot import Snapshot


@dataclass(frozen=True, slots=True)
class JobTraits:
    """Each is true of a job if it is true of one of its groups."""

    is_single: bool = False  # a count of 1
    sticky_groups: tuple[str, ...] = ()  # the names of those with a sticky disk
    has_volume: bool = False
    has_csi_volume: bool = False
    consul_checks: tuple[str, ...] = ()  # the names of the services that Consul checks
    is_unknown: bool = False  # whether Nomad's response lacked the groups, so that any of them may be sticky

    @property
    def is_sticky(self) -> bool:
        return bool(self.sticky_groups) or self.is_unknown

    @property
    def must_run_once(self) -> bool:
        """Whether a second copy of one of its allocations may do harm."""
        return self.is_single or self.is_sticky or self.has_volume


def live_traits(client: Client, job: JobKey) -> JobTraits:
    found = find_job(client, job)
    if found is not None and not found.TaskGroups:
        return JobTraits(is_unknown=True)
    return traits_of(found or Job())


def saved_traits(snapshot: Snapshot, job: JobKey) -> JobTraits:
    record = snapshot.records("jobs").get(job, NIL)
    return traits_of(decoded(record, Job) or Job())


def traits_of(job: Job) -> JobTraits:
    groups = [group for group in job.TaskGroups or () if group.Count]
    volumes = [volume for group in groups for volume in group.volumes]
    services = [service for group in groups for service in group.all_services]
    # The default provider is Consul.
    checked_by_consul = {service.Name for service in services if service.Checks and service.Provider != "nomad"}
    return JobTraits(
        is_single=any(group.Count == 1 for group in groups),
        sticky_groups=tuple(group.Name for group in groups if group.disk.is_sticky),
        has_volume=bool(volumes),
        has_csi_volume=any(volume.Type == "csi" for volume in volumes),
        consul_checks=tuple(sorted(checked_by_consul)),
    )
