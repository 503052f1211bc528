"""Builds the table of a plan, with a row for each affected job. What is destroyed comes first."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from string import ascii_lowercase
from typing import NamedTuple

from snapkit._internal.display.text import counted, key_text, listed
from snapkit.restore.messages import STAYS_DOWN
from snapkit.restore.planning.impact import VOLUME_MESSAGES
from snapkit.restore.planning.job_effect import AgentRestart, Allocations, JobEffect, RelocationKind
from snapkit.restore.planning.node_findings import DISCONNECTED

MAX_ROWS = 25  # Above this, jobs with the same consequences share a row.
MAX_NAMES = 3  # in a cell
MARKS = "!~+-"  # loses something or needs the operator, changes, comes back, stops
_CSI_NOTE = f"If it stays down, see {STAYS_DOWN}"
_BATCH_NOTE = "A batch job may have finished its work. snapkit restarts it only if you name it."
#: For the jobs on clients that are not connected, the worst first.
_WITHOUT_CLIENT: Mapping[RelocationKind, str] = {
    "no client": "DOWN without its client",
    "not replaced": "DOWN without its client",
    "runs again": "RUNS AGAIN without its client",
}
_VOLUME_NOUNS = {"csi_volumes": "CSI volume", "host_volumes": "host volume"}


@dataclass(frozen=True, slots=True)
class JobTable:
    columns: Sequence[str]  # the first is that of the marks
    rows: Sequence[Sequence[str]]
    footnotes: Sequence[str]
    is_folded: bool


class _Phrase(NamedTuple):
    """A part of a cell."""

    text: str
    kind: str = ""  # the text for a shared row, if `text` has names or numbers
    footnote: str = ""

    def shared(self) -> _Phrase:
        return _Phrase(self.kind or self.text, footnote=self.footnote)


class _Footnotes:
    def __init__(self) -> None:
        self._letters: dict[str, str] = {}

    def cell(self, phrases: Sequence[_Phrase]) -> str:
        texts = []
        for text, _, footnote in phrases:
            if footnote:
                letter = self._letters.setdefault(footnote, ascii_lowercase[len(self._letters)])
                text += f" ({letter})"
            texts.append(text)
        return ", ".join(texts) or "-"

    def lines(self) -> list[str]:
        return [f"({letter}) {footnote}" for footnote, letter in self._letters.items()]


def job_names(jobs: Sequence[JobEffect]) -> dict[tuple[str, str], str]:
    """Return the name to show for each job. It has no namespace if all jobs are in the default one."""
    if all(job.namespace == "default" for job in jobs):
        return {job.key: job.id for job in jobs}
    return {job.key: key_text(job.key) for job in jobs}


def job_table(jobs: Sequence[JobEffect], *, every_job: bool = False) -> JobTable:
    """Return the table. With `every_job`, no jobs share a row, and those that keep running have one too."""
    names = job_names(jobs)
    shown = sorted((job for job in jobs if job.is_affected or (every_job and job.running)), key=_urgency)
    footnotes = _Footnotes()
    if len(shown) > MAX_ROWS and not every_job:
        rows = list(_shared_rows(shown, names, footnotes))
        return JobTable(("", "Jobs", "After", "Downtime", "Data at risk"), rows, footnotes.lines(), is_folded=True)
    rows = []
    for job in shown:
        downtime = footnotes.cell(list(_downtime(job)))
        data = footnotes.cell([*_disks([job]), *_other_data(job)])
        rows.append((_mark(job), names[job.key], _now(job), _after(job), downtime, data))
    return JobTable(("", "Job", "Now", "After", "Downtime", "Data at risk"), rows, footnotes.lines(), is_folded=False)


def _shared_rows(
    jobs: Sequence[JobEffect], names: Mapping[tuple[str, str], str], footnotes: _Footnotes
) -> Iterator[tuple[str, ...]]:
    groups = defaultdict(list)
    for job in jobs:
        downtime = tuple(phrase.shared() for phrase in _downtime(job))
        data = tuple(dict.fromkeys(phrase.shared() for phrase in _other_data(job)))
        disks = bool(job.disks), bool(job.possible_disks)
        groups[_mark(job), _shared_after(job), downtime, data, disks].append(job)
    for (mark, after, downtime, data, _), group in groups.items():
        label = listed([names[job.key] for job in group], 1)
        yield mark, label, after, footnotes.cell(downtime), footnotes.cell([*_disks(group), *data])


def _risks_data(job: JobEffect) -> bool:
    return any((job.disks, job.possible_disks, job.may_lack_disk, job.csi_claims, job.disconnected))


def _is_deleted(job: JobEffect) -> bool:
    return job.definition == "goes away"


def _without_client(job: JobEffect) -> str:
    kinds = {relocation.kind for relocation in job.relocations if not relocation.doubt}
    doubted = {relocation.kind for relocation in job.relocations if relocation.doubt}
    possibly = "MAY RUN AGAIN without its client" if doubted & {"not replaced", "runs again"} else ""
    return next((text for kind, text in _WITHOUT_CLIENT.items() if kind in kinds), possibly)


def _mark(job: JobEffect) -> str:
    needs_operator = job.deployment or (job.agent_restart and not job.may_be_replaced)
    if _risks_data(job) or _is_deleted(job) or needs_operator or _without_client(job):
        return "!"
    if job.ends or job.after == "absent":
        return "-"
    if job.starts_again or job.now == "absent":
        return "+"
    return "~" if job.is_affected else ""


def _urgency(job: JobEffect) -> tuple[object, ...]:
    reasons = (
        job.disks,
        _is_deleted(job),
        job.possible_disks,
        _risks_data(job),
        _mark(job) == "!",
        job.volumes,
        job.is_affected,
    )
    return [not reason for reason in reasons], MARKS.find(_mark(job)), job.key


def _now(job: JobEffect) -> str:
    if job.now == "running":
        return _allocations(job.running, job)
    return {"unknown": "?", "absent": "deleted"}.get(job.now, job.now)


def _after(job: JobEffect) -> str:
    if job.after == "running":
        return _allocations(job.restored, job)
    if _is_deleted(job):
        return "DELETED"
    return "deleted" if job.after == "absent" else job.after


def _shared_after(job: JobEffect) -> str:
    if job.after != "running":
        return _after(job)
    return "reverted" if job.definition == "changes" else "restored"


def _allocations(allocations: Allocations, job: JobEffect) -> str:
    """Return `2 x v1`, or the node if only that changes."""
    has_moved = job.running.versions == job.restored.versions and job.running.nodes != job.restored.nodes
    if has_moved and len(job.running.nodes) == len(job.restored.nodes) == 1:
        return f"{allocations.count:,} on {allocations.nodes[0]}"
    versions = "/".join(f"v{version}" for version in allocations.versions)
    return f"{allocations.count:,} x {versions}"


def _downtime(job: JobEffect) -> Iterator[_Phrase]:
    if job.starts_again:
        yield _Phrase("STARTS AGAIN")
    elif job.after == "idle" and job.is_batch and job.now in ("stopped", "absent"):
        yield _Phrase("LAUNCHES AGAIN")
    if job.disconnected:
        text = "MAY KEEP RUNNING" if job.ends else "MAY RUN TWICE"
        yield _Phrase(f"{text} on {listed(job.disconnected.nodes, MAX_NAMES)}", text, f"{DISCONNECTED}.")

    without_client = _without_client(job)
    if job.ends:
        yield _Phrase("for good")
    elif without_client:
        yield _Phrase(without_client)
    elif job.may_be_replaced:
        yield from _downtime_on_new_servers(job)
    elif job.dead:
        yield from _downtime_in_place(job)
    elif not (job.on_lost_nodes or job.disconnected):
        yield from _downtime_without_restart(job)

    if (lost := job.on_lost_nodes) and not without_client:
        yield _Phrase(f"until moved off {listed(lost.nodes, MAX_NAMES)}", "until moved")
    if job.deployment:
        yield _Phrase(f"{job.deployment.status} deployment")


def _downtime_in_place(job: JobEffect) -> Iterator[_Phrase]:
    restart = job.agent_restart
    if 0 < job.kept < job.restored.count:
        yield _Phrase(f"{job.restored.count - job.kept:,} of {job.restored.count:,}", "partly")
    elif job.type == "system" and job.running and not job.kept:
        yield _Phrase("ALL NODES")

    if job.is_batch:
        yield _Phrase("not restarted", footnote=_BATCH_NOTE)
    elif restart and restart.reason != "csi-claim":
        yield _until_agents_restart(restart, job.gets_saved_data)
    elif job.gets_saved_data:
        yield _Phrase("until data is back")
    elif not (job.csi_claims or job.starts_again or job.disconnected):
        yield _Phrase("until restarted")
    if job.csi_claims:
        yield _Phrase("maybe" if job.starts_again else "maybe until you act", footnote=_CSI_NOTE)


def _until_agents_restart(restart: AgentRestart, waits_for_data: bool) -> _Phrase:
    until = "until" if restart.reason == "pinned-port" else "maybe until"
    if waits_for_data:
        return _Phrase("until data is back, agents restart")
    kind = f"{until} agents restart"
    return _Phrase(f"{until} agent {restart.nodes[0]} restarts" if len(restart.nodes) == 1 else kind, kind)


def _downtime_without_restart(job: JobEffect) -> Iterator[_Phrase]:
    if job.kept and job.stopping:
        yield _Phrase(f"loses {job.stopping.count:,} of {job.running.count:,}", "some allocations stop")
    elif job.kept:
        yield _Phrase("none")
    elif job.stopping:
        yield _Phrase("unknown")


def _downtime_on_new_servers(job: JobEffect) -> Iterator[_Phrase]:
    if job.is_batch:
        yield _Phrase("not restarted", footnote=_BATCH_NOTE)
    elif job.type == "system" and not (job.possible_disks or job.csi_claims):
        yield _Phrase("each node, at its restart")  # which also frees its static ports
        return
    elif job.possible_disks:
        yield _Phrase("until data is back")
    else:
        yield _Phrase("until moved or restarted" if job.relocations else "until restarted")
    if job.agent_restart and job.agent_restart.reason != "csi-claim":
        note = "Its node's agent needs a second restart, listed last."
        yield _Phrase("second restart" if job.agent_restart.reason == "pinned-port" else "maybe longer", footnote=note)
    if job.csi_claims:
        yield _Phrase("maybe longer", footnote=_CSI_NOTE)


def _disks(jobs: Sequence[JobEffect]) -> Iterator[_Phrase]:
    if deleted := sum(len(job.unsaved_disks) for job in jobs):
        text = f"DELETED: {_sticky_disks(deleted)}"
        if len(jobs) == 1:
            nodes = sorted({disk.node for disk in jobs[0].unsaved_disks})
            text += f" on {listed(nodes, MAX_NAMES)}"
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


def _other_data(job: JobEffect) -> list[_Phrase]:
    phrases = []
    if job.may_lack_disk:
        phrases.append(_Phrase("sticky disk may be gone already"))
    for volume in job.volumes:
        noun = _VOLUME_NOUNS[volume.table]
        phrases.append(_Phrase(f"{noun} {volume.name}", noun, VOLUME_MESSAGES[volume.happens]))
    if job.csi_claims:
        named = {volume.name for volume in job.volumes}
        if claimed := [name for name in job.csi_claims.volumes if name not in named]:
            phrases.append(_Phrase(f"CSI volume {listed(claimed, MAX_NAMES)}: stale claim", "stale CSI claim"))
    loses_logs = any((job.stopping, job.disconnected, job.finished, job.dead, job.may_be_replaced))
    if loses_logs and not (phrases or job.disks or job.possible_disks):
        phrases.append(_Phrase("logs"))
    if _is_deleted(job):
        phrases.append(_Phrase("definition"))
    return list(dict.fromkeys(phrases))
