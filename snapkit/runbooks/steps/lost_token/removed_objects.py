"""Reads from the evidence which tokens, binding rules and policies a lock-out has deleted or reduced.

Access comes back from the evidence, the state that the runbook saved first. The baseline, a backup from before the
leak, only decides what needs acceptance. An object keeps the ID that it has in the evidence, also when it is reduced
or back, so that one acceptance covers the check and the way back.
"""

from __future__ import annotations

import glob
import re
from collections.abc import Container, Iterator, Mapping, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from functools import cached_property
from typing import Any, NamedTuple

from snapkit._internal.display.html import plain_line
from snapkit._internal.model.acl import BindingRule, Policy, Role, Token
from snapkit._internal.model.decoding import decode_record
from snapkit._internal.opaque import hides_fields
from snapkit._internal.schema.credentials import mask_credentials
from snapkit.analysis.access.lock_out_tokens import run_of
from snapkit.analysis.records.packed import Key, index_of, json_of
from snapkit.investigate.triage.leak_review.acl_grant_text import describe_grant
from snapkit.runbooks.steps.lost_token.policy_reduction import is_way_in, reduced
from snapkit.snapshot import Snapshot

TOKENS = "acl_tokens"
RULES = "acl_binding_rules"
POLICIES = "acl_policies"
ROLES = "acl_roles"
_DEFAULT_LOGIN_NAME = "${auth_method_type}-${auth_method_name}"
_CLAIM = re.compile(r"\$\{[^{}]*\}")


@hides_fields
@dataclass(frozen=True)
class AclObject:
    """One version of a token, a binding rule or a policy."""

    table: str
    key: Key
    record: bytes
    state: Snapshot  # the snapshot that has it

    @cached_property
    def fields(self) -> Mapping[str, Any]:
        """Its JSON, from which it is written back. Decisions read the struct of its table."""
        return json_of(self.table, self.record)

    @cached_property
    def token(self) -> Token:
        assert self.table == TOKENS
        return decode_record(self.record, TOKENS, Token)

    @cached_property
    def rule(self) -> BindingRule:
        assert self.table == RULES
        return decode_record(self.record, RULES, BindingRule)

    @cached_property
    def policy(self) -> Policy:
        assert self.table == POLICIES
        return decode_record(self.record, POLICIES, Policy)

    @property
    def place(self) -> tuple[str, Key]:
        return self.table, self.key

    @property
    def index(self) -> int:
        """The Raft index of its last change."""
        return index_of(self.record)

    @property
    def name(self) -> str:
        """Its name as it may be shown. A binding rule has only an ID."""
        name = str(self.key[0])
        if self.table == TOKENS:
            name = self.token.Name or name
        return plain_line(mask_credentials(name, self.state.mask))

    @property
    def id(self) -> str:
        """The name under which a person accepts this version. A difference from the baseline has the same."""
        return f"{self.table}/{self.name}@{self.index}"

    @property
    def label(self) -> str:
        if self.table == RULES:
            return f"binding rule {self.name[:8]}"
        return f"{'token' if self.table == TOKENS else 'policy'} {self.name}"

    @cached_property
    def policies(self) -> list[str]:
        """The names of a token's own policies."""
        return sorted(self.token.Policies or ())

    @cached_property
    def roles(self) -> list[str]:
        """The names of a token's roles. A recovered role has a new ID, and Nomad ignores a link to a deleted one."""
        records = self.state.records(ROLES)
        keys = [(link.ID,) for link in self.token.Roles or ()]
        return sorted(decode_record(records[key], ROLES, Role).Name for key in keys if key in records)

    @cached_property
    def content(self) -> tuple[object, ...]:
        """What it grants, and to whom. A token or a rule that was brought back has a new ID, and the same content."""
        if self.table == POLICIES:
            return policy_content(self.policy)
        if self.table == RULES:
            return self.rule.AuthMethod, self.rule.Selector, self.rule.BindType, self.rule.BindName
        return self.token.Name, self.token.Type, self.token.Global, tuple(self.policies), tuple(self.roles)

    @property
    def grant(self) -> str:
        """What it grants, in words."""
        if self.table != TOKENS:
            return describe_grant(self.table, self.key, None, self.record, self.state.mask)
        if self.token.is_management:
            return "management"
        parts = [f"policy {name}" for name in self.policies] + [f"role {name}" for name in self.roles]
        return mask_credentials(", ".join(parts), self.state.mask) or "nothing"

    @property
    def is_login(self) -> bool:
        """Whether this is a token with the name and the lifetime that an auth method gives. Nomad marks no login."""
        if self.table != TOKENS or not self.token.expires_at:
            return False
        for method in objects_of(self.state, "acl_auth_methods"):
            has_lifetime = method.fields.get("MaxTokenTTL") == self.fields.get("ExpirationTTL")
            if has_lifetime and _is_login_name(self.token.Name, method.fields):
                return True
        return False

    def is_reduction_of(self, original: AclObject) -> bool:
        """Whether this is what the lock-out makes of a policy."""
        if self.table != POLICIES or original.table != POLICIES or not is_way_in(original.policy):
            return False
        reduction = reduced(original.policy)
        return reduction is not None and policy_content(reduction) == self.content


class Removed(NamedTuple):
    """An object that the lock-out has deleted or reduced."""

    last: AclObject  # as it was at the lock-out
    in_baseline: AclObject | None  # None if it is new

    @property
    def is_changed(self) -> bool:
        return self.in_baseline is not None and self.in_baseline.content != self.last.content

    @property
    def versions(self) -> list[AclObject]:
        """The versions that could come back."""
        if self.in_baseline is not None and self.is_changed:
            return [self.last, self.in_baseline]
        return [self.last]


def _is_login_name(name: str, method: Mapping[str, Any]) -> bool:
    """Whether an auth method names its tokens like this. A format with nothing but claims fits every name."""
    name_format = str(method.get("TokenNameFormat") or _DEFAULT_LOGIN_NAME)
    name_format = name_format.replace("${auth_method_type}", str(method.get("Type")))
    name_format = name_format.replace("${auth_method_name}", str(method.get("Name")))
    fixed_parts = _CLAIM.split(name_format)
    has_own_text = any(map(str.isalnum, "".join(fixed_parts)))
    return has_own_text and fnmatchcase(name, "*".join(map(glob.escape, fixed_parts)))


def policy_content(policy: Policy) -> tuple[object, ...]:
    return policy.Name, policy.Rules, policy.workload


def objects_of(state: Snapshot, table: str) -> Iterator[AclObject]:
    for key, record in state.records(table).items():
        yield AclObject(table, key, bytes(record), state)


def find_object(state: Snapshot | None, table: str, key: Key) -> AclObject | None:
    record = None if state is None else state.records(table).get(key)
    return None if state is None or record is None else AclObject(table, key, bytes(record), state)


def removed_objects(evidence: Sequence[Snapshot], baseline: Snapshot | None, run: str) -> list[Removed]:
    """Return the objects that the lock-out `run` has removed, except its own tokens.

    `evidence` is in order. It has several states if the lock-out was interrupted, and the later ones are half done.
    """
    last: dict[tuple[str, Key], AclObject] = {}
    for state in evidence:
        for table in (TOKENS, RULES, POLICIES):
            for each in objects_of(state, table):
                earlier = last.get(each.place)
                originals = [earlier, find_object(baseline, table, each.key)] if earlier else []
                if not any(original and each.is_reduction_of(original) for original in originals):
                    last[each.place] = each
    removed = []
    for each in last.values():
        if each.table == POLICIES and not is_way_in(each.policy):
            continue
        if each.table == TOKENS and run_of(each.name) == run:
            continue
        removed.append(Removed(each, find_object(baseline, each.table, each.key)))
    return removed


def with_heirs(removed: Sequence[Removed], returned: Container[str]) -> list[Removed]:
    """Merge each object that came back after an earlier lock-out with its copy, which the next one has deleted."""
    merged = {each.last.place: each for each in removed}
    for last, _ in sorted(removed, key=lambda each: each.last.index):
        if last.id not in returned:
            continue
        original = merged[last.place]  # It may be an heir itself.
        contents = [version.content for version in original.versions]
        for heir in merged.values():
            is_later = heir.last.index > (last.state.meta.index or 0)
            if is_later and heir.in_baseline is None and heir.last.content in contents:
                merged[heir.last.place] = Removed(heir.last, original.in_baseline)
                del merged[last.place]
                break
    return list(merged.values())
