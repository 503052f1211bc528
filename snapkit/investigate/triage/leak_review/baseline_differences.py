"""Lists each object that differs from a baseline in a way that gives access or runs code.

It is a checklist, and no ranking: a planted node looks like a new one, and a poisoned image like a release. It has no
tokens, which a lock-out deletes, and no variables.
"""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from contextlib import ExitStack
from functools import cached_property
from hashlib import sha256
from typing import Any, NamedTuple

import pandas as pd

from snapkit._internal.display.frames import typed_frame
from snapkit._internal.display.html import plain_line
from snapkit._internal.display.text import key_text, listed
from snapkit._internal.incomplete_answers import raises_if_incomplete
from snapkit._internal.model.acl import Role
from snapkit._internal.model.allocations import Alloc
from snapkit._internal.model.decoding import decoded
from snapkit._internal.model.policy_parser import DENY
from snapkit._internal.schema.codec import as_list
from snapkit._internal.schema.credentials import mask_credentials
from snapkit._internal.source_notes import source_notes, warn
from snapkit.analysis.access.acl import split_name
from snapkit.analysis.access.acl_lines import attached_workload
from snapkit.analysis.actions import enter_series
from snapkit.analysis.actions.discarded_backups import describe_discarded
from snapkit.analysis.records.changed_fields import changes_of, noun
from snapkit.analysis.records.field_labels import change_lines
from snapkit.analysis.records.node_fields import is_configured
from snapkit.analysis.records.one_cluster import require_one_cluster
from snapkit.analysis.records.packed import Key, Records, differing, index_of, is_dead, json_of
from snapkit.errors import SnapshotError
from snapkit.investigate.triage.acl_records import as_policy, as_role
from snapkit.investigate.triage.leak_review.acl_grant_text import describe_grant
from snapkit.investigate.triage.leak_review.job_differences import (
    MAX_PARTS,
    changed_job_reason,
    list_of_changes,
    new_job_reason,
)
from snapkit.investigate.triage.permission_indicators import acl_of, gained
from snapkit.snapshot import Snapshot, Snapshots
from snapkit.snapshot.ids import job_of_run
from snapkit.snapshot.series_arguments import OpenSeries

#: A heartbeat changes the ModifyIndex of a node, and a new allocation can change that of a job.
_INDEX_FIELDS = {"nodes": "CreateIndex", "jobs": "JobModifyIndex"}
#: Which machine a node is, and which jobs it attracts.
_NODE_SETTINGS = ("SecretID", "HTTPAddr", "Datacenter", "NodePool", "NodeClass", "Meta")
BINDING_FIELDS = ("AuthMethod", "Selector", "BindType", "BindName")
_DESCRIPTIVE = ("Description", "Meta", "Quota")  # of a namespace


class NetDifference(NamedTuple):
    """An object that gives access or runs code, and is not as in the baseline."""

    table: str
    key: Key
    name: str
    is_new: bool
    reason: str  # without secrets
    raft_index: int  # of its last change; for a node, of its registration
    digest: str = ""  # of a node's settings, whose changes have no index of their own

    @property
    def kind(self) -> str:
        return noun(self.table)

    @property
    def path(self) -> str:
        """The object as commands take it, such as `jobs/shop/web`."""
        return f"{self.table}/{self.name}"

    @property
    def id(self) -> str:
        """The name under which a person accepts this version of the object."""
        version = f"{self.raft_index}-{self.digest}" if self.digest else self.raft_index
        return f"{self.path}@{version}"


@raises_if_incomplete
def baseline_differences(*snapshots: Snapshots) -> pd.DataFrame:
    """List what gives access or runs code, and differs between the oldest and the newest snapshot.

    These are nodes, auth methods, binding rules, roles, policies, namespaces and jobs, in this order. Ordinary releases
    are among them. The runbook lost-token checks the same list after a lock-out.

    Args:
        snapshots: A directory, a pattern, a list, a `Backups`, or single snapshots of one cluster, in any order.

    Returns:
        Kind, Name, Reason (str). Secrets are masked.

    Raises:
        IncompleteError: A `Backups` has skipped a file, or a newer backup was not read.
        SnapshotError: There are fewer than two snapshots, one can't be read, or they are from different clusters.
    """
    with source_notes(takes_log=False), ExitStack() as stack:
        series = enter_series(stack, snapshots, notes_left_out=False)
        opened = series if len(series) > 1 else [*series.left_out, *series]  # A discarded backup is still a baseline.
        if len(opened) < 2:
            raise SnapshotError("baseline_differences() needs at least two snapshots.")
        if series.left_out and len(series) > 1 and not isinstance(snapshots[0], OpenSeries):  # which has said so
            warn(describe_discarded(series.left_out))
        rows = [(row.kind, row.name, row.reason) for row in net_differences(opened[0], opened[-1])]
    return typed_frame(("Kind", "Name", "Reason"), rows)


def net_differences(
    baseline: Snapshot, current: Snapshot, tables: Mapping[str, Records] | None = None
) -> list[NetDifference]:
    """Return the differences. Nodes are first, because a node gets the new secrets of each job that it runs.

    `tables` has records to compare in place of those in `current`.

    Raises:
        SnapshotError: The snapshots are from different clusters, or a record can't be read.
    """
    require_one_cluster([baseline, current])
    return list(_Comparison(baseline, current).differences(tables or {}))


def _node_digest(record: bytes | None) -> str:
    node = json_of("nodes", record)
    settings = json.dumps([node.get(name) for name in _NODE_SETTINGS], sort_keys=True, default=str)
    return sha256(settings.encode()).hexdigest()[:12]


class _Comparison:
    """The method for a table returns the reason to list an object, or "" if there is none."""

    def __init__(self, baseline: Snapshot, current: Snapshot) -> None:
        self._baseline = baseline
        self._current = current
        self._mask = current.mask

    def differences(self, tables: Mapping[str, Records]) -> Iterator[NetDifference]:
        reasons = {
            "nodes": self._node,
            "acl_auth_methods": self._auth_method,
            "acl_binding_rules": self._binding_rule,
            "acl_roles": self._describe_role,
            "acl_policies": self._describe_policy,
            "namespaces": self._describe_namespace,
            "jobs": self._describe_job,
        }
        for table, reason_of in reasons.items():
            rows = []
            records = tables[table] if table in tables else self._current.records(table)
            for key, before, after in differing(self._baseline.records(table), records):
                reason = self._describe_deletion(table, key, before) if after is None else reason_of(key, before, after)
                if reason:
                    rows.append(self._make_difference(table, key, after or before, reason, is_new=before is None))
            yield from sorted(rows, key=lambda row: (not row.is_new, row.name))

    def _make_difference(
        self, table: str, key: Key, record: bytes | None, reason: str, *, is_new: bool
    ) -> NetDifference:
        name = key_text(key)
        if table in ("nodes", "acl_roles"):
            name = str(json_of(table, record).get("Name") or name)
        index = index_of(record, _INDEX_FIELDS.get(table, "ModifyIndex"))
        digest = _node_digest(record) if table == "nodes" else ""
        return NetDifference(table, key, self._mask_line(name), is_new, self._mask_line(reason), index, digest)

    def _mask_line(self, text: str) -> str:
        return plain_line(mask_credentials(text, self._mask))

    # -- nodes

    def _node(self, key: Key, before: bytes | None, after: bytes) -> str:
        node = json_of("nodes", after)
        if before is None:
            parts = [f"new node at {node.get('HTTPAddr') or 'an unknown address'}"]
        else:
            parts = list(self._node_changes(before, after))
        if not parts:
            return ""
        jobs = sorted(self._jobs_by_node.get(key_text(key), ()))
        state = f"runs {listed(jobs, MAX_PARTS) or 'no job'}"
        if node.get("Status") != "ready":
            state = f"is {node.get('Status')}"
        return f"{list_of_changes(parts)}; the node {state}"

    def _node_changes(self, before: bytes, after: bytes) -> Iterator[str]:
        was, now = json_of("nodes", before), json_of("nodes", after)
        if was.get("SecretID") != now.get("SecretID"):
            yield "registered with another secret"
        if was.get("HTTPAddr") != now.get("HTTPAddr"):
            yield f"address: {was.get('HTTPAddr')} → {now.get('HTTPAddr')}"
        for change in filter(is_configured, changes_of("nodes", before, after)):
            is_new_default = change.change == "added" and change.path.startswith('Meta["connect.')  # of an upgrade
            if not is_new_default:
                yield from change_lines([change], self._mask)

    @cached_property
    def _jobs_by_node(self) -> Mapping[str, set[str]]:
        jobs = defaultdict(set)
        for record in self._current.records("allocs").values():
            allocation = decoded(record, Alloc)
            if allocation is not None and allocation.is_running_or_pending:
                jobs[allocation.NodeID].add(f"{allocation.Namespace}/{job_of_run(allocation.JobID)}")
        return jobs

    # -- ACL objects

    def _describe_grant(self, table: str, key: Key, before: bytes | None, after: bytes) -> str:
        grant = describe_grant(table, key, before, after, self._mask)
        return f"new: {grant or 'grants nothing'}" if before is None else grant

    def _auth_method(self, key: Key, before: bytes | None, after: bytes) -> str:
        if before is not None and not changes_of("acl_auth_methods", before, after):
            return ""
        return self._describe_grant("acl_auth_methods", key, before, after)

    def _binding_rule(self, key: Key, before: bytes | None, after: bytes) -> str:
        rule = json_of("acl_binding_rules", after)
        for known in _iter_json_records(self._baseline, "acl_binding_rules"):  # A recovered rule has a new ID.
            if all(known.get(field) == rule.get(field) for field in BINDING_FIELDS):
                return ""
        return self._describe_grant("acl_binding_rules", key, before, after)

    def _describe_role(self, key: Key, before: bytes | None, after: bytes) -> str:
        role = as_role(after)
        # Binding rules refer to the name, and a recovered role has a new ID.
        known = next((each for each in self._baseline_roles if each.Name == role.Name), None)
        if known is None:
            return self._describe_grant("acl_roles", key, before, after)
        was, now = known.policy_names, role.policy_names
        policies = self._baseline.records("acl_policies")
        parts = [f"the role now also has the policy {name}" for name in sorted(now - was)]
        for name in sorted(was - now):
            if denied := _denied_scopes(bytes(policies.get((name,), b"")) or None):
                parts.append(f"the role lost the policy {name}, which denied {listed(sorted(denied), MAX_PARTS)}")
            elif self._restricts_others(name, was & now):
                parts.append(f"the role lost the policy {name}, which limited a wildcard of another policy")
        return list_of_changes(parts)

    def _restricts_others(self, name: str, others: Iterable[str]) -> bool:
        """Whether other policies of the baseline allow more without one. The closest rule overrides a wildcard."""
        policies = self._baseline.records("acl_policies")
        kept = [bytes(policies[other,]) for other in sorted(others) if (other,) in policies]
        lost = bytes(policies.get((name,), b"")) or None
        return bool(gained(acl_of(*kept, lost), acl_of(*kept)))

    @cached_property
    def _baseline_roles(self) -> list[Role]:
        return list(map(as_role, self._baseline.records("acl_roles").values()))

    def _describe_policy(self, key: Key, before: bytes | None, after: bytes) -> str:
        if before is None:
            return self._describe_grant("acl_policies", key, None, after)
        changed = {change.path.partition(".")[0] for change in changes_of("acl_policies", before, after)}
        was, now = acl_of(before), acl_of(after)
        if "JobACL" in changed:
            return self._describe_grant("acl_policies", key, before, after)
        # Rules that snapkit can't read seem to grant nothing.
        may_be_unreadable = "Rules" in changed and not any(grants.by_name for grants in now.grants.values())
        if gained(was, now) or may_be_unreadable or _denied_scopes(before) - _denied_scopes(after):
            return self._describe_grant("acl_policies", key, before, after)
        return ""

    def _describe_deletion(self, table: str, key: Key, before: bytes | None) -> str:
        """Return the limits that the deletion of a policy lifts. No other deletion gives access."""
        if table != "acl_policies":
            return ""
        denied = _denied_scopes(before)
        if workload := attached_workload(before):
            if denied:
                return f"the policy was deleted, and no longer denies {listed(sorted(denied), MAX_PARTS)} to {workload}"
            if self._restricts_others(key_text(key), self._of_same_jobs(key, before)):
                return f"the policy was deleted, and no longer limits a wildcard in another policy of {workload}"
        if not denied:
            return ""
        names = {str(rule.get("BindName")) for rule in _iter_json_records(self._current, "acl_binding_rules")}
        for role in self._current.records("acl_roles").values():
            names |= as_role(role).policy_names
        for token in _iter_json_records(self._current, "acl_tokens"):
            names.update(map(str, as_list(token.get("Policies"))))
        if key_text(key) not in names:
            return ""
        return f"the policy was deleted, and no longer denies {listed(sorted(denied), MAX_PARTS)}"

    def _of_same_jobs(self, key: Key, policy: bytes | None) -> Iterator[str]:
        """Yield the names of the baseline's other policies for the jobs of a policy."""
        for other_key, other in self._baseline.records("acl_policies").items():
            if other_key != key and as_policy(policy).shares_a_job_with(as_policy(other)):
                yield key_text(other_key)

    # -- namespaces and jobs

    def _describe_namespace(self, key: Key, before: bytes | None, after: bytes) -> str:
        if before is None:
            jobs = sorted({job_of_run(job) for namespace, job in self._current_jobs if (namespace,) == key})
            return f"new namespace with {listed(jobs, MAX_PARTS) or 'no job'}"
        changes = [each for each in changes_of("namespaces", before, after) if not each.path.startswith(_DESCRIPTIVE)]
        return list_of_changes(change_lines(changes, self._mask))

    def _describe_job(self, _key: Key, before: bytes | None, after: bytes) -> str:
        if is_dead(after):
            return ""
        if before is None:
            return "" if self._is_run_of_known_job(after) else new_job_reason(after, self._mask)
        if index_of(before, "JobModifyIndex") == index_of(after, "JobModifyIndex") > 0:
            return ""  # An upgrade of Nomad fills in defaults.
        changes = changed_job_reason(before, after, self._mask)
        if is_dead(before):
            return f"the job was started again; {changes}" if changes else "the job was started again"
        return changes

    def _is_run_of_known_job(self, run: bytes) -> bool:
        """Whether a job has the tasks of its parent. A run goes on after its parent is reverted or stopped."""
        fields = json_of("jobs", run)
        key = (str(fields.get("Namespace")), str(fields.get("ParentID") or ""))
        for jobs in (self._baseline_jobs, self._current_jobs):
            parent = bytes(jobs.get(key, b""))
            if parent and not is_dead(parent) and not changed_job_reason(parent, run, self._mask, only_groups=True):
                return True
        return False

    @cached_property
    def _baseline_jobs(self) -> Records:
        return self._baseline.records("jobs")

    @cached_property
    def _current_jobs(self) -> Records:
        return self._current.records("jobs")


def _iter_json_records(snapshot: Snapshot, table: str) -> Iterator[dict[str, Any]]:
    return (json_of(table, bytes(record)) for record in snapshot.records(table).values())


def _denied_scopes(policy: bytes | None) -> set[str]:
    """Return what a packed policy denies, such as `namespace finance`. That overrides the other policies of a token."""
    denied = set()
    for scope, grants in acl_of(policy).grants.items():
        for rule, capabilities in grants.by_name.items():
            if DENY in capabilities:
                denied.add(f"{scope} {key_text(filter(None, split_name(rule)))}")
    return denied
