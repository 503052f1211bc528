"""Deployments that have not succeeded: what Nomad does with them after a restore, and the way out.

Source: nomad/deploymentwatcher and scheduler/reconciler in Nomad.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass

from snapkit._internal.model.decoding import decoded, read_intact
from snapkit._internal.model.jobs import Job, JobKey
from snapkit._internal.model.scheduling import Deployment
from snapkit.analysis.health.reverts import Revert, choose_revert, stored_versions
from snapkit.restore.messages import nomad_command
from snapkit.snapshot import Snapshot

COLLECTED = "collected"  # the status that snapkit gives to a failed deployment that Nomad has deleted
_FINISHED = ("successful", "cancelled")


@dataclass(frozen=True, slots=True)
class UnfinishedDeployment:
    """The deployment of a job's current version, if it is running, paused or failed."""

    id: str
    job: JobKey
    index: int  # its CreateIndex
    status: str
    version: int
    stable_version: int | None  # the newest earlier version that Nomad has marked as stable, even if it is a stop
    auto_revert: bool
    has_canaries: bool  # that are not promoted
    auto_promote: bool  # whether Nomad promotes them by itself
    revert: Revert  # the version that is safe to go back to, if there is one

    @property
    def needs_promotion(self) -> bool:
        """Whether it does not go on until the operator promotes its canaries."""
        return self.has_canaries and not self.auto_promote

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
        state = "is waiting for the promotion of its canaries" if self.needs_promotion else "is running"
        result = f"revert the job to version {self.stable_version}" if self.will_revert else "not resume it"
        return f"{subject} {state}. If it misses its progress deadline, Nomad will fail it and {result}."

    @property
    def way_out(self) -> tuple[str, str]:
        """What to do if it keeps the job down, in sentences, and the command for that."""
        namespace, name = self.job
        target = self.revert.version
        if target is not None:
            text = f"Go back to version {target}. {self.revert.remark}".strip()
            # Nomad chooses the version of an automatic revert, and may choose one that stops the job.
            if self.has_canaries and self.will_revert and self.stable_version == target:
                return text, nomad_command("deployment fail", self.id, namespace=namespace, detach=True)
            return text, nomad_command("job revert", name, str(target), namespace=namespace, detach=True)
        if self.status == "paused":
            return "Resume the deployment.", nomad_command(
                "deployment resume", self.id, namespace=namespace, detach=True
            )
        reason = self.revert.remark or "No earlier version is known to work."
        text = f"{reason} Compare the versions, and run a job file that works."
        return text, nomad_command("job history", name, namespace=namespace, p=True)


def if_unfinished(
    deployment: Deployment, job: Job, versions: Sequence[Job], revert: Revert
) -> UnfinishedDeployment | None:
    """Return a job's latest deployment, unless it has succeeded, was cancelled, or is of another version."""
    if not _is_unfinished(deployment, job):
        return None
    groups = deployment.groups
    unpromoted = [group for group in groups if group.DesiredCanaries and not group.Promoted]
    stable = [version.Version for version in versions if version.Version < job.Version and version.Stable]
    return UnfinishedDeployment(
        id=deployment.ID,
        job=job.key,
        index=deployment.CreateIndex,
        status=deployment.Status,
        version=job.Version,
        stable_version=max(stable, default=None),
        auto_revert=any(group.AutoRevert for group in groups),
        has_canaries=bool(unpromoted),
        auto_promote=all(group.AutoPromote for group in unpromoted),
        revert=revert,
    )


def collected_deployment(job: Job, revert: Revert) -> UnfinishedDeployment:
    """Stand in for the failed deployment of a job's current version, after Nomad's garbage collection has deleted it.

    That can happen as soon as a repair has stopped its last allocation. Nomad then places the failed version again.
    Source: deploymentGC in Nomad's nomad/core_sched.go.
    """
    return UnfinishedDeployment(
        id="",
        job=job.key,
        index=0,
        status=COLLECTED,
        version=job.Version,
        stable_version=None,
        auto_revert=False,
        has_canaries=False,
        auto_promote=False,
        revert=revert,
    )


def _is_unfinished(deployment: Deployment, job: Job) -> bool:
    is_known = bool(deployment.ID and deployment.Status and job.ID)
    if not is_known or job.Stop or deployment.Status in _FINISHED:
        return False
    return (deployment.JobCreateIndex, deployment.JobVersion) == job.version


def unfinished_deployments(snapshot: Snapshot) -> list[UnfinishedDeployment]:
    """Return those of a snapshot."""
    oldest_first = sorted(read_intact(snapshot, "deployments", Deployment), key=lambda each: each.CreateIndex)
    latest = {deployment.job_key: deployment for deployment in oldest_first}
    if all(deployment.Status in _FINISHED for deployment in latest.values()):
        return []
    jobs = {}
    for job in read_intact(snapshot, "jobs", Job):
        if job.key in latest and _is_unfinished(latest[job.key], job):
            jobs[job.key] = job
    versions = defaultdict(list)
    for key, record in snapshot.records("job_versions").items():
        if key[:2] in jobs and (version := decoded(record, Job)):
            versions[version.key].append(version)
    whole_versions = stored_versions(snapshot, jobs.keys())
    found = []
    for key, job in jobs.items():
        revert = choose_revert(whole_versions[key])
        if unfinished := if_unfinished(latest[key], job, versions[key], revert):
            found.append(unfinished)
    return found
