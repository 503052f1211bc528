"""Builds the table of a plan, with a row for each affected job. What is destroyed comes first."""

from __future__ import annotations

import sys
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from string import ascii_lowercase
from typing import NamedTuple

from snapkit._internal.display.text import counted, key_text, listed
from snapkit._internal.remedies import remedy
from snapkit.restore.messages import STAYS_DOWN
from snapkit.restore.planning.job_effect_findings import DISCONNECTED
from snapkit.restore.planning.job_effect_types import (
    AgentRestart,
    Allocations,
    JobEffect,
    RelocationKind,
    RestartReason,
)
from snapkit.restore.planning.object_effects import VOLUME_MESSAGES

MAX_ROWS = 25  # Above this, jobs with the same consequences share a row on a screen.
MAX_NAMES = 3  # in a cell on a screen
_CSI_NOTE = f"An allocation that has ended can still claim the CSI volume. If the job stays down, see {STAYS_DOWN}"
_UNPLACED_NOTE = "In the restored state, the job should run, but has no allocation. Nomad may place one."
_MISSING_NODE_NOTE = (
    "The restored state has these allocations on nodes that are no longer connected. "
    "They are down until Nomad replaces them on other nodes."
)
_LATER_RESTART_NOTE = "If the agent on the job's node needs this restart, snapkit says so after the last step."
_RESTART_NOTE = "Nomad does not restart these tasks by itself."
_RESTARTED_UNASKED = "As you have asked, snapkit restarts them after the upload, or lists what they wait for."
_PORT_NOTE = "After the restore, the job's static port stays reserved until you restart the Nomad agent on its node."
_AGENT_NOTES: Mapping[RestartReason, str] = {
    "pinned-port": _PORT_NOTE,
    "static-port": f"{_PORT_NOTE} If the port is free on another node, the job can start there without a restart.",
    "predecessor": (
        "If Nomad moves the job to another node, the new allocation waits until you restart the Nomad agent on the "
        "node that the job has left."
    ),
}
_BATCH_NOTE = "A batch job may have finished its work. snapkit restarts it only if you name it."
#: For the jobs on nodes that are not connected, the worst first.
_WITHOUT_NODE: Mapping[RelocationKind, str] = {
    "no client": "DOWN unless its node returns",
    "not replaced": "DOWN unless its node returns",
    "runs again": "RUNS AGAIN unless its node returns",
}
_VOLUME_NOUNS = {"csi_volumes": "CSI volume", "host_volumes": "host volume"}


@dataclass(frozen=True, slots=True)
class JobTable:
    columns: Sequence[str]  # the first is that of the marks
    rows: Sequence[Sequence[str]]
    footnotes: Sequence[str]
    is_folded: bool

    @property
    def is_large(self) -> bool:
        return self.is_folded or len(self.rows) > MAX_ROWS


class _Phrase(NamedTuple):
    """A part of a cell."""

    text: str
    kind: str = ""  # the text for a shared row, if `text` has names or numbers
    footnote: str = ""

    def shared(self) -> _Phrase:
        return _Phrase(self.kind or self.text, footnote=self.footnote)


class _Footnotes:
    def __init__(self, *, restart_lost: bool, has_new_servers: bool, is_prompt: bool) -> None:
        self._is_prompt = is_prompt
        self._letters: dict[str, str] = {}
        # On new servers, nothing is offered, and the numbered steps say when the jobs start.
        unless_asked = "" if has_new_servers else remedy("restart_after_upload")
        self._how_to_restart = _RESTARTED_UNASKED if restart_lost else unless_asked

    def cell(self, phrases: Sequence[_Phrase]) -> str:
        texts = []
        for text, _, footnote in phrases:
            if footnote == _RESTART_NOTE:
                # After a prompt, the command restarts these jobs, asks about them, or lists the step.
                footnote = "" if self._is_prompt else f"{footnote} {self._how_to_restart}".strip()
            if footnote:
                letter = self._letters.setdefault(footnote, ascii_lowercase[len(self._letters)])
                text += f" ({letter})"
            texts.append(text)
        return "; ".join(texts) or "-"

    def lines(self) -> list[str]:
        return [f"({letter}) {footnote}" for footnote, letter in self._letters.items()]


def job_names(jobs: Sequence[JobEffect]) -> dict[tuple[str, str], str]:
    """Return the name to show for each job. It has no namespace if all jobs are in the default one."""
    if all(job.namespace == "default" for job in jobs):
        return {job.key: job.id for job in jobs}
    return {job.key: key_text(job.key) for job in jobs}


def job_table(
    jobs: Sequence[JobEffect],
    *,
    every_job: bool = False,
    whole: bool = False,
    restart_lost: bool = False,
    has_new_servers: bool = False,
    raise_index: bool = False,
    is_prompt: bool = False,
) -> JobTable:
    """Return the table.

    With `whole`, no jobs share a row, and a cell has all its names. `every_job` also adds the jobs that keep running.
    """
    whole = whole or every_job
    most = sys.maxsize if whole else MAX_NAMES
    names = job_names(jobs)
    shown = sorted((job for job in jobs if job.is_affected or (every_job and job.running)), key=_urgency_sort_key)
    footnotes = _Footnotes(restart_lost=restart_lost, has_new_servers=has_new_servers, is_prompt=is_prompt)
    if len(shown) > MAX_ROWS and not whole:
        rows = list(_shared_rows(shown, names, footnotes, raise_index))
        return JobTable(("", "Jobs", "After", "Effect", "Data at risk"), rows, footnotes.lines(), is_folded=True)
    rows = []
    for job in shown:
        effects = footnotes.cell(list(_effect_phrases(job, raise_index, most)))
        data = footnotes.cell([*_disk_phrases([job], most), *_other_data(job, most)])
        rows.append((_mark(job), names[job.key], _state_now_text(job), _state_after_text(job), effects, data))
    return JobTable(("", "Job", "Now", "After", "Effect", "Data at risk"), rows, footnotes.lines(), is_folded=False)


def _shared_rows(
    jobs: Sequence[JobEffect], names: Mapping[tuple[str, str], str], footnotes: _Footnotes, raise_index: bool
) -> Iterator[tuple[str, ...]]:
    groups = defaultdict(list)
    for job in jobs:
        effects = tuple(phrase.shared() for phrase in _effect_phrases(job, raise_index))
        data = tuple(dict.fromkeys(phrase.shared() for phrase in _other_data(job)))
        disks = bool(job.disks), bool(job.possible_disks)
        groups[_mark(job), _shared_after(job), effects, data, disks].append(job)
    for (mark, after, effects, data, _), group in groups.items():
        label = listed([names[job.key] for job in group], 1)
        yield mark, label, after, footnotes.cell(effects), footnotes.cell([*_disk_phrases(group), *data])


def _risks_data(job: JobEffect) -> bool:
    return any((job.disks, job.possible_disks, job.may_lack_disk, job.csi_claims, job.disconnected))


def is_purged(job: JobEffect) -> bool:
    return job.definition == "goes away"


def _loses_logs(job: JobEffect) -> bool:
    return any((job.stopping, job.disconnected, job.finished, job.dead, job.may_be_replaced))


def _without_node(job: JobEffect) -> str:
    kinds = {relocation.kind for relocation in job.relocations if not relocation.doubt}
    doubted = {relocation.kind for relocation in job.relocations if relocation.doubt}
    possibly = "MAY RUN AGAIN unless its node returns" if doubted & {"not replaced", "runs again"} else ""
    return next((text for kind, text in _WITHOUT_NODE.items() if kind in kinds), possibly)


def _mark(job: JobEffect) -> str:
    """Return `!` for a job that loses something, or needs the operator."""
    needs_operator = job.deployment or (job.agent_restart and not job.may_be_replaced)
    return "!" if _risks_data(job) or _is_purged_unfinished(job) or needs_operator or _without_node(job) else ""


def _is_purged_unfinished(job: JobEffect) -> bool:
    return is_purged(job) and job.now != "finished"


def _urgency_sort_key(job: JobEffect) -> tuple[object, ...]:
    reasons = (
        job.disks,
        _is_purged_unfinished(job),
        job.possible_disks,
        _risks_data(job),
        _mark(job) == "!",
        job.volumes,
        job.is_affected,
    )
    stops = job.ends or job.after == "absent"
    comes_back = job.starts_again or job.now == "absent"
    return [not reason for reason in reasons], stops, comes_back, job.key


def _state_now_text(job: JobEffect) -> str:
    if job.is_down:
        return "down"
    if job.now == "running":
        return _format_allocations(job.running, job)
    return {"unknown": "?", "absent": "purged"}.get(job.now, job.now)


def _state_after_text(job: JobEffect) -> str:
    if job.after == "running":
        return _format_allocations(job.restored, job)
    if is_purged(job):
        return "PURGED"
    return "purged" if job.after == "absent" else job.after


def _shared_after(job: JobEffect) -> str:
    if job.after != "running":
        return _state_after_text(job)
    return "reverted" if job.definition == "changes" else "restored"


def _format_allocations(allocations: Allocations, job: JobEffect) -> str:
    """Return `2 x v1`, or the node if only that changes."""
    has_moved = job.running.versions == job.restored.versions and job.running.nodes != job.restored.nodes
    if has_moved and not job.is_down and len(job.running.nodes) == len(job.restored.nodes) == 1:
        return f"{allocations.count:,} on {allocations.nodes[0]}"
    versions = "/".join(f"v{version}" for version in allocations.versions)
    return f"{allocations.count:,} x {versions}"


def _effect_phrases(job: JobEffect, raise_index: bool, most: int = MAX_NAMES) -> Iterator[_Phrase]:
    """Yield what happens to the tasks of a job. Each phrase can be read without the others."""
    if job.starts_again and job.after == "down":
        yield _Phrase("MAY START AGAIN", footnote=_UNPLACED_NOTE)
    elif job.starts_again and job.dead:
        yield _Phrase("STARTS AGAIN in a later step", footnote=_RESTART_NOTE)
    elif job.starts_again:
        yield _Phrase("STARTS AGAIN")
    elif job.after == "idle" and job.is_batch and job.now in ("stopped", "absent"):
        yield _Phrase("LAUNCHES AGAIN")
    if job.disconnected:
        text = "MAY KEEP RUNNING" if job.ends else "MAY RUN TWICE"
        yield _Phrase(f"{text} on {listed(job.disconnected.nodes, most)}", text, f"{DISCONNECTED}.")

    without_node = _without_node(job)
    if job.ends:
        yield _Phrase("stops for good")
    elif without_node:
        yield _Phrase(without_node)
    elif job.may_be_replaced:
        yield from _downtime_on_new_servers(job, raise_index)
    elif job.dead:
        yield from _downtime_in_place(job)
    elif not (job.on_lost_nodes or job.disconnected):
        yield from _downtime_without_restart(job)

    if job.now == job.after == "idle" and job.definition == "changes":
        yield _Phrase("definition is reverted")
    if job.on_lost_nodes and not without_node:
        yield _on_missing_nodes(job, most)
    if job.deployment:
        state = "unfinished" if job.deployment.status == "running" else job.deployment.status
        yield _Phrase(f"gets its {state} deployment back")


def _on_missing_nodes(job: JobEffect, most: int) -> _Phrase:
    lost = job.on_lost_nodes
    extent = "down" if lost.count >= job.restored.count else "partly down"
    nodes = "node" if len(lost.nodes) == 1 else "nodes"
    text = f"{extent} on missing {nodes} {listed(lost.nodes, most)}"
    return _Phrase(text, f"{extent} on missing nodes", _MISSING_NODE_NOTE)


def _downtime_in_place(job: JobEffect) -> Iterator[_Phrase]:
    extent = None
    if 0 < job.kept < job.restored.count:
        extent = _Phrase(f"{job.restored.count - job.kept:,} of {job.restored.count:,} down", "partly down")
    elif job.type == "system" and job.running and not job.kept:
        extent = _Phrase("down on ALL NODES")

    if end := _end_of_downtime(job):
        extent = extent or _Phrase("down")
        yield _Phrase(f"{extent.text} {end.text}", f"{extent.shared().text} {end.shared().text}", end.footnote)
    elif extent:
        yield extent
    if job.is_batch:
        yield _Phrase("not restarted", footnote=_BATCH_NOTE)
    if job.csi_claims:
        yield _Phrase("may stay down", footnote=_CSI_NOTE)


def _end_of_downtime(job: JobEffect) -> _Phrase | None:
    """Return what a job with dead allocations waits for. None if another phrase of its row says that."""
    if job.is_batch:
        return None
    if job.agent_restart and job.agent_restart.reason != "csi-claim":
        return _until_agents_restart(job.agent_restart, job.gets_saved_data)
    if job.gets_saved_data:
        return _Phrase("until its data is back")
    if job.starts_again or job.disconnected:
        return None
    return _Phrase("until restarted", footnote=_RESTART_NOTE)


def _until_agents_restart(restart: AgentRestart, waits_for_data: bool) -> _Phrase:
    note = _AGENT_NOTES[restart.reason]
    if restart.reason != "pinned-port":
        until = "until its data is back" if waits_for_data else "until restarted"
        return _Phrase(f"{until}; may need an agent restart", footnote=note)
    if waits_for_data:
        return _Phrase("until its data is back and you restart agents", footnote=note)
    shared = "until you restart agents"
    if len(restart.nodes) == 1:
        return _Phrase(f"until you restart the agent on {restart.nodes[0]}", shared, note)
    return _Phrase(shared, footnote=note)


def _downtime_without_restart(job: JobEffect) -> Iterator[_Phrase]:
    if job.kept and job.stopping:
        yield _Phrase(f"{job.stopping.count:,} of {job.running.count:,} allocations will stop", "some allocations stop")
    elif job.kept:
        yield _Phrase("no task stops")
    elif job.stopping:
        yield _Phrase("down for an unknown time")


def _downtime_on_new_servers(job: JobEffect, raise_index: bool) -> Iterator[_Phrase]:
    if job.is_batch:
        yield _Phrase("not restarted", footnote=_BATCH_NOTE)
    elif job.type == "system" and raise_index:
        until = _Phrase("its data is back") if job.possible_disks else _Phrase("restarted", footnote=_RESTART_NOTE)
        yield _Phrase(f"down on ALL NODES until {until.text}", footnote=until.footnote)
    elif job.type == "system" and not (job.possible_disks or job.csi_claims):
        yield _Phrase("down on each node while its agent restarts")  # which also frees its static ports
        return
    elif job.possible_disks:
        yield _Phrase("down until its data is back")
    elif job.relocations:
        yield _Phrase("down until Nomad moves it or you restart it")
    else:
        yield _Phrase("down until restarted", footnote=_RESTART_NOTE)
    if job.agent_restart and job.agent_restart.reason != "csi-claim":
        needs = "needs" if job.agent_restart.reason == "pinned-port" else "may need"
        restart = "an agent restart" if raise_index else "a second agent restart"
        yield _Phrase(f"{needs} {restart}", footnote=_LATER_RESTART_NOTE)
    if job.csi_claims:
        yield _Phrase("may stay down", footnote=_CSI_NOTE)


def _disk_phrases(jobs: Sequence[JobEffect], most: int = MAX_NAMES) -> Iterator[_Phrase]:
    if deleted := sum(len(job.unsaved_disks) for job in jobs):
        text = f"DELETED: {_sticky_disks(deleted)}"
        if len(jobs) == 1:
            nodes = sorted({disk.node for disk in jobs[0].unsaved_disks})
            text += f" on {listed(nodes, most)}"
        yield _Phrase(text)
    states = Counter(disk.save for job in jobs for disk in job.disks)
    if states["saved"]:
        yield _Phrase(f"saved: {_sticky_disks(states['saved'])}")
    if states["gone"]:
        yield _Phrase(f"gone already: {_sticky_disks(states['gone'])}")
    if possible := sum(len(job.possible_disks) for job in jobs):
        yield _Phrase(_sticky_disks(possible))


def _sticky_disks(count: int) -> str:
    return "sticky disk" if count == 1 else counted(count, "sticky disk")


def _other_data(job: JobEffect, most: int = MAX_NAMES) -> list[_Phrase]:
    phrases = []
    if job.may_lack_disk:
        phrases.append(_Phrase("sticky disk may be gone already"))
    for volume in job.volumes:
        noun = _VOLUME_NOUNS[volume.table]
        phrases.append(_Phrase(f"{noun} {volume.name}", noun, VOLUME_MESSAGES[volume.happens]))
    if job.csi_claims:
        named = {volume.name for volume in job.volumes}
        if claimed := [name for name in job.csi_claims.volumes if name not in named]:
            phrases.append(_Phrase(f"CSI volume {listed(claimed, most)}: stale claim", "stale CSI claim"))
    if _loses_logs(job) and not (phrases or job.disks or job.possible_disks):
        phrases.append(_Phrase("logs"))
    if is_purged(job):
        phrases.append(_Phrase("job definition"))
    return list(dict.fromkeys(phrases))
