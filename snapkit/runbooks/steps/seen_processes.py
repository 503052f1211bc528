"""The rule of `restore/outcome/seen_processes.py` for the runbooks without a journal. They use their timeline."""

from __future__ import annotations

import uuid
from collections.abc import Callable, Sequence

from snapkit._internal.display.text import key_text, listed
from snapkit._internal.hash_chain import whoami
from snapkit._internal.remedies import remedy
from snapkit.restore.clients.job_watch_result import Allocation, Workloads
from snapkit.restore.outcome.seen_processes import ACCEPTED_TOO_EARLY
from snapkit.runbooks.engine.timeline import SEEN, WRITTEN, Entry
from snapkit.runbooks.runbook import Runbook

MAX_LISTED = 10  # allocations in a sentence


def seen_allocations(run: Runbook) -> set[str]:
    """Return the IDs of the allocations whose processes the operator has seen since the last write."""
    return {allocation for entry in _since_last_write(run) for allocation in entry.seen}


def record_seen(run: Runbook, read: Callable[[], Workloads], *, was_repaired: bool = False) -> None:
    """Record that the operator has seen the processes of the unknown allocations that an earlier check has listed.

    If the cluster was recovered without this work directory, its first check has no such list. It then takes those on
    the clients that respond. `was_repaired`: whether this run has had the operator repair a server.
    """
    asked = {allocation for entry in _since_last_write(run) for allocation in entry.to_look_for}
    history = [entry for entry in run._timeline.entries() if entry.status == WRITTEN or entry.step == run._step]
    is_first = len(history) <= 1 and not was_repaired  # That entry is the start of this attempt.
    known = seen_allocations(run)
    unknown = [each for each in read().unknown if each.id not in known]
    if new := [each for each in unknown if each.id in asked or (is_first and each.sign != "silent")]:
        text = f"{whoami()} has seen the processes of {', '.join(_places(new))}."
        ids = tuple(each.id for each in new)
        run._timeline.add(Entry(uuid.uuid4().hex, run._clock(), run._name, run._step, SEEN, text, seen=ids))


def ask_to_look(run: Runbook, unknown: Sequence[Allocation], *, has_seen: bool) -> str:
    """Record a list of unknown allocations, and return the task. `has_seen`: whether `accept` has the check."""
    places = _places(unknown)
    text = f"It is unknown whether these run: {', '.join(places)}."
    ids = tuple(each.id for each in unknown)
    run._timeline.add(Entry(text, run._clock(), run._name, run._step, SEEN, text, to_look_for=ids))
    rest = " The timeline lists them all." if len(places) > MAX_LISTED else ""
    too_early = f" {ACCEPTED_TOO_EARLY}" if has_seen else ""
    task = f"Look for the processes of {listed(places, MAX_LISTED)}.{rest}{too_early}"
    return f"{task} If they all run, {remedy('accept_unknown_jobs')}."


def _since_last_write(run: Runbook) -> list[Entry]:
    entries = run._timeline.entries()
    last_write = max((position for position, entry in enumerate(entries) if entry.status == WRITTEN), default=0)
    return entries[last_write:]


def _places(allocations: Sequence[Allocation]) -> list[str]:
    return sorted(f"{key_text(each.job)} ({each.id[:8]} on {each.node_name})" for each in allocations)
