"""Predicts what a restore does on the nodes: which tasks stop, which data is deleted, and which jobs stay down.

A client stops each allocation that the servers do not list, and deletes its directory. It never starts one again that
it has finished. The live state shows both kinds. New servers know nothing of the clients, so their plan names all jobs
that may be affected.
"""

from __future__ import annotations

import shlex
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence

import msgspec

from snapkit.analysis.health.evidence import Evidence
from snapkit.analysis.health.records import Alloc, Job, JobGroup, decoded
from snapkit.report.findings import Finding
from snapkit.report.text import counted, key_text, listed
from snapkit.restore.planning.deployments import UnfinishedDeployment, unfinished_deployments
from snapkit.restore.wording import CHECKS, node_path
from snapkit.snapshot import Snapshot

DATA_LOST = "preflight.data-lost"
#: The checks that predict what happens on the nodes. Nothing else names these jobs, so a plan lists all of them.
NODE_CHECKS = (
    *(DATA_LOST, "preflight.new-servers", "preflight.allocs-stop", "preflight.allocs-ghost"),
    *("preflight.needs-agent-restart", "preflight.deployment"),
)
MAX_LISTED = 20  # names in one sentence
WHAT_STOPS = (
    "Tasks that were started since the backup will stop, and their directories will be deleted: those of newer jobs, "
    "and of newer versions of a job. Jobs that were stopped since will be listed as running."
)

JobKey = tuple[str, str]


class _Disk(msgspec.Struct, gc=False):
    Sticky: bool = False
    Migrate: bool = False


def node_effects(live: Snapshot, backup: Snapshot, *, are_new_servers: bool) -> Iterator[Finding]:
    """Yield the findings about tasks, disks and deployments."""
    now = Evidence(live)
    restored = Evidence(backup)
    deployments = unfinished_deployments(backup)
    yield from _lost_disks(now, restored)
    yield from _removed_allocations(now, restored)
    if not are_new_servers:
        ghosts = _ghosts(now, restored)
        for job, count in sorted(Counter(map(_job_of, ghosts)).items()):
            message = f"Nomad will list {counted(count, 'allocation')} as running, without a process."
            yield CHECKS["preflight.allocs-ghost"].finding(_place(job), message)
        yield from _on_lost_nodes(now, restored)
        # A client forgets what the servers have collected, and then reports a stop as usual.
        remembered = [ghost for ghost in ghosts if ghost.ID in now.allocs_by_id]
        yield from _agent_restarts(remembered, restored, deployments, condition="")
    elif any(node.Status == "ready" for node in restored.nodes.values()):
        running = [alloc for alloc in restored.allocs if alloc.is_live]
        yield CHECKS["preflight.new-servers"].finding("the clients", WHAT_STOPS)
        yield from _disks_at_risk(running, restored)
        condition = "If it was stopped or released since the backup, "
        yield from _agent_restarts(running, restored, deployments, condition=condition)
    for deployment in deployments:
        advice = f"If the job is down after the restore, run `{deployment.command}`" if deployment.command else ""
        yield CHECKS["preflight.deployment"].finding(_place(deployment.job), deployment.prediction, advice)


def data_at_risk(live: Snapshot, restored: Snapshot) -> Iterator[Finding]:
    """Yield an error for each task group with a sticky disk that the clients will delete."""
    return _lost_disks(Evidence(live), Evidence(restored))


def about_data_loss(findings: Iterable[Finding]) -> str:
    """Return a sentence for a prompt that names the groups of these errors, or "" if there are none."""
    groups = [each.place for each in findings if (each.check, each.severity) == (DATA_LOST, "error")]
    if not groups:
        return ""
    return f"It deletes the data on the sticky disks of {listed(groups, len(groups))}, unless you have copied it."


def about_possible_loss(findings: Iterable[Finding]) -> str:
    """Return a sentence for a prompt that names the sticky groups that new servers can't judge, or ""."""
    groups = [each.place for each in findings if (each.check, each.severity) == (DATA_LOST, "warning")]
    if not groups:
        return ""
    names = listed(groups, MAX_LISTED)
    return f"It deletes the sticky data of these groups if they were released or rescheduled since the backup: {names}."


def stopped_by(live: Snapshot, restored: Snapshot) -> Counter[JobKey]:
    """Count, by job, the running allocations that a restored state lacks. Their clients stop them."""
    return Counter(_job_of(alloc) for alloc in _removed(Evidence(live), Evidence(restored)) if alloc.is_live)


def _job_of(alloc: Alloc) -> JobKey:
    return alloc.Namespace, alloc.JobID


def _place(job: JobKey, group: str = "") -> str:
    return f"job {key_text(job)}, group {group}" if group else f"job {key_text(job)}"


def _is_listed(alloc: Alloc) -> bool:
    return alloc.ClientStatus in ("running", "pending")


def _job(alloc: Alloc) -> Job:
    """Return the version of the job that an allocation runs."""
    return decoded(alloc.Job, Job) or Job()


def _group(alloc: Alloc) -> JobGroup:
    return _job(alloc).group(alloc.TaskGroup) or JobGroup()


def _disk(alloc: Alloc) -> _Disk:
    return decoded(_group(alloc).EphemeralDisk, _Disk) or _Disk()


def _is_sticky(alloc: Alloc) -> bool:
    disk = _disk(alloc)
    return disk.Sticky or disk.Migrate


def _node_name(alloc: Alloc, evidence: Evidence) -> str:
    node = evidence.nodes.get(alloc.NodeID)
    return node.Name if node is not None else alloc.NodeID


def _node_names(allocs: Iterable[Alloc], evidence: Evidence) -> str:
    return listed(sorted({_node_name(alloc, evidence) for alloc in allocs}), MAX_LISTED)


def _by_group(allocs: Iterable[Alloc]) -> Mapping[str, list[Alloc]]:
    groups = defaultdict(list)
    for alloc in allocs:
        groups[_place(_job_of(alloc), alloc.TaskGroup)].append(alloc)
    return dict(sorted(groups.items()))


def _removed(now: Evidence, restored: Evidence) -> list[Alloc]:
    """Return the allocations that the restored state lacks, unless their nodes are gone."""
    present = {node.ID for node in now.nodes.values() if node.Status != "down"}
    return [alloc for alloc in now.allocs if alloc.ID not in restored.allocs_by_id and alloc.NodeID in present]


def _removed_allocations(now: Evidence, restored: Evidence) -> Iterator[Finding]:
    removed = _removed(now, restored)
    running = Counter(_job_of(alloc) for alloc in removed if alloc.is_live)
    for job, count in sorted(running.items()):
        message = f"{counted(count, 'allocation')} will be stopped and deleted."
        yield CHECKS["preflight.allocs-stop"].finding(_place(job), message)
    if ended := [alloc for alloc in removed if not alloc.is_live]:
        jobs = sorted({key_text(_job_of(alloc)) for alloc in ended})
        message = f"{counted(len(ended), 'finished allocation')} will be deleted, of {listed(jobs, MAX_LISTED)}."
        yield CHECKS["preflight.allocs-deleted"].finding("the clients", message)


def _ghosts(now: Evidence, restored: Evidence) -> list[Alloc]:
    """Return the allocations that a restored state lists as running, and that have ended since."""
    running = {alloc.ID for alloc in now.allocs if _is_listed(alloc)}
    # The other clients can't report.
    connected = {node.ID for node in now.nodes.values() if node.Status in ("ready", "initializing")}
    listed_allocs = filter(_is_listed, restored.allocs)
    return [alloc for alloc in listed_allocs if alloc.ID not in running and alloc.NodeID in connected]


def _on_lost_nodes(now: Evidence, restored: Evidence) -> Iterator[Finding]:
    """Name the services that the restored state runs on nodes that are gone."""
    present = {node.ID for node in now.nodes.values() if node.Status != "down"}
    if not present:  # The servers are cut off, and the clients may still run everything.
        return
    lost = {node.ID for node in restored.nodes.values() if node.Status == "ready"} - present
    by_job = defaultdict(list)
    for alloc in restored.allocs:
        if alloc.is_live and alloc.NodeID in lost and _job(alloc).Type == "service":
            by_job[_job_of(alloc)].append(alloc)
    for job, allocs in by_job.items():
        nodes = _node_names(allocs, restored)
        message = f"{counted(len(allocs), 'allocation')} will not run, because the backup has them on {nodes}."
        advice = "These nodes are gone. Nomad notices that after about 5 minutes, and then replaces the allocations"
        yield CHECKS["preflight.allocs-ghost"].finding(_place(job), message, advice)


def _lost_disks(now: Evidence, restored: Evidence) -> Iterator[Finding]:
    holders = [alloc for alloc in _removed(now, restored) if _is_sticky(alloc) and not _has_passed_data(alloc, now)]
    for place, allocs in _by_group(holders).items():
        nodes = _node_names(allocs, now)
        message = f"The sticky data of {counted(len(allocs), 'allocation')} on {nodes} will be deleted."
        copies = " ".join(_how_to_copy(alloc, now, restored) for alloc in allocs)
        advice = f"{copies} {CHECKS[DATA_LOST].advice}"
        yield CHECKS[DATA_LOST].finding(place, message, advice)


def _has_passed_data(alloc: Alloc, now: Evidence) -> bool:
    """Whether Nomad has moved the data of an allocation into its successor."""
    successor = now.allocs_by_id.get(alloc.NextAllocation)
    if successor is None or successor.ClientStatus == "pending" or not _is_sticky(successor):
        return False
    return successor.NodeID == alloc.NodeID or _disk(successor).Migrate


def _how_to_copy(alloc: Alloc, now: Evidence, restored: Evidence) -> str:
    """Return the commands that save the data of an allocation, and that give it to the restored one."""
    saved = f'"${{SAVE_DIR:?}}"/{shlex.quote(alloc.ID)}'
    save = f"cp -a {node_path(alloc.ID, 'alloc/data')} {saved}"
    node = _node_name(alloc, now)
    heirs = [each for each in restored.allocs_of.get(_job_of(alloc), ()) if each.is_live and each.Name == alloc.Name]
    heirs = [each for each in heirs if _is_sticky(each) and not _still_runs(each, now)]
    if not heirs:
        return f"On {node}: `{save}`."
    heir = max(heirs, key=lambda each: each.NodeID == alloc.NodeID)
    target = node_path(heir.ID, "alloc/data")
    hand_over = f"mkdir -p {target} && cp -a {saved}/. {target}"
    if heir.NodeID == alloc.NodeID:
        return f"On {node}: `{save} && {hand_over}`."
    return f"On {node}: `{save}`. Take that copy to {_node_name(heir, restored)}, and there: `{hand_over}`."


def _still_runs(alloc: Alloc, now: Evidence) -> bool:
    current = now.allocs_by_id.get(alloc.ID)
    return current is not None and current.is_live


def _disks_at_risk(running: Sequence[Alloc], restored: Evidence) -> Iterator[Finding]:
    """Name the sticky groups of the backup. Only the nodes know whether their data has moved since."""
    source = '"${DATA_DIR:?}"/alloc/"${NEWER_ID:?}"/alloc/data'
    saved = '"${SAVE_DIR:?}"/"${NEWER_ID:?}"'
    for place, allocs in _by_group(filter(_is_sticky, running)).items():
        message = (
            "If it was released or rescheduled since the backup, its sticky data will be deleted. "
            f"In the backup, it runs on {_node_names(allocs, restored)}."
        )
        copies = []
        for alloc in allocs:
            target = node_path(alloc.ID, "alloc/data")
            command = f"cp -a {source} {saved} && mkdir -p {target} && cp -a {saved}/. {target}"
            copies.append(f"On {_node_name(alloc, restored)}: `{command}`.")
        advice = (
            "Look for a newer allocation of this group in DATA_DIR/alloc on the nodes. If there is one, stop its "
            f"writer, and copy its data before the restore. {' '.join(copies)}"
        )
        yield CHECKS[DATA_LOST].finding(place, message, advice, "warning")


def _agent_restarts(
    ghosts: Iterable[Alloc], restored: Evidence, deployments: Iterable[UnfinishedDeployment], *, condition: str
) -> Iterator[Finding]:
    """Name the jobs whose replacements wait until a client reports the end of a ghost."""
    deploying = {deployment.job for deployment in deployments}
    by_job = defaultdict(list)
    for ghost in ghosts:
        by_job[_job_of(ghost)].append(ghost)
    for job, allocs in sorted(by_job.items()):
        with_ports = [alloc for alloc in allocs if _group(alloc).static_ports]
        if with_ports:
            verb = "will"
            reason = "Nomad reserves its static port until then."
            if not any(_is_sticky(alloc) or _job(alloc).is_system for alloc in with_ports):
                reason += " It starts earlier only if another node has that port free."
        elif job in deploying or not all(alloc.is_live for alloc in allocs):
            verb = "may"
            reason = "Nomad replaces its allocations by itself, and a replacement on another node waits until then."
        else:
            continue
        nodes = _node_names(with_ports or allocs, restored)
        subject = f"{condition}it" if condition else "It"
        message = f"{subject} {verb} be down until you restart the Nomad agent of {nodes}. {reason}"
        yield CHECKS["preflight.needs-agent-restart"].finding(_place(job), message)
