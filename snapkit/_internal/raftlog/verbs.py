"""The kinds of actions. Their values are public: tables, JSON and triage rules have them as plain strings."""

from __future__ import annotations

from typing import TYPE_CHECKING, TypeAlias

if TYPE_CHECKING:  # mypy accepts any string in a comparison with a StrEnum, but rejects `action == "typo"` for an Enum
    from enum import Enum as StrEnum
else:
    from enum import StrEnum


class Verb(StrEnum):
    """What an action did to its object."""

    CREATED = "created"
    CHANGED = "changed"
    DELETED = "deleted"
    BOOTSTRAPPED = "bootstrapped"
    RESTORED = "restored"
    COPIED = "copied"
    COLLECTED = "collected"
    # Jobs
    REGISTERED = "registered"
    SCALED = "scaled"
    STOPPED = "stopped"
    PURGED = "purged"
    DISPATCHED = "dispatched"
    LAUNCHED = "launched"
    ROLLED_BACK = "rolled back"
    FORCED_RUN = "forced a run of"
    PURGED_RUN = "purged a run of"
    TAGGED = "tagged a version of"
    UNTAGGED = "removed the tag of a version of"
    # Nodes
    ADDED = "added"
    REMOVED = "removed"
    DRAINED = "drained"
    ENDED_DRAIN = "ended the drain of"
    MADE_ELIGIBLE = "made eligible"
    MADE_INELIGIBLE = "made ineligible"
    LOST_CONTACT = "lost contact with"
    REGAINED_CONTACT = "regained contact with"
    # Allocations
    RESTARTED = "restarted"
    SIGNALLED = "signalled"
    # Variables
    REENCRYPTED = "re-encrypted"
    TOUCHED = "touched"
    UNLOCKED = "unlocked"
    # Only a Raft log has these.
    WROTE = "wrote"
    LOCKED = "locked"
    FORCED = "forced"
    PROMOTED = "promoted"
    PAUSED = "paused"
    RESUMED = "resumed"
    FAILED = "failed"
    CLAIMED = "claimed"
    ASKED_TO_RESCHEDULE = "asked to reschedule"
    SET_HEALTH = "set the health of allocations of"
    SET_STABILITY = "set the stability of"
    DELETED_SERVICES = "deleted the services of"
    CREATED_ONE_TIME_SECRET = "created a one-time secret for"
    USED_ONE_TIME_SECRET = "used the one-time secret of"
    UPDATED = "updated"
    PLANNED = "planned"


#: What a request in the Raft log did. It is a string if no code tells it from others, as `requested an evaluation`.
Phrase: TypeAlias = Verb | str
#: System writes that resemble user actions.
BY_NOMAD = (
    Verb.LAUNCHED, Verb.ROLLED_BACK, Verb.COPIED, Verb.COLLECTED, Verb.REENCRYPTED, Verb.LOST_CONTACT,
    Verb.REGAINED_CONTACT,
)  # fmt: skip
#: Frequent actions, which only the history of an object lists. See `Action.is_routine` for the exceptions.
ROUTINE = (Verb.LAUNCHED, Verb.COLLECTED, Verb.REENCRYPTED, Verb.UNLOCKED, Verb.TOUCHED)
#: Requests that only Nomad sends. They are actions only if the log does not show that Nomad signed them.
_INTERNAL = (Verb.UPDATED, Verb.PLANNED)
#: What users do, and so what a triage rule can match.
BY_USERS = tuple(verb for verb in Verb if verb not in (*BY_NOMAD, Verb.TOUCHED, *_INTERNAL))
#: The verbs whose object stands in the middle.
_SPLIT: dict[Phrase, str] = {Verb.MADE_ELIGIBLE: "made {} eligible", Verb.MADE_INELIGIBLE: "made {} ineligible"}


def with_object(verb: Phrase, name: str) -> str:
    """Return a verb with its object: `drained node a`, `made node a ineligible`."""
    return _SPLIT[verb].format(name) if verb in _SPLIT else f"{verb} {name}"
