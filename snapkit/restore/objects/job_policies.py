"""Notes the workload policies that a recovered job had, and may lack. No pattern for a namespace selects a policy."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from functools import cache, partial

import msgspec

from snapkit._internal.display.text import listed
from snapkit._internal.model.acl import Policy
from snapkit._internal.model.decoding import read_intact
from snapkit._internal.model.jobs import Job
from snapkit.analysis.access.task_reads import rules_for, tasks_of
from snapkit.client.client import Client
from snapkit.client.cluster_errors import ServerError
from snapkit.restore.objects.api_objects import ApiObject, Object, as_job
from snapkit.restore.objects.job_notes import MAX_LISTED, jobs_to_run, note_lack
from snapkit.restore.objects.live_objects import find_live
from snapkit.restore.objects.recovery_result import Step
from snapkit.snapshot import Snapshot


def note_policies(client: Client, snapshot: Snapshot, steps: Sequence[Step]) -> None:
    """Name the policies that will not apply to a job. Nomad accepts the job, and its tasks wait for their variables."""
    jobs = {step.obj.live_key: step for step in jobs_to_run(steps)}
    written = [step.obj for step in steps if step.action in ("create", "update")]
    find = cache(partial(_live_policy, client))
    for obj, job, policies in _not_recovered(snapshot, [step.obj for step in jobs.values()], written):
        step = jobs[obj.live_key]
        try:
            lost = [policy for policy in policies if not _policy_applies(find(policy.Name), job)]
        except ServerError as error:
            if "ACL support disabled" not in error.body and step.action != "same":  # Without ACLs, no policy is needed.
                step._add_notes(_unchecked_policies_note(policies))
            continue
        missing = [policy for policy in lost if find(policy.Name) is None and _policy_applies(policy, job)]
        if missing:
            problem = f"The job's tasks had the permissions of {_join_policy_paths(missing)}, which the cluster lacks."
            note_lack(step, problem, "Recover that too, unless it was deleted on purpose.")
        if detached := [policy for policy in lost if policy not in missing]:
            problem = (
                f"The job's tasks had the permissions of {_join_policy_paths(detached)}, "
                "which is not attached to them now."
            )
            note_lack(step, problem, "See `nomad acl policy apply`.")


def policy_file_notes(snapshot: Snapshot, objects: Sequence[ApiObject]) -> dict[tuple[str, ...], str]:
    """Return a note for each job whose policies are not among the objects, by its `live_key`."""
    jobs = [obj for obj in objects if obj.table == "jobs"]
    return {
        obj.live_key: _unchecked_policies_note(policies) for obj, _, policies in _not_recovered(snapshot, jobs, objects)
    }


def _not_recovered(
    snapshot: Snapshot, jobs: Sequence[ApiObject], written: Sequence[ApiObject]
) -> Iterator[tuple[ApiObject, Job, list[Policy]]]:
    """Yield each job with its policies in the snapshot, apart from those that the writes give back."""
    by_job = defaultdict(list)
    for policy in read_intact(snapshot, "acl_policies", Policy) if jobs else ():
        by_job[policy.workload.Namespace, policy.workload.JobID].append(policy)
    bodies = {obj.key[0]: obj.body for obj in written if obj.table == "acl_policies"}
    for obj in jobs:
        namespace, name = obj.key
        policies = [*by_job[namespace, name], *by_job[namespace, ""]]  # Without a job ID, it applies to all jobs.
        if not policies:
            continue
        job = as_job(obj.body)
        original = msgspec.structs.replace(job, Namespace=namespace, ID=name)
        had = [policy for policy in policies if _policy_applies(policy, original)]
        if remaining := [policy for policy in had if not _policy_applies(bodies.get(policy.Name), job)]:
            yield obj, job, remaining


def _policy_applies(policy: Policy | Object | None, job: Job) -> bool:
    packed = msgspec.msgpack.encode(policy)
    return any(rules_for(packed, job, group, task.Name) is not None for group, task in tasks_of(job))


def _live_policy(client: Client, name: str) -> Object | None:
    return find_live(client, ApiObject("acl_policies", (name,), (name,), {}))


def _unchecked_policies_note(policies: Sequence[Policy]) -> str:
    return (
        f"The job's tasks had the permissions of {_join_policy_paths(policies)}. "
        "Check that the cluster still grants them."
    )


def _join_policy_paths(policies: Sequence[Policy]) -> str:
    return listed([f"acl_policies/{policy.Name}" for policy in policies], MAX_LISTED)
