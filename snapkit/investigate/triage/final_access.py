"""Tells whether the access that a write granted or removed is granted in the end.

The end is the last snapshot, or a later write in the Raft log. Triage must not call such access temporary, and must
not hide access that was.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator, Mapping
from functools import cache
from typing import Any, NamedTuple

from snapkit._internal.raftlog.verbs import Verb
from snapkit._internal.schema.codec import Buffer
from snapkit.analysis.access.acl import Acl, matches
from snapkit.analysis.access.acl_lines import attached_workload
from snapkit.analysis.access.grant import Target
from snapkit.analysis.access.permission_changes import compare_acls
from snapkit.analysis.actions import Action
from snapkit.analysis.records.changed_fields import noun
from snapkit.analysis.records.packed import Key, json_of
from snapkit.investigate.triage.acl_records import as_role, as_token
from snapkit.investigate.triage.action_index import ClusterActions
from snapkit.investigate.triage.permission_indicators import Permission, acl_of

#: The fields by which an object is recognized if it is created again with a new ID.
_IDENTITY = {"acl_roles": ("Name",), "acl_binding_rules": ("AuthMethod", "BindType", "BindName")}
#: The settings of an auth method that accept any value if they are empty.
_BOUNDS = ("BoundAudiences", "BoundIssuer")
#: Those of its settings that decide whom it trusts, and that accept nothing if they are empty.
_TRUST = ("JWTValidationPubKeys", "JWKSURL", "OIDCDiscoveryURL", "OIDCClientID", "ClaimMappings", "ListClaimMappings")


class _Access(NamedTuple):
    """What one version of an ACL object grants."""

    acl: Acl
    #: The other ways in, such as a workload or a trusted key. Each is a kind and its conditions, which all must hold.
    ways: frozenset[tuple[str, frozenset[str]]] = frozenset()
    is_management: bool = False


class _Gain(NamedTuple):
    kind: str  # a scope with a capability, or the kind of a way in
    target: Target = Target("")
    conditions: frozenset[str] = frozenset()
    is_write: bool = False

    def overlaps(self, other: _Gain) -> bool:
        if self.kind != other.kind:
            return False
        if not (self.conditions <= other.conditions or other.conditions <= self.conditions):
            return False
        pairs = zip(self.target, other.target, strict=True)
        return all(matches(ours, theirs) or matches(theirs, ours) for ours, theirs in pairs)


class LastingAccess:
    """Compares the writes to the ACL objects of one cluster with the final state of these objects."""

    def __init__(self, cluster: ClusterActions) -> None:
        self._cluster = cluster
        self._deletions = {creation: deletion for deletion, creation in cluster.recreations.items()}
        self._final_records = cache(self._find_final_records)
        self._by_identity = cache(self._index_by_identity)
        self._access = cache(self._find_access)
        self._gains = cache(self._find_gains)

    def gain_lasts(self, write: Action) -> bool:
        """Whether some of the access that a write granted is granted in the end."""
        return _is_comparable(write) and bool(self._lasting_gains(write, write.before, write.after))

    def loss_is_back(self, write: Action) -> bool:
        """Whether some of the access that a write removed is granted in the end."""
        return _is_comparable(write) and bool(self._lasting_gains(write, write.after, write.before))

    def write_access_is_back(self, write: Action) -> bool:
        """Whether some of the write access that a write removed is granted in the end."""
        return _is_comparable(write) and any(
            gain.is_write for gain in self._lasting_gains(write, write.after, write.before)
        )

    def is_only_a_return(self, write: Action) -> bool:
        """Whether a revert, or the deletion of a new object, ended no temporary access, and left some granted."""
        if not _is_comparable(write):
            return False
        if write.is_revert:
            # Access that the object had at first was not temporary, even if this write removed it.
            ended = self._ended_gains(write, write.after, write.before)
            was_temporary = _overlapping_gains(
                ended, self._gains(write.table, self._first_version(write), write.before)
            )
            return not was_temporary and (self.gain_lasts(write) or self.loss_is_back(write))
        deletion = self._cluster.deletion_after(write, write.table, write.key)
        if write.action != Verb.CREATED or deletion is None or not self.gain_lasts(write):
            return False
        return not any(self._ended_gains(write, None, version) for version in (write.after, deletion.before))

    def leaves_access(self, write: Action) -> bool:
        """Whether all that a write granted is granted in the end or, if it granted nothing, some of what it removed."""
        if not _is_comparable(write):
            return False
        if self._gains(write.table, write.before, write.after):
            return self.gain_lasts(write) and not self._ended_gains(write, write.before, write.after)
        return self.loss_is_back(write)

    def earlier_removal(self, write: Action) -> Action | None:
        """Return the last write that had removed access which this one granted, and which is granted in the end."""
        if not _is_comparable(write):
            return None
        if write.before is None:
            # A tool can replace an object by deleting it, so the deletion only counts if a snapshot shows its effect.
            deletion = self._deletions.get(write)
            earlier = [deletion] if deletion is not None and deletion.between[1] <= write.between[0] else []
        else:
            history = self._cluster.history.get((write.table, write.key), ())
            earlier = [each for each in history if each.latest_index < write.latest_index]
        lasting = self._lasting_gains(write, write.before, write.after) if earlier else []
        if not lasting:
            return None
        for each in filter(_is_comparable, reversed(earlier)):
            if each.before and _overlapping_gains(lasting, self._gains(write.table, each.after, each.before)):
                return each
        return None

    def remaining_lines(self, write: Action) -> list[str]:
        """Return what the object of a write grants in the end, and did not grant at first."""
        if not _is_comparable(write):
            return []
        first = self._first_version(write) if write.before else None
        lines = []
        for final in self._final_versions(write):
            if not self._gains(write.table, first, final):
                continue
            grants = compare_acls(self._access(write.table, first).acl, self._access(write.table, final).acl).gained
            lines += [grant.line("Still allowed", self._cluster.mask) for grant in grants]
            if not grants:
                lines.append(f"In the end, the {noun(write.table)} still grants access that it did not grant at first.")
        if lines and write.before is None:
            lines.insert(0, f"Another {noun(write.table)} has taken its place.")
        return list(dict.fromkeys(lines))

    def _first_version(self, write: Action) -> bytes | None:
        """Return the version of an object at the baseline, or else its first one."""
        history = self._cluster.history.get((write.table, write.key), ())
        baseline = self._cluster.baseline if self._cluster.is_recent(write) else 0
        start = bisect_right(history, baseline, key=lambda each: each.latest_index)
        first = next(filter(_is_comparable, history[start:]), write)
        return first.before or first.after

    def _ended_gains(self, write: Action, without: bytes | None, with_it: bytes | None) -> list[_Gain]:
        """Return the access that only the second of two versions grants, as far as the final version does not."""
        gains = self._gains(write.table, without, with_it)
        for final in self._final_versions(write):
            gains = _overlapping_gains(gains, self._gains(write.table, final, with_it))
        return gains

    def _lasting_gains(self, write: Action, without: bytes | None, with_it: bytes | None) -> list[_Gain]:
        """Return the access that only the second of two versions grants, as far as the final version does too."""
        gains = self._gains(write.table, without, with_it)
        if not gains:
            return []
        final = [gain for record in self._final_versions(write) for gain in self._gains(write.table, without, record)]
        return _overlapping_gains(gains, final)

    # -- the final state

    def _final_versions(self, write: Action) -> list[bytes]:
        """Return the final version of the object of a write, or else the objects that have replaced it."""
        if final := self._final_records(write.table).get(write.key):
            return [bytes(final)]
        if write.table not in _IDENTITY:
            return []
        record = write.after or write.before
        successors = self._by_identity(write.table).get(_identifying_fields(write.table, record), {})
        if write.table == "acl_roles":
            return list(successors.values())
        # Many rules bind the same name. Only a new one for some of the same logins replaces another.
        new = [each for key, each in successors.items() if (write.table, key) in self._cluster.created]
        return [each for each in new if _overlapping_gains(self._login_gains(record), self._login_gains(each))]

    def _login_gains(self, rule: bytes | None) -> list[_Gain]:
        return [gain for gain in self._gains("acl_binding_rules", None, rule) if gain.kind.startswith("login ")]

    def _find_final_records(self, table: str) -> Mapping[Key, Buffer]:
        records = dict(self._cluster.remaining(table))
        last_index = self._cluster.series.indexes[-1]
        for action in self._cluster.all_actions:
            if action.table != table or action.latest_index <= last_index or action.doubt:
                continue
            if action.action in (Verb.DELETED, Verb.COLLECTED):
                records.pop(action.key, None)
            elif action.after is not None:
                records[action.key] = action.after
        return records

    def _index_by_identity(self, table: str) -> Mapping[tuple[str, ...], Mapping[Key, bytes]]:
        records: dict[tuple[str, ...], dict[Key, bytes]] = {}
        for key, record in self._final_records(table).items():
            records.setdefault(_identifying_fields(table, bytes(record)), {})[key] = bytes(record)
        return records

    # -- the access of one version

    def _find_gains(self, table: str, before: bytes | None, after: bytes | None) -> list[_Gain]:
        was, now = self._access(table, before), self._access(table, after)
        gains = []
        for kind, conditions in now.ways:
            if not any(kind == old_kind and old <= conditions for old_kind, old in was.ways):
                gains.append(_Gain(kind, conditions=conditions))
        if was.is_management:
            return gains
        if now.is_management:
            gains.append(_Gain("management"))
        for grant in compare_acls(was.acl, now.acl).gained:
            target = Target(grant.name, grant.path)
            for capability in grant.capabilities:
                is_write = Permission(grant.scope, grant.name, capability).is_write
                gains.append(_Gain(f"{grant.scope} {capability}", target, is_write=is_write))
        return gains

    def _find_access(self, table: str, record: bytes | None) -> _Access:
        if record is None:
            return _Access(acl_of())
        if table == "acl_policies":
            workload = attached_workload(record)
            return _Access(acl_of(record), frozenset({(workload, frozenset[str]())} if workload else ()))
        if table == "acl_roles":
            return _Access(self._final_acl(as_role(record).policy_names))
        if table == "acl_tokens":
            token = as_token(record)
            roles = [self._final_records("acl_roles").get((link.ID,)) for link in token.Roles or ()]
            names = {*(token.Policies or ()), *(name for role in roles for name in as_role(role).policy_names)}
            return _Access(self._final_acl(names), is_management=token.is_management)
        if table == "acl_binding_rules":
            return self._of_binding_rule(json_of(table, record))
        return _Access(acl_of(), frozenset(_ways_of_auth_method(json_of(table, record))))

    def _of_binding_rule(self, rule: Mapping[str, Any]) -> _Access:
        name = str(rule.get("BindName") or "")
        selector = str(rule.get("Selector") or "")
        ways = {(f"login {rule.get('AuthMethod')}", terms) for terms in _split_selector(selector)}
        policies = {name} if rule.get("BindType") == "policy" else set()
        if rule.get("BindType") == "role":
            for role in self._by_identity("acl_roles").get((name,), {}).values():
                policies |= as_role(role).policy_names
        if "${" in name:  # A claim of the login completes the name.
            ways.add((f"{rule.get('BindType')} {name}", frozenset()))
        is_management = rule.get("BindType") == "management"
        return _Access(self._final_acl(policies), frozenset(ways), is_management)

    def _final_acl(self, names: set[str]) -> Acl:
        """Return what some policies grant in the end. One that does not exist grants nothing."""
        records = (self._final_records("acl_policies").get((name,)) for name in sorted(names))
        return acl_of(*(bytes(record) for record in records if record is not None))


def _is_comparable(write: Action) -> bool:
    """Whether an action is on an ACL object, and the versions before and after it are known."""
    if not write.changes_permissions or not write.key:
        return False
    if write.action == Verb.DELETED:
        return write.before is not None
    return write.after is not None and (write.before is not None or write.action == Verb.CREATED)


def _overlapping_gains(gains: list[_Gain], others: list[_Gain]) -> list[_Gain]:
    same = set(others)
    return [gain for gain in gains if gain in same or any(map(gain.overlaps, others))]


def _identifying_fields(table: str, record: bytes | None) -> tuple[str, ...]:
    fields = json_of(table, record)
    return tuple(str(fields.get(name) or "") for name in _IDENTITY[table])


def _split_selector(selector: str) -> list[frozenset[str]]:
    """Return the terms of each alternative in a selector. One with parentheses counts as a single term."""
    selector = " ".join(selector.split())
    if "(" in selector:
        return [frozenset({selector})]
    return [frozenset(filter(None, alternative.split(" and "))) for alternative in selector.split(" or ")]


def _ways_of_auth_method(method: Mapping[str, Any]) -> Iterator[tuple[str, frozenset[str]]]:
    config = method.get("Config")
    if not isinstance(config, dict):
        return
    for name in (*_BOUNDS, *_TRUST):
        value = config.get(name) or []
        values = value.items() if isinstance(value, dict) else value if isinstance(value, list) else [value]
        yield from ((name, frozenset({str(each)})) for each in values)
        if not values and name in _BOUNDS:
            yield name, frozenset()
    if method.get("TokenLocality") == "global":
        yield "global tokens", frozenset()
