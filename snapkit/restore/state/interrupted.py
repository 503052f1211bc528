"""Finds the journal of a restore that was interrupted, for an operator who runs the same command again."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from typing import NamedTuple

from snapkit.client.client import Client
from snapkit.errors import SnapshotError
from snapkit.restore.journal import CHANGED_NOTHING, State, newest_restore, read, state_of
from snapkit.restore.planning.plan import Plan
from snapkit.restore.planning.preflight_inputs import live_server_ids

_UNFINISHED = ("uploading", "uploaded", "rolling back")


class EarlierRestore(NamedTuple):
    """A restore that may have replaced the state of its cluster."""

    journal: Path
    plan: Plan
    state: State
    uploaded: datetime  # the time of its last upload, which can be that of its rollback


def find_interrupted(client: Client, journal: Path) -> EarlierRestore | None:
    """Return the cluster's latest restore if it is unfinished. This reads `journal` and the journals beside it."""
    restores = list(_earlier_restores(journal))
    if not any(restore.state in _UNFINISHED for restore in restores):
        return None
    servers = live_server_ids(client)
    for restore in sorted(restores, key=lambda restore: restore.uploaded, reverse=True):
        if _is_for(restore.plan, servers, client.address):
            return restore if restore.state in _UNFINISHED else None
    return None


def was_prompted(journal: Path) -> bool:
    """Whether a person confirmed a journal's restore, or its later rollback, at the prompt."""
    for entry in reversed(newest_restore(read(journal))):
        if entry.step in ("begin", "rollback"):
            return entry.details.get("prompted", False)
    return False


def _earlier_restores(journal: Path) -> Iterator[EarlierRestore]:
    for path in {journal, *journal.parent.glob("*.jsonl")}:
        with suppress(SnapshotError, OSError):  # not a journal
            entries = newest_restore(read(path)) if path.is_file() else ()
            uploads = [entry for entry in entries if entry.step in ("upload", "rollback-upload")]
            state = state_of(entries)
            if uploads and state not in CHANGED_NOTHING:
                plan = Plan.from_json(entries[0].details.get("plan"))
                yield EarlierRestore(path, plan, state, datetime.fromisoformat(uploads[-1].time))


def _is_for(plan: Plan, servers: frozenset[str], address: str) -> bool:
    """Whether a plan is for these servers. A token that the restore has removed can't read their IDs."""
    planned_servers = plan.live.get("server_ids")
    if servers and planned_servers:
        return not servers.isdisjoint(planned_servers)
    return plan.live.get("address") == address
