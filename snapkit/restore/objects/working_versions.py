"""Notes that a job is not in the version that worked: it has not passed its deployment, or is scaled to zero.

Nomad marks a version as stable when its deployment succeeds, and a stop or a scaling copies the mark. It collects a
failed deployment after an hour, and then only the missing mark is left. Source: nomad/state/state_store.go.
"""

from __future__ import annotations

from collections import defaultdict
from functools import cached_property

from snapkit._internal.display.shell import shell_line
from snapkit._internal.display.text import key_text, listed
from snapkit._internal.model.decoding import decoded, read_intact
from snapkit._internal.model.jobs import Job
from snapkit._internal.model.scheduling import Deployment
from snapkit._internal.urls import as_argument
from snapkit.restore.objects.older_states import file_of
from snapkit.snapshot import Snapshot

MAX_LISTED = 5
_BEFORE_COMMAND = " To run it instead, use "


class WorkingVersions:
    """Reads the versions and the deployments of a snapshot's jobs, if a job needs that."""

    def __init__(self, snapshot: Snapshot) -> None:
        self._snapshot = snapshot

    @cached_property
    def _versions(self) -> dict[tuple[str, ...], list[memoryview]]:
        versions: dict[tuple[str, ...], list[memoryview]] = defaultdict(list)
        for key, record in self._snapshot.records("job_versions").items():
            versions[key[:2]].append(record)
        return versions

    @cached_property
    def _deployments(self) -> dict[tuple[tuple[str, str], int, int], Deployment]:
        deployments = sorted(read_intact(self._snapshot, "deployments", Deployment), key=lambda each: each.CreateIndex)
        return {(each.job_key, each.JobCreateIndex, each.JobVersion): each for each in deployments}

    def _unstopped_versions(self, job: Job) -> list[Job]:
        """Return the versions of a job up to this one that were not stopped, the newest first."""
        versions = filter(None, (decoded(record, Job) for record in self._versions[job.key]))
        history = [each for each in versions if each.CreateIndex == job.CreateIndex and each.Version <= job.Version]
        return sorted((each for each in history if not each.Stop), key=lambda each: each.Version, reverse=True)

    def count_note(self, job: Job) -> str:
        """Return a note if all groups of a job have the count 0, or one that had a higher count before. Else ""."""
        groups = job.TaskGroups or []
        empty = [group.Name for group in groups if not group.Count]
        if not empty:
            return ""
        earlier: dict[str, str] = {}
        for version in self._unstopped_versions(job):
            for group in version.TaskGroups or ():
                if group.Count and group.Name in empty:
                    count = f'In version {version.Version}, group "{group.Name}" had the count {group.Count}.'
                    earlier.setdefault(group.Name, count)
        problem = "The job has the count 0 in the snapshot, so nothing will run until you scale it up."
        if len(empty) < len(groups):
            if not earlier:
                return ""
            names = listed([f'"{name}"' for name in earlier], MAX_LISTED)
            problem = f"Group {names} has the count 0 in the snapshot, and will not run until you scale it up."
        return " ".join([problem, *list(earlier.values())[:MAX_LISTED], "See `nomad job scale`."])

    def deployment_note(self, job: Job, *, is_renamed: bool) -> tuple[str, bool]:
        """Return a note if a job has not passed its deployment, or "". Also return whether it demands an action."""
        if job.Stable or job.is_batch or not _has_nonzero_count(job):
            return "", False
        history = self._unstopped_versions(job)
        # A job from a Raft log can be newer than the versions and the deployments of its state.
        is_stored = bool(history) and (job.Stop or history[0].Version == job.Version)
        if not is_stored or history[0].Stable:
            return "", False
        version = history[0]
        passed = next((each for each in history if each.Stable and _has_nonzero_count(each)), None)
        deployment = self._deployments.get((job.key, *version.version))
        is_in_progress = False
        if deployment is None:
            # System jobs have deployments only since Nomad 1.11.
            has_updates = any(group.Count and group.update.MaxParallel for group in version.TaskGroups or ())
            if not has_updates or (version.is_system and passed is None):
                return "", False
            verdict = "had not passed a deployment"
        elif deployment.Status == "failed":
            verdict = "failed its deployment"
        elif any(group.DesiredCanaries and not (group.Promoted or group.AutoPromote) for group in deployment.groups):
            verdict = "was never promoted"
        else:
            is_in_progress = deployment.Status != "paused" and deployment.is_active
            if deployment.Status == "successful" or (is_in_progress and passed is None):
                return "", False
            verdict = "was still being deployed" if is_in_progress else "had not finished its deployment"
        problem = f"In the snapshot, version {version.Version} of the job {verdict}."
        return f"{problem} {self._way_back(passed, is_renamed)}", not is_in_progress

    def _way_back(self, passed: Job | None, is_renamed: bool) -> str:
        if passed is None:
            return "The snapshot has no stable version of it."
        fact = f"Version {passed.Version} is the last stable one."
        file = file_of(self._snapshot)
        if is_renamed or not file:  # The command would register a renamed job under its old name.
            return fact
        key = key_text((*passed.key, passed.Version))
        show = shell_line(["snapkit", "show", "--json", "--reveal", "--", as_argument(file), "job_versions", key])
        if any(group.update.Canary and not group.update.AutoPromote for group in passed.TaskGroups or ()):
            return f"{fact}{_BEFORE_COMMAND}`{show} | nomad job run -detach -json -`, and promote any canaries."
        return f"{fact}{_BEFORE_COMMAND}`{show} | nomad job run -json -`."


def without_command(note: str) -> str:
    """Return the note about a deployment without the command that runs the last stable version."""
    return note.partition(_BEFORE_COMMAND)[0]


def _has_nonzero_count(job: Job) -> bool:
    return any(group.Count for group in job.TaskGroups or ())
