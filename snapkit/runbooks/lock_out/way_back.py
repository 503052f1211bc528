"""Lists what a lock-out has deleted and a clean backup can bring back."""

from __future__ import annotations

import re
from collections.abc import Container, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from snapkit.analysis.access.permissions import Access
from snapkit.analysis.records.packed import json_of
from snapkit.investigate.triage.acl_grants import describe_grant
from snapkit.runbooks.lock_out.leftovers import OldAllocations
from snapkit.runbooks.lock_out.procedure import run_of
from snapkit.runbooks.lock_out.ways_in import is_way_in
from snapkit.snapshot import Snapshot
from snapkit.snapshot.ids import job_of_run

#: The fields by which a recovered object is recognized. Tokens and rules get new IDs.
_IDENTITY = {
    "acl_tokens": ("Name", "Type", "Policies"),
    "acl_binding_rules": ("AuthMethod", "Selector", "BindType", "BindName"),
    "acl_policies": ("Name",),
}
_FOR_BACKUPS = re.compile("backup|snap", re.IGNORECASE)


class DeletedObject(NamedTuple):
    """An object of the baseline that the cluster lacks since the lock-out."""

    label: str
    grant: str
    path: str  # for `snapkit recover`
    waits_for: str  # what must happen before it may return, or ""
    needed_by: Sequence[OldAllocations] = ()  # the jobs that read variables with this policy


def acl_paths(state: Snapshot) -> set[str]:
    """Return the paths of the objects that a lock-out may delete."""
    return {f"{table}/{name}" for table in _IDENTITY for (name,) in state.records(table)}


def way_back(
    baseline: Snapshot,
    live: Snapshot,
    existed: Container[str],
    old: Sequence[OldAllocations],
    *,
    has_differences: bool,
) -> Iterator[DeletedObject]:
    """Yield the tokens, those for backups first, and then the binding rules and the policies.

    `existed` has the paths of the evidence, so that nothing returns that was revoked before the incident.
    """

    def missing(table: str) -> Iterator[tuple[dict[str, Any], str, str]]:
        present = [_identity(table, json_of(table, bytes(record))) for record in live.records(table).values()]
        for key, record in baseline.records(table).items():
            path = f"{table}/{key[0]}"
            fields = json_of(table, bytes(record))
            if path not in existed:
                continue
            if _identity(table, fields) in present:
                present.remove(_identity(table, fields))  # Several tokens can have one name.
            else:
                yield fields, describe_grant(table, key, None, bytes(record), baseline.mask), path

    access = Access(baseline, None, strict=False)
    for token, grant, path in sorted(missing("acl_tokens"), key=lambda each: _rank(access, each[0])):
        if not token.get("ExpirationTime") and not run_of(token):
            policies = ", ".join(access.holders.named("token", token["AccessorID"]).policies)
            yield DeletedObject(f"token {token.get('Name')}", f"policies {policies}" if policies else grant, path, "")
    # A rule would revive a changed auth method, and a policy would serve a changed job.
    unsettled = "the differences are settled" if has_differences else ""
    for rule, grant, path in missing("acl_binding_rules"):
        yield DeletedObject(f"binding rule of {rule.get('AuthMethod')}", grant, path, unsettled)
    for policy, grant, path in missing("acl_policies"):
        if is_way_in(policy):
            jobs = [each for each in old if _applies_to(policy, each)]
            copied = "its old allocations have ended" if jobs else ""
            has_variables = access.acl([policy["Name"]]).grants["variable"].by_name
            needed_by = jobs if has_variables else []
            yield DeletedObject(f"policy {policy['Name']}", grant, path, unsettled or copied, needed_by)


def _identity(table: str, fields: Mapping[str, Any]) -> list[object]:
    return [fields.get(name) or None for name in _IDENTITY[table]]


def _rank(access: Access, token: Mapping[str, Any]) -> tuple[int, str]:
    """Nomad does not record which token saves the backups, so rights and names decide."""
    holder = access.holders.named("token", token["AccessorID"])
    if not holder.management:
        saves_snapshots = access.acl(holder.policies).allow_operator("snapshot-save")
        return (0 if saves_snapshots else 2), holder.name
    return (0 if _FOR_BACKUPS.search(holder.name) else 1), holder.name


def _applies_to(policy: Mapping[str, Any], old: OldAllocations) -> bool:
    workload = policy.get("JobACL") or {}
    jobs = (None, "", old.job, job_of_run(old.job))
    return workload.get("Namespace") == old.namespace and workload.get("JobID") in jobs
