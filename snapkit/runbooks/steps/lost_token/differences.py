"""Lists what differs from the baseline after a lock-out, with its authors, and the command that undoes it."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from snapkit._internal.display.html import plain_line
from snapkit._internal.display.shell import shell_line
from snapkit._internal.display.text import key_text
from snapkit._internal.schema.codec import Buffer
from snapkit._internal.schema.credentials import mask_credentials
from snapkit.analysis.access.acl import ANONYMOUS
from snapkit.analysis.actions import Action, ActionTimes, Series, author_of, names_of_tokens
from snapkit.analysis.actions.ledger import ledger
from snapkit.analysis.health.cluster_state import ClusterState
from snapkit.analysis.records.packed import Key, Records, index_of
from snapkit.investigate.triage.leak_review.acl_grant_text import describe_grant
from snapkit.investigate.triage.leak_review.baseline_differences import NetDifference, net_differences
from snapkit.investigate.triage.leak_review.job_differences import changed_job_reason, new_job_reason
from snapkit.restore.messages import nomad_command
from snapkit.runbooks.steps.lost_token.compared_states import Situation
from snapkit.runbooks.steps.lost_token.policy_reduction import is_way_in
from snapkit.runbooks.steps.lost_token.removed_objects import (
    POLICIES,
    RULES,
    AclObject,
    Removed,
    find_object,
    objects_of,
)
from snapkit.snapshot import Snapshot

_DELETE_COMMANDS = {
    "acl_auth_methods": "acl auth-method delete",
    "acl_roles": "acl role delete",
    "namespaces": "namespace delete",
    POLICIES: "acl policy delete",
    RULES: "acl binding-rule delete",
}


class Authorship(NamedTuple):
    """Who made a difference, and when. Nomad records the token only for jobs."""

    by: str
    when: str  # of the leaked token's last write, and else of the last write
    is_by_leaked_token: bool


def differences(situation: Situation) -> list[NetDifference]:
    """Return the differences from the baseline, accepted or not. `anonymous` always is one: it serves intruders too."""
    baseline, live = situation.baseline, situation.live
    if baseline is None:
        return []
    policies = _policies_before_reduction(situation)
    found = net_differences(baseline, live, {POLICIES: policies, RULES: _rules_with_old_ids(situation)})
    key = (ANONYMOUS,)
    is_listed = any((each.table, each.key) == (POLICIES, key) for each in found)
    if key in policies and not is_listed:
        reason = describe_grant(POLICIES, key, None, bytes(policies[key]), live.mask)
        found.append(NetDifference(POLICIES, key, ANONYMOUS, False, reason, index_of(policies[key])))
    return [*found, *_other_running_versions(baseline, live)]


def unsettled_differences(situation: Situation) -> list[NetDifference]:
    return [each for each in differences(situation) if each.id not in situation.accepted]


def _policies_before_reduction(situation: Situation) -> Records:
    """Return the live policies. One that is reduced, or is back, is replaced by the version that it comes from."""
    policies: dict[Key, Buffer] = dict(situation.live.records(POLICIES))
    for removed in situation.removed:
        key = removed.last.key
        if removed.last.table != POLICIES or (key == (ANONYMOUS,) and key not in policies):
            continue
        live = find_object(situation.live, POLICIES, key)
        # The way back decides about a policy that the lock-out has deleted, so that deletion is no difference.
        origin = removed.in_baseline if live is None else _original_version(live, removed, situation)
        if origin is not None:
            policies[key] = origin.record
    return policies


def _original_version(live: AclObject, removed: Removed, situation: Situation) -> AclObject | None:
    """Return the version that a live policy comes from. Two versions can have the same reduced form."""
    for version in removed.versions:
        if live.content == version.content:
            return version
    origins = [version for version in removed.versions if live.is_reduction_of(version)]
    accepted = [version for version in origins if version.id in situation.accepted]
    return next(iter(accepted + origins), None)


def _rules_with_old_ids(situation: Situation) -> Records:
    """Return the live binding rules. One that is back has its old record, so that it needs no second acceptance."""
    earlier = {each.last.content: each.last for each in situation.removed if each.last.table == RULES}
    rules = [earlier.get(rule.content, rule) for rule in objects_of(situation.live, RULES)]
    return {rule.key: rule.record for rule in rules}


def _other_running_versions(baseline: Snapshot, live: Snapshot) -> Iterator[NetDifference]:
    """Yield the versions that run, but are neither the baseline's nor the current one.

    Until canaries are promoted, Nomad replaces an allocation with its old version, even after a revert.
    """
    versions: dict[tuple[Key, int], bytes] = {}
    for alloc in ClusterState(live).allocs:
        if alloc.is_live:
            job = bytes(alloc.Job)
            versions[alloc.job_key, index_of(job, "JobModifyIndex")] = job
    clean_jobs, current_jobs = baseline.records("jobs"), live.records("jobs")
    for (key, index), job in sorted(versions.items()):
        current = current_jobs.get(key)
        if index <= (baseline.meta.index or 0) or index == index_of(current, "JobModifyIndex"):
            continue
        if current is not None and not changed_job_reason(bytes(current), job, live.mask):
            continue
        clean = clean_jobs.get(key)
        change = new_job_reason(job, live.mask) if clean is None else changed_job_reason(bytes(clean), job, live.mask)
        if change:
            texts = (key_text(key), f"version {index_of(job, 'Version')} still runs: {change}")
            name, reason = (plain_line(mask_credentials(text, live.mask)) for text in texts)
            yield NetDifference("jobs", key, name, False, reason, index)


# -- authors


def authorships(situation: Situation, found: Sequence[NetDifference]) -> dict[str, Authorship]:
    """Return the authors and the time of each difference, by its ID."""
    if situation.baseline is None or not found:
        return {}
    states = Series([situation.baseline, *situation.evidence[:1], situation.live])
    writes: dict[tuple[str, Key], list[Action]] = defaultdict(list)
    for action in ledger(states, between=True):
        writes[action.table, action.key].append(action)
    tokens = names_of_tokens([*situation.saved, *states])
    if situation.leaked:
        tokens[situation.leaked] = f"{tokens.get(situation.leaked) or situation.leaked[:8]} (LEAKED)"
    result = {}
    for difference in found:
        of_object = writes[difference.table, difference.key]
        # Later writes are not part of this version: a reduction, or a newer release. A node has no such index.
        own = [each for each in of_object if each.limits[0] <= difference.raft_index or difference.table == "nodes"]
        result[difference.id] = _summarize_authors(own, tokens, states.times, situation.leaked)
    return result


def _summarize_authors(
    writes: Sequence[Action], tokens: Mapping[str, str], times: ActionTimes, leaked: str
) -> Authorship:
    if not writes:
        return Authorship("unknown", "unknown", False)
    by_leaked = [write for write in writes if leaked and write.accessor == leaked]
    authors = dict.fromkeys(author_of(write, tokens) for write in [*by_leaked, *writes])
    (when,) = times.describe([(by_leaked or writes)[-1]])
    return Authorship(", ".join(authors), when, bool(by_leaked))


# -- commands


def how_to_undo(difference: NetDifference, situation: Situation, baseline_file: str) -> str:
    """Return the command that removes or reverts a difference, in backticks, or else an instruction."""
    table, key = difference.table, difference.key
    if table == "nodes":
        return (
            "Cut the node off outside Nomad, and then purge it. An ineligible node still gets secrets, and a purged "
            "one registers again."
        )
    if table != "acl_roles" and difference.name != key_text(key):
        return "The name can't be shown in full. Remove the object with the nomad command."
    if table == "jobs":
        current = situation.live.records("jobs").get(key)
        stop = nomad_command("job stop -detach", key[1], namespace=key[0])
        if difference.raft_index != index_of(current, "JobModifyIndex"):
            return f"Deploy the version that you want, and promote its canaries. Or stop the job: `{stop}`"
        if difference.is_new:
            return f"`{stop}`"
    elif table == RULES:  # A rule that is back is listed under its old ID.
        return f"`{nomad_command(_DELETE_COMMANDS[table], _live_rule_id(key, situation))}`"
    elif difference.is_new or (table, key) == (POLICIES, (ANONYMOUS,)):
        return f"`{nomad_command(_DELETE_COMMANDS[table], key[0])}`"
    recover = f"`{shell_line(['snapkit', 'recover', baseline_file, difference.path, '--overwrite'])}`"
    clean = find_object(situation.baseline, POLICIES, key) if table == POLICIES else None
    if clean is None or not is_way_in(clean.policy):
        return recover
    # `recover` would give all its grants to the old allocations at once.
    if _is_reduced(key, situation):
        return (
            f"Add `{clean.id}` to `accepted`, and run all cells again. "
            "The next step then brings back the baseline's version."
        )
    return (
        "The baseline's version grants more than variables. If its job has old allocations, first stop the job, and "
        f"wait for their end. Then run: {recover}"
    )


def _live_rule_id(key: Key, situation: Situation) -> str:
    contents = [each.last.content for each in situation.removed if each.last.key == key]
    live = [rule.key for rule in objects_of(situation.live, RULES) if rule.content in contents]
    return str(next(iter(live), key)[0])


def _is_reduced(key: Key, situation: Situation) -> bool:
    live = find_object(situation.live, POLICIES, key)
    return live is not None and any(live.is_reduction_of(removed.last) for removed in situation.removed)
