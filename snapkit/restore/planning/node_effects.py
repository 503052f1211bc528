"""Predicts what a restore does on the nodes: which tasks stop, which data is deleted, and which jobs stay down.

A client stops each allocation that the servers do not list, and deletes its directory. It never starts one again that
it has finished. The live state shows both kinds. New servers know nothing of the clients, so their plan names all jobs
that may be affected.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

import msgspec

from snapkit.analysis.health.evidence import Evidence
from snapkit.analysis.health.records import Alloc, Job, JobGroup, decoded
from snapkit.remedies import remedy
from snapkit.report.findings import Finding
from snapkit.report.text import counted, key_text, listed
from snapkit.restore.planning.deployments import UnfinishedDeployment, unfinished_deployments
from snapkit.restore.wording import (
    CHECKS,
    FREE_CSI_VOLUME,
    SAVE_THE_DATA,
    SET_DIRECTORIES,
    put_disk_command,
    save_disk_command,
)
from snapkit.snapshot import Snapshot

DATA_LOST = "preflight.data-lost"
#: The checks that predict what happens on the nodes. Nothing else names these jobs, so a plan lists all of them.
NODE_CHECKS = (
    *(DATA_LOST, "preflight.new-servers", "preflight.allocs-stop", "preflight.allocs-ghost"),
    *("preflight.needs-agent-restart", "preflight.csi-claim", "preflight.deployment"),
)
MAX_LISTED = 20  # names in one sentence
WHAT_STOPS = "Tasks that were started since the backup will stop, and their directories will be deleted."
HOW_TO_SAVE = f"To keep the data, stop its writer. {SET_DIRECTORIES}"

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
        yield from _in_place(now, restored, deployments)
    elif any(node.Status == "ready" for node in restored.nodes.values()):
        yield from _on_new_servers(restored, deployments)
    for deployment in deployments:
        text, command = deployment.way_out
        advice = f"If the job is down after the restore: {text} `{command}`"
        yield CHECKS["preflight.deployment"].finding(_place(deployment.job), deployment.prediction, advice)


def _in_place(now: Evidence, restored: Evidence, deployments: Sequence[UnfinishedDeployment]) -> Iterator[Finding]:
    ghosts = _ghosts(now, restored)
    for job, allocs in _by_job(ghosts).items():
        message = f"Nomad will list {counted(len(allocs), 'allocation')} as running, without a process."
        yield CHECKS["preflight.allocs-ghost"].finding(_place(job), message)
    yield from _on_lost_nodes(now, restored)
    # A client forgets what the servers have collected, and then reports a stop as usual.
    remembered = [ghost for ghost in ghosts if ghost.ID in now.allocs_by_id]
    yield from _agent_restarts(remembered, restored, deployments, is_certain=True)
    yield from _csi_claims(ghosts, restored, is_certain=True)


def _on_new_servers(restored: Evidence, deployments: Sequence[UnfinishedDeployment]) -> Iterator[Finding]:
    """Name all that may be affected. Only the nodes know which allocations have been replaced since the backup."""
    running = [alloc for alloc in restored.allocs if alloc.is_live]
    yield CHECKS["preflight.new-servers"].finding("the clients", WHAT_STOPS)
    advice = f"Save this data before the restore: {SAVE_THE_DATA}"
    for place, allocs in _by_group(filter(_is_sticky, running)).items():
        nodes = _node_names(allocs, restored)
        message = f"Its data is deleted if it was replaced since the backup, which has it on {nodes}."
        yield CHECKS[DATA_LOST].finding(place, message, advice, "warning")
    yield from _agent_restarts(running, restored, deployments, is_certain=False)
    yield from _csi_claims(running, restored, is_certain=False)


def data_at_risk(live: Snapshot, restored: Snapshot) -> Iterator[Finding]:
    """Yield an error for each task group with a sticky disk that the clients will delete in a rollback."""
    return _lost_disks(Evidence(live), Evidence(restored), can_be_accepted=False)


def deleted_data(replaced: Snapshot, restored: Snapshot) -> Iterator[Finding]:
    """Yield a warning for each task group with a sticky disk that an upload has removed."""
    before = Evidence(replaced)
    for place, allocs in _by_group(_disk_holders(before, Evidence(restored))).items():
        removed = f"{counted(len(allocs), 'allocation')} with sticky data on {_node_names(allocs, before)}"
        message = f"The upload has removed {removed}. A client deletes that data as soon as it notices."
        yield CHECKS["check.data-lost"].finding(place, message)


def groups_at_risk(findings: Iterable[Finding], severity: str) -> list[str]:
    """Return the groups whose sticky data will be deleted (`error`), or may be (`warning`)."""
    return [finding.place for finding in findings if (finding.check, finding.severity) == (DATA_LOST, severity)]


def about_data_loss(findings: Iterable[Finding]) -> str:
    """Return a sentence for a prompt that names the groups of these errors, or "" if there are none."""
    groups = groups_at_risk(findings, "error")
    if not groups:
        return ""
    return f"It deletes the data on the sticky disks of {'; '.join(groups)}, unless you have copied it."


def about_possible_loss(findings: Iterable[Finding]) -> str:
    """Return sentences for a prompt that name the sticky groups that new servers can't judge, or ""."""
    groups = groups_at_risk(findings, "warning")
    if not groups:
        return ""
    return (
        "It deletes the sticky data of these groups if they were released or rescheduled since the backup: "
        f"{'; '.join(groups)}. Save it before the restore: {SAVE_THE_DATA}."
    )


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


def _by_job(allocs: Iterable[Alloc]) -> Mapping[JobKey, list[Alloc]]:
    jobs = defaultdict(list)
    for alloc in allocs:
        jobs[_job_of(alloc)].append(alloc)
    return dict(sorted(jobs.items()))


def _removed(now: Evidence, restored: Evidence) -> list[Alloc]:
    """Return the allocations that the restored state lacks, unless their nodes are gone."""
    present = {node.ID for node in now.nodes.values() if node.Status != "down"}
    removed = []
    for alloc in now.allocs:
        if alloc.ID not in restored.allocs_by_id and (alloc.NodeID in present or _is_cut_off(alloc, now)):
            removed.append(alloc)
    return removed


def _is_cut_off(alloc: Alloc, now: Evidence) -> bool:
    """Whether it may be running on a client that has lost its connection, so that nothing can stop it."""
    node = now.nodes.get(alloc.NodeID)
    is_disconnected = node is not None and node.Status == "disconnected"
    return alloc.is_live and (is_disconnected or alloc.ClientStatus == "unknown")


def _removed_allocations(now: Evidence, restored: Evidence) -> Iterator[Finding]:
    stopped = []
    cut_off = []
    ended = []
    for alloc in _removed(now, restored):
        if _is_cut_off(alloc, now):
            cut_off.append(alloc)
        elif alloc.is_live:
            stopped.append(alloc)
        else:
            ended.append(alloc)
    for job, allocs in _by_job(stopped).items():
        message = f"{counted(len(allocs), 'allocation')} will be stopped and deleted."
        yield CHECKS["preflight.allocs-stop"].finding(_place(job), message)
    advice = (
        "These clients are disconnected, and Nomad will no longer list these allocations. So that none runs twice, "
        "snapkit restarts such a service or batch job only when its client is back, or if you name the job"
    )
    for job, allocs in _by_job(cut_off).items():
        message = f"{counted(len(allocs), 'allocation')} may keep running on {_node_names(allocs, now)}."
        yield CHECKS["preflight.allocs-stop"].finding(_place(job), message, advice)
    if ended:
        jobs = [key_text(job) for job in _by_job(ended)]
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


def _disk_holders(now: Evidence, restored: Evidence) -> list[Alloc]:
    """Return the removed allocations whose directories have sticky data."""
    return [alloc for alloc in _removed(now, restored) if _is_sticky(alloc) and not _has_passed_data(alloc, now)]


def _lost_disks(now: Evidence, restored: Evidence, *, can_be_accepted: bool = True) -> Iterator[Finding]:
    holders = _disk_holders(now, restored)
    heirs = _heirs(holders, now, restored)
    for place, allocs in _by_group(holders).items():
        nodes = _node_names(allocs, now)
        message = f"The sticky data of {counted(len(allocs), 'allocation')} on {nodes} will be deleted."
        sentences = [HOW_TO_SAVE]
        sentences += [_how_to_copy(alloc, heirs.get(alloc.ID), now, restored) for alloc in allocs]
        if any(_may_rebuild_directory(heirs[alloc.ID], now) for alloc in allocs if alloc.ID in heirs):
            sentences.append(remedy("restart_after_unpacking"))
        if can_be_accepted:
            sentences.append(f"Then {remedy('accept_data_loss')}.")
        yield CHECKS[DATA_LOST].finding(place, message, " ".join(sentences))


def disk_lines(findings: Iterable[Finding]) -> list[str]:
    """Return errors about sticky disks for a terminal: each command on its own line, and what they share only once."""
    closings = (f"Then {remedy('accept_data_loss')}.", remedy("restart_after_unpacking"))  # the last one first
    lines = [HOW_TO_SAVE]
    shared = set()
    for finding in findings:
        advice = finding.advice.removeprefix(HOW_TO_SAVE).strip()
        for closing in closings:
            if advice.endswith(closing):
                shared.add(closing)
                advice = advice.removesuffix(closing).strip()
        lines.append(f"  {finding.located}")
        lines += [f"    {part}" for part in re.split(r"(?<=`\.) |(?<=\.) (?=On \S+: `)", advice)]
    return lines + [f"  {closing}" for closing in reversed(closings) if closing in shared]


class LateDisk(NamedTuple):
    """A saved disk that can be unpacked only after the upload."""

    job: JobKey
    saved_from: str  # the ID of the removed allocation
    heir: str  # the ID of the restored one
    node_name: str  # of the heir


def late_disks(replaced: Snapshot, restored: Snapshot) -> list[LateDisk]:
    before = Evidence(replaced)
    after = Evidence(restored)
    disks = []
    for holder, heir in _heirs(_disk_holders(before, after), before, after).items():
        if _may_rebuild_directory(heir, before):
            disks.append(LateDisk(_job_of(heir), holder, heir.ID, _node_name(heir, after)))
    return sorted(disks)


def _may_rebuild_directory(heir: Alloc, now: Evidence) -> bool:
    """Whether its client may empty its directory when it receives the allocation again.

    A client that has forgotten an allocation repeats its migration, and starts afresh when that fails. It may also have
    forgotten one that the servers still list. Source: client/allocrunner/migrate_hook.go in Nomad.
    """
    has_migrated = _disk(heir).Migrate and bool(heir.PreviousAllocation)
    return has_migrated or heir.ID not in now.allocs_by_id


def _heirs(holders: Iterable[Alloc], now: Evidence, restored: Evidence) -> dict[str, Alloc]:
    """Return the restored allocation that should get the data of a holder, by its ID. Each gets only the newest."""
    heirs: dict[str, Alloc] = {}
    taken = set()
    for holder in sorted(holders, key=lambda alloc: (alloc.is_live, alloc.CreateIndex), reverse=True):
        for candidate in restored.allocs_of.get(_job_of(holder), ()):
            is_same_replica = candidate.is_live and candidate.Name == holder.Name
            if _job(holder).is_system:  # It has the same name on each node.
                is_same_replica = is_same_replica and candidate.NodeID == holder.NodeID
            is_free = candidate.ID not in taken and not _still_runs(candidate, now)
            if is_same_replica and is_free and _is_sticky(candidate):
                heirs[holder.ID] = candidate
                taken.add(candidate.ID)
                break
    return heirs


def _has_passed_data(alloc: Alloc, now: Evidence) -> bool:
    """Whether Nomad has moved the data of an allocation into its successor."""
    successor = now.allocs_by_id.get(alloc.NextAllocation)
    if successor is None or successor.ClientStatus == "pending" or not _is_sticky(successor):
        return False
    return successor.NodeID == alloc.NodeID or _disk(successor).Migrate


def _how_to_copy(alloc: Alloc, heir: Alloc | None, now: Evidence, restored: Evidence) -> str:
    """Return the commands that save the data of an allocation, and that give it to its heir if that is safe now."""
    save = save_disk_command(alloc.ID)
    node = _node_name(alloc, now)
    if heir is None:
        return f"On {node}: `{save}`."
    target = _node_name(heir, restored)
    transfer = "" if heir.NodeID == alloc.NodeID else f" Copy that file into SAVE_DIR of {target}."
    if _may_rebuild_directory(heir, now):
        return f"On {node}: `{save}`.{transfer}"
    hand_over = put_disk_command(alloc.ID, heir.ID)
    if not transfer:
        return f"On {node}: `{save} && {hand_over}`."
    return f"On {node}: `{save}`.{transfer} On {target}: `{hand_over}`."


def _still_runs(alloc: Alloc, now: Evidence) -> bool:
    current = now.allocs_by_id.get(alloc.ID)
    return current is not None and current.is_live


def _csi_volumes(alloc: Alloc) -> list[str]:
    return [volume.Source for volume in _group(alloc).volumes if volume.Type == "csi"]


def _csi_claims(ghosts: Iterable[Alloc], restored: Evidence, *, is_certain: bool) -> Iterator[Finding]:
    """Name the jobs whose ghosts claim CSI volumes. Nomad frees a claim only when the client reports the end."""
    claiming = [ghost for ghost in ghosts if _csi_volumes(ghost)]
    advice = f"If such a job stays down, {FREE_CSI_VOLUME}"
    subject = "Its" if is_certain else "If it was replaced since the backup, its"
    for job, allocs in _by_job(claiming).items():
        volumes: set[str] = set()
        for alloc in allocs:
            volumes.update(_csi_volumes(alloc))
        names = listed(sorted(volumes), MAX_LISTED)
        message = f"{subject} dead allocation on {_node_names(allocs, restored)} will claim the CSI volume {names}."
        yield CHECKS["preflight.csi-claim"].finding(_place(job), message, advice)


def _agent_restarts(
    ghosts: Iterable[Alloc], restored: Evidence, deployments: Iterable[UnfinishedDeployment], *, is_certain: bool
) -> Iterator[Finding]:
    """Name the jobs whose replacements wait until a client reports the end of a ghost."""
    deploying = {deployment.job for deployment in deployments}
    for job, allocs in _by_job(ghosts).items():
        with_ports = [alloc for alloc in allocs if _group(alloc).static_ports]
        if with_ports:
            is_pinned = any(_is_sticky(alloc) or _job(alloc).is_system for alloc in with_ports)
            verb = "will"
            reason = "static port" if is_pinned else "static port, unless another node has it free"
        elif any(map(_csi_volumes, allocs)):
            verb = "may"
            reason = "claim on a CSI volume"
        elif job in deploying or not all(alloc.is_live for alloc in allocs):
            verb = "may"
            reason = "a replacement on another node waits for it"
        else:
            continue
        nodes = _node_names(with_ports or allocs, restored)
        message = f"It {verb} be down until you restart the Nomad agent of {nodes} ({reason})."
        if not is_certain:  # New servers need one restart of all agents anyway.
            message = f"If it was replaced since the backup, it may need a second restart of {nodes} ({reason})."
        yield CHECKS["preflight.needs-agent-restart"].finding(_place(job), message)
