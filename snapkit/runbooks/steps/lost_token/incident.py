"""What the steps of the runbook lost-token share."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from snapkit.runbooks.engine.tokens_in_backup import Token
from snapkit.runbooks.steps.lost_token.work_files import LockOutRecord, read_record


@dataclass(slots=True)
class Incident:
    """What the steps of one run have found. Only the step that is named above a field sets it."""

    # regain_access(); create_token() clears it
    borrowed: str = ""  # the description of the token from a backup or an earlier day that gave access
    # list_secrets()
    leak: str = ""  # the parameter `leaked`
    leak_is_number: bool = False  # whether papermill has turned a short ID into a number
    leaked: Token | None = None  # the token that it names
    name_doubt: str = ""  # why that may be the namesake of a deleted token
    leaked_index: int = 0  # the Raft index of that token's creation
    needs_lock_out: bool = False
    rotation_tasks: Sequence[str] = ()  # for the time after the lock-out
    # check_lock_out()
    checked: Sequence[tuple[str, str]] = ()  # the subjects of the check with their states, for the summary
    may_store_secrets: bool = False
    # check_lock_out(), and again bring_back()
    returned: Sequence[tuple[str, str]] = ()  # the kinds of access with their states, for the summary


def finished_lock_out(incident: Incident, work: Path, cluster_id: str) -> LockOutRecord | None:
    """Return a work directory's lock-out if it has finished, unless the leaked token is newer."""
    record = read_record(work, cluster_id)
    return record if record and incident.leaked_index < record.index else None
