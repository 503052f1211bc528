"""Says in one clause what an action did to which object, and who did it."""

from __future__ import annotations

from collections.abc import Mapping

from snapkit._internal.display.text import joined, key_text
from snapkit._internal.raftlog.verbs import Verb
from snapkit._internal.schema.codec import pick
from snapkit.analysis.actions.detail_for_rules import rewrites_same_permissions
from snapkit.analysis.actions.objects import Action
from snapkit.analysis.actions.summary_for_rules import is_by_nomad, name_of
from snapkit.analysis.records.field_labels import kind_of
from snapkit.analysis.records.packed import index_of

#: The clauses that are not `OBJECT was VERB`.
_CLAUSES = {
    Verb.BOOTSTRAPPED: "the ACL system was bootstrapped, which created {}",
    Verb.LAUNCHED: "a run of {} was launched",
    Verb.FORCED_RUN: "a run of {} was forced",
    Verb.PURGED_RUN: "a run of {} was purged",
    Verb.TAGGED: "a version of {} was tagged",
    Verb.UNTAGGED: "a tag was removed from a version of {}",
    Verb.ADDED: "{} joined the cluster",
    Verb.REMOVED: "{} was removed from the cluster",
    Verb.ENDED_DRAIN: "the drain of {} was ended",
    Verb.LOST_CONTACT: "the servers lost contact with {}",
    Verb.REGAINED_CONTACT: "the servers regained contact with {}",
    Verb.SIGNALLED: "a signal was sent to {}",
    Verb.TOUCHED: "{} was written again with the same items",
    Verb.WROTE: "{} was written",
    Verb.FAILED: "{} was marked as failed",
    Verb.ASKED_TO_RESCHEDULE: "{} was marked for rescheduling",
    Verb.SET_HEALTH: "the health of allocations of {} was set",
    Verb.SET_STABILITY: "a version of {} was marked as stable or unstable",
    Verb.DELETED_SERVICES: "the services of {} were deleted",
    Verb.CREATED_ONE_TIME_SECRET: "a one-time secret was created for {}",
    Verb.USED_ONE_TIME_SECRET: "the one-time secret of {} was used",
}


def action_clause(action: Action, tokens: Mapping[str, str]) -> str:
    """Return an action without a capital or a period: `version 4 of job shop/web was registered`."""
    if action.phrase:
        return f"somebody {action.phrase}"
    name = object_name(action, tokens)
    if action.action == Verb.REGISTERED and action.lost_versions:
        return f"{name} was changed in {range_of_versions(action)}"
    if action.action == Verb.REGISTERED and action.version:
        return f"version {action.version} of {name} was registered"
    if action.action == Verb.SCALED and action.group:
        return _scaling_clause(action, f'group "{action.group}" of {name}')
    if action.action == Verb.ROLLED_BACK:
        target = "an older version" if action.same_version is None else f"version {action.same_version}"
        return f"{name} was automatically reverted to {target}"
    if action.action == Verb.DISPATCHED and (inputs := _inputs_of_run(action)):
        return f"{name} was dispatched with {inputs}"
    if action.action in _CLAUSES:
        return _CLAUSES[action.action].format(name)
    return f"{name} was {participle(action)}"


def participle(action: Action) -> str:
    """Return what follows `was` in the clause of an action. It claims no more than the snapshots show."""
    if action.action == Verb.COLLECTED:
        return "probably garbage-collected" if action.may_be_purged else "garbage-collected"
    if action.action == Verb.PURGED and action.is_unclear and action.before is not None:
        return "purged or garbage-collected"
    if action.action == Verb.CHANGED and not action.was_overwritten and rewrites_same_permissions(action):
        return "rewritten with the same content"
    return str(action.action.value)


def object_name(action: Action, tokens: Mapping[str, str]) -> str:
    """Return the kind and the name of an action's object: `job shop/web`, `token "ci"`."""
    if action.table == "acl_tokens" and action.key:
        return _token_phrase(key_text(action.key), tokens)
    if is_unknown_deletion(action):
        return f"an unknown {kind_of(action.table)}"
    return name_of(action, tokens, kind_of(action.table))


def is_unknown_deletion(action: Action) -> bool:
    """Whether only the index of a table shows that one of its objects was deleted."""
    return not action.key and action.action in (Verb.DELETED, Verb.REMOVED)


def author_phrase(action: Action, tokens: Mapping[str, str]) -> str:
    """Return `with token "ci"`, `by Nomad`, `by node c1`, or `author unknown`."""
    if is_by_nomad(action):
        return "by Nomad"
    if action.accessor:
        return f"with {_token_phrase(action.accessor, tokens)}"
    if action.sender:
        return f"by {action.sender}"
    return "author unknown"  # Perhaps there was no token: a node needs none, and neither does a cluster without ACLs.


def range_of_versions(action: Action) -> str:
    """Return the versions that can have made the changes of an action with `lost_versions`: `versions 4 to 7`."""
    last = index_of(action.after, "Version")
    return f"versions {last - action.lost_versions} to {last}"


def _token_phrase(accessor: str, tokens: Mapping[str, str]) -> str:
    name = tokens.get(accessor)
    return f'token "{name}"' if name else f"token {accessor[:8]}"


def _scaling_clause(action: Action, group: str) -> str:
    if action.counts is not None:
        return f"{group} was scaled from {action.counts[0]} to {action.counts[1]}"
    if action.requested_count is not None:
        return f"{group} was scaled to {action.requested_count}"
    return f"a scaling event without a count was recorded for {group}"


def _inputs_of_run(action: Action) -> str:
    inputs = []
    if action.after is not None and pick(action.after, {"Payload": None}).get(b"Payload") not in (None, b"", b"\0"):
        inputs.append("a payload")  # An empty one is compressed to one null byte.
    if any(change.path.startswith("Meta") for change in action.changes):
        inputs.append("metadata")
    return joined(inputs)
