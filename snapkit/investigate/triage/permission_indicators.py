"""Finds the indicators of a changed policy or role, by comparing the capabilities that its two versions grant."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import lru_cache
from typing import NamedTuple

from snapkit._internal.model.policy_parser import UNLABELLED, parse_rules
from snapkit.analysis.access.acl import Acl
from snapkit.analysis.access.acl_lines import attached_workload
from snapkit.analysis.access.grant import Grant
from snapkit.analysis.access.permission_changes import compare_acls
from snapkit.analysis.access.scopes import SECRET_READS
from snapkit.analysis.actions.objects import Action
from snapkit.analysis.indicators.definitions import Indicator, public
from snapkit.analysis.records.packed import json_of
from snapkit.errors import SnapshotError
from snapkit.investigate.triage.acl_records import as_policy

#: The names of read-only capabilities.
_READ_ONLY = re.compile(r"(?:^|-)(?:read|readonly|list|parse|plan|save)(?:-|$)")


class Permission(NamedTuple):
    """One capability in one scope."""

    scope: str  # such as `namespace`, `variable` or `node`
    name: str  # the label of the rule; for variables, the namespace
    capability: str

    @property
    def is_write(self) -> bool:
        return not _READ_ONLY.search(self.capability)

    @property
    def reads_secrets(self) -> bool:
        return (self.scope, self.capability) in SECRET_READS

    @property
    def is_cluster_wide(self) -> bool:
        """Whether it allows changes, or reading secrets, in the whole cluster."""
        reads_secrets = self.reads_secrets and self.capability != "read-logs"  # Many teams may read all logs.
        return (self.name == "*" or self.scope in UNLABELLED) and (self.is_write or reads_secrets)


@lru_cache(maxsize=1_000)
def acl_of(*policies: bytes | None) -> Acl:
    """Return the combined ACL of packed policies. A missing or invalid policy grants nothing."""
    parsed = []
    for policy in policies:
        with suppress(SnapshotError):
            parsed.append(parse_rules(str(json_of("acl_policies", policy).get("Rules") or "")))
    return Acl(parsed)


def gained(was: Acl, now: Acl) -> set[Permission]:
    """Return the permissions that only `now` grants. Wildcards count, and so does a `deny` that was removed."""
    return _expand_grants(compare_acls(was, now).gained)


def _expand_grants(grants: Iterable[Grant]) -> set[Permission]:
    return {Permission(grant.scope, grant.name, capability) for grant in grants for capability in grant.capabilities}


def permission_indicators(was: Acl, now: Acl) -> Iterator[Indicator]:
    """Yield indicators for the permission changes of a policy or a role."""
    change = compare_acls(was, now)
    added, removed = _expand_grants(change.gained), _expand_grants(change.lost)
    observed = {
        "permission-gained": bool(added),
        "write-gained": _allows_writes(added),
        "secret-read-gained": any(each.reads_secrets for each in added),
        "cluster-wide-gained": any(each.is_cluster_wide for each in added),
        "exec-gained": any(each.capability in ("alloc-exec", "alloc-node-exec") for each in added),
        "write-lost": _allows_writes(removed) and not _allows_writes(added),
    }
    return (Indicator(id_) for id_, is_observed in observed.items() if is_observed)


def all_variables_indicators(was: Acl, now: Acl) -> Iterator[Indicator]:
    """Yield an indicator for each namespace in which only `now` allows reading all variables."""
    for grant in compare_acls(was, now).gained:
        if (grant.scope, grant.path) == ("variable", "*") and "read" in grant.capabilities and not grant.exceptions:
            where = "all namespaces" if grant.name == "*" else f"namespace {grant.name}"
            yield Indicator("all-variables-gained", value=public(where))


def workload_indicators(action: Action) -> Iterator[Indicator]:
    """Yield indicators for new permissions that a workload-associated policy grants outside its namespace."""
    policy = as_policy(action.after)
    if not policy.is_attached:
        return
    namespace = policy.workload.Namespace
    has_same_workload = as_policy(action.before).workload == policy.workload
    added = gained(acl_of(action.before if has_same_workload else None), acl_of(action.after))
    outside = [each for each in added if each.scope in ("namespace", "variable") and each.name != namespace]
    workload = public(attached_workload(action.after))
    if _allows_writes(each for each in outside if each[:2] == ("namespace", "*")):
        yield Indicator("workload-writes-everywhere", "JobACL", workload)
    if any(each.capability == "snapshot-save" for each in added):
        yield Indicator("workload-saves-snapshots", "JobACL", workload)
    if outside:
        yield Indicator("workload-crosses-namespaces", "JobACL", workload)


def _allows_writes(permissions: Iterable[Permission]) -> bool:
    return any(each.is_write for each in permissions)
