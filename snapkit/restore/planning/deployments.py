"""Deployments that have not succeeded: what Nomad does with them after a restore, and the way out.

Source: nomad/deploymentwatcher and scheduler/reconciler in Nomad.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from snapkit.restore.wording import nomad_command
from snapkit.snapshot import Snapshot

Record = Mapping[str, Any]  # with Nomad's field names, from a snapshot or from the API


@dataclass(frozen=True, slots=True)
class UnfinishedDeployment:
    """The deployment of a job's current version, if it is running, paused or failed."""

    id: str
    job: tuple[str, str]
    index: int  # its CreateIndex
    status: str
    version: int
    stable_version: int | None  # the newest earlier version that Nomad has marked as stable
    auto_revert: bool
    has_canaries: bool  # that are not promoted

    @property
    def will_revert(self) -> bool:
        """Whether Nomad reverts the job by itself if the deployment misses its deadline."""
        return self.status == "running" and self.auto_revert and self.stable_version is not None

    @property
    def prediction(self) -> str:
        """What happens after a restore."""
        subject = f"The deployment of version {self.version}"
        if self.status == "failed":
            return f"{subject} has failed. Nomad will not resume it, and will place no missing allocations."
        if self.status != "running":
            return f"{subject} is {self.status}. Nomad will not resume it, and will place no missing allocations."
        state = "is waiting for the promotion of its canaries" if self.has_canaries else "is running"
        result = f"revert the job to version {self.stable_version}" if self.will_revert else "not resume it"
        return f"{subject} {state}. If it misses its progress deadline, Nomad will fail it and {result}."

    @property
    def command(self) -> str:
        """The command that ends it, so that Nomad places allocations again. Empty if only a new version helps."""
        namespace, name = self.job
        if self.has_canaries and self.will_revert:
            return nomad_command("deployment fail", self.id, namespace=namespace, detach=True)
        if self.stable_version is not None:
            return nomad_command("job revert", name, str(self.stable_version), namespace=namespace, detach=True)
        if self.status == "paused":
            return nomad_command("deployment resume", self.id, namespace=namespace, detach=True)
        return ""


def if_unfinished(deployment: Record, job: Record, versions: Iterable[Record]) -> UnfinishedDeployment | None:
    """Return a job's latest deployment, unless it has succeeded, was cancelled, or is of another version."""
    is_current = (deployment["JobCreateIndex"], deployment["JobVersion"]) == (job["CreateIndex"], job["Version"])
    if job.get("Stop") or not is_current or deployment["Status"] in ("successful", "cancelled"):
        return None
    groups = [group for group in (deployment.get("TaskGroups") or {}).values() if group]
    stable = [each["Version"] for each in versions if each.get("Stable") and each["Version"] < job["Version"]]
    return UnfinishedDeployment(
        id=deployment["ID"],
        job=(job["Namespace"], job["ID"]),
        index=deployment["CreateIndex"],
        status=deployment["Status"],
        version=job["Version"],
        stable_version=max(stable, default=None),
        auto_revert=any(group.get("AutoRevert") for group in groups),
        has_canaries=any(group.get("DesiredCanaries") and not group.get("Promoted") for group in groups),
    )


def unfinished_deployments(snapshot: Snapshot) -> list[UnfinishedDeployment]:
    """Return those of a snapshot."""
    latest = {}
    for deployment in sorted(snapshot.objects("deployments"), key=lambda each: each["CreateIndex"]):
        latest[deployment["Namespace"], deployment["JobID"]] = deployment
    if all(deployment["Status"] in ("successful", "cancelled") for deployment in latest.values()):
        return []
    fields = dict.fromkeys(("Namespace", "ID", "Version", "CreateIndex", "Stop", "Stable"))
    versions = defaultdict(list)
    for version in snapshot.objects("job_versions", fields):
        versions[version["Namespace"], version["ID"]].append(version)
    found = []
    for job in snapshot.objects("jobs", fields):
        key = job["Namespace"], job["ID"]
        if key in latest and (unfinished := if_unfinished(latest[key], job, versions[key])):
            found.append(unfinished)
    return found
