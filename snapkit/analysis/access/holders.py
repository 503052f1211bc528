"""Finds the tokens, roles, policies and workloads of a snapshot, and the policies that each of them has.

`Authority` in `authority.py` does the same for a single token, as a server does for each request.

Source: Nomad's nomad/auth/auth.go for tokens and workloads, and lib/auth/binder.go for logins.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from functools import cached_property
from itertools import takewhile
from typing import Any, NamedTuple, TypeVar

import pandas as pd

from snapkit.analysis.access.acl import ANONYMOUS
from snapkit.analysis.access.record_fields import field_of
from snapkit.analysis.access.scopes import MANAGEMENT
from snapkit.errors import NotInSnapshotError, RecordError
from snapkit.snapshot import Snapshot

T = TypeVar("T")

_TABLES = {"token": "acl_tokens", "role": "acl_roles", "policy": "acl_policies"}
DIRECT = "token"  # the source of a policy that a token has itself, and not through a role
_ACLS_OFF = "the snapshot has no token: ACLs were disabled or not bootstrapped, so anyone could do anything"


class Subject(NamedTuple):
    """The kind and ID of something that has permissions.

    Attributes:
        kind: `anonymous` (requests without a token), `policy`, `role`, `token` or `workload` (tasks whose job is named
            in a policy).
        id: The name of a policy, the ID of a role, the AccessorID of a token, or `namespace/job/group/task` for a
            workload.
    """

    kind: str = ANONYMOUS
    id: str = ""


@dataclass(frozen=True, slots=True)
class Holder:
    """A subject with its policies and roles."""

    subject: Subject  # the kind and ID
    name: str  # the name of the token, role, policy or workload
    type: str  # the value in the column Type of `who_could()`
    #: The names of its policies, with the sources of each: `{"deploy": ["token", "role ci"]}` for a token that has it
    #: directly and through a role. Other holders have no sources: `{"deploy": [""]}`.
    policies: Mapping[str, Sequence[str]] = field(default_factory=dict)
    roles: Sequence[str] = ()  # the IDs of its roles
    lost: Sequence[str] = ()  # the roles that are missing from the snapshot
    management: bool = False  # whether it has all permissions
    note: str = ""  # a note that applies to all its permissions
    expires: pd.Timestamp | None = None  # when the token expires; None if never
    created: pd.Timestamp | None = None  # when the token was created; None if unknown
    doubts: Sequence[str] = ()  # reasons why it may have other permissions

    def validity(self, now: pd.Timestamp | None) -> str:
        """Return whether the token was valid at a time: `yes`, `expired` or `not yet`."""
        if now is not None and self.created is not None and self.created > now:
            return "not yet"
        if now is not None and self.expires is not None and self.expires <= now:
            return "expired"
        return "yes"

    def via(self, policy: str) -> str:
        """Return the sources of a policy as text: `token`, or roles."""
        if policy not in self.policies and self.subject.kind == "token":
            return DIRECT  # a management token needs no policy, so `policy` is ""
        return ", ".join(self.policies.get(policy, []))

    def through(self) -> str:
        """Return all policies as text, grouped by the role that grants them."""
        sources = dict.fromkeys(source for sources in self.policies.values() for source in sources)
        texts = []
        for source in sources:
            names = ", ".join(policy for policy, origins in self.policies.items() if source in origins)
            texts.append(f"{source}: {names}" if is_role(source) else names)
        return "; ".join(texts)


class Holders:
    """Everything in a snapshot that has permissions. Each table is read once, and only if it is needed."""

    def __init__(self, snapshot: Snapshot, now: datetime | None) -> None:
        self._snapshot = snapshot
        moment = now or snapshot.meta.created
        # The reference time for token validity, or None if unknown
        self.now = None if moment is None else pd.to_datetime(moment, utc=True)

    def subjects(self) -> Iterator[Subject]:
        """Yield all subjects: anonymous, tokens (oldest first), roles, policies and workloads."""
        yield Subject()
        yield from (Subject("token", id) for id in self.tokens)
        yield from (Subject("role", id) for id in self.roles)
        yield from (Subject("policy", id) for id in self.policies)
        yield from (Subject("workload", id) for id in self._workloads)

    @cached_property
    def all(self) -> list[Holder]:
        return list(filter(None, map(self.find, self.subjects())))

    def named(self, kind: str, id: str) -> Holder:
        """Return the holder of a kind by its ID, an ID prefix, or a unique name."""
        if kind in _TABLES:
            (id,) = self._snapshot.find(_TABLES[kind], id)
        holder = self.find(Subject(kind, id))
        if holder is None:
            kinds = f"The kinds are {ANONYMOUS}, policy, role, token and workload."
            raise NotInSnapshotError(f"There is no {kind} {id!r:.60}.", self._snapshot.meta.source, kinds)
        return holder

    def find(self, subject: Subject) -> Holder | None:
        """Return the holder of a subject; None if it is not in the snapshot."""
        match subject:
            case Subject("anonymous"):
                return self._anonymous()
            case Subject("token", id) if id in self.tokens:
                return self._token(id)
            case Subject("role", id) if id in self.roles:
                return _holder(subject, self._policies_of_role(id), str(self.roles[id].get("Name", "")))
            case Subject("policy", id) if id in self.policies:
                return _holder(subject, [id])
            case Subject("workload", id) if id in self._workloads:
                return _holder(subject, self._workloads[id])
        return None

    @cached_property
    def tokens(self) -> dict[str, Mapping[Any, Any]]:
        frame = self._snapshot.table(
            "acl_tokens", ["Name", "Type", "Policies", "Roles", "ExpirationTime", "CreateTime"]
        )
        frame = frame[~frame.index.duplicated(keep="last")].sort_values("CreateTime", kind="stable")
        return {str(key): row for key, row in frame.to_dict("index").items()}

    @cached_property
    def roles(self) -> dict[str, dict[str, Any]]:
        return {str(role.get("ID", "")): role for role in self._records("acl_roles")}

    @cached_property
    def policies(self) -> dict[str, dict[str, Any]]:
        return {str(policy.get("Name", "")): policy for policy in self._records("acl_policies")}

    def _records(self, table: str) -> Iterator[dict[str, Any]]:
        for record in self._snapshot.objects(table):
            if not isinstance(record, dict):
                raise RecordError(
                    "A record has no fields.", f"table {table}", "`snapkit verify FILE` reports which one."
                )
            yield record

    @cached_property
    def _workloads(self) -> dict[str, list[str]]:
        """The policies of each workload that is named in a policy. A job's policies apply to its groups and tasks."""
        positions = {name: position for position, name in enumerate(self.policies)}
        named: dict[tuple[str, ...], list[str]] = {}  # by `("default", "web")` or with a group and a task
        for name, policy in self.policies.items():
            job = field_of(policy, "JobACL", dict)
            parts = [field_of(job, part, str) for part in ("Namespace", "JobID", "Group", "Task")]
            if workload := tuple(takewhile(bool, parts)):
                named.setdefault(workload, []).append(name)
        policies = {}
        for workload in named:
            owners = (workload[:length] for length in range(1, len(workload) + 1))
            names = (name for owner in owners for name in named.get(owner, ()))
            policies["/".join(workload)] = sorted(names, key=positions.__getitem__)
        return policies

    def _anonymous(self) -> Holder:
        if not self.tokens:
            return Holder(Subject(), "Anonymous Token", ANONYMOUS, management=True, note=_ACLS_OFF)
        return _holder(Subject(), [name for name in self.policies if name == ANONYMOUS], "Anonymous Token")

    def _token(self, accessor: str) -> Holder:
        token = self.tokens[accessor]
        expires, created = (None if pd.isna(token[n]) else token[n] for n in ("ExpirationTime", "CreateTime"))
        roles = list(dict.fromkeys(str(role.get("ID", "")) for role in _members(token, "Roles", dict)))
        policies: dict[str, list[str]] = {name: [DIRECT] for name in _members(token, "Policies", str)}
        for role in roles:
            for name, sources in self._policies_of_role(role).items():
                policies.setdefault(name, []).extend(sources)
        return Holder(
            Subject("token", accessor),
            str(token["Name"]),
            str(token["Type"]),
            policies,
            roles,
            [role for role in roles if role not in self.roles],
            token["Type"] == MANAGEMENT,
            expires=expires,
            created=created,
        )

    def _policies_of_role(self, role: str) -> dict[str, list[str]]:
        """Return the policies of a role, with the role as their source."""
        record = self.roles.get(role, {})
        source = f"role {record.get('Name') or role}"
        return {str(policy.get("Name", "")): [source] for policy in _members(record, "Policies", dict)}

    def logins(self) -> Iterator[Holder]:
        """Yield a holder for each binding rule, with the policies that it grants at login."""
        create_times = self._snapshot.table("acl_binding_rules", ["CreateTime"])["CreateTime"].to_dict()
        for rule in self._records("acl_binding_rules"):
            kind, name = field_of(rule, "BindType", str), field_of(rule, "BindName", str)
            policies: dict[str, list[str]] = {}
            doubts, note = [], "anyone who logs in with this auth method"
            if "${" in name:  # for example the user's team
                doubts = [f"the name of the {kind} depends on the login ({name})"]
            elif kind == "policy":
                policies = {name: [""]}
            elif kind == "role":
                ids = (id for id, role in self.roles.items() if role.get("Name") == name)
                policies = self._policies_of_role(next(ids, ""))
            if selector := field_of(rule, "Selector", str):
                note += f" and matches the selector {selector}"
            created = create_times.get(rule.get("ID"))
            yield Holder(
                Subject("login", str(rule.get("ID", ""))),
                f"auth method {rule.get('AuthMethod')}",
                "login",
                policies,
                management=kind == MANAGEMENT,
                note=note,
                created=None if pd.isna(created) else created,
                doubts=doubts,
            )


def is_role(source: str) -> bool:
    """Whether a source in `Holder.policies` is a role."""
    return source not in (DIRECT, "")


def _holder(subject: Subject, policies: Iterable[str], name: str | None = None) -> Holder:
    """Return a holder other than a token. The name defaults to its ID."""
    return Holder(subject, subject.id if name is None else name, subject.kind, {policy: [""] for policy in policies})


def _members(record: Mapping[str, Any], name: str, kind: type[T]) -> list[T]:
    """Return the items of a list in a record, after a check of their type."""
    # field_of() checks each as if it were the field itself, so that an error names the record.
    return [field_of({**record, name: member}, name, kind) for member in field_of(record, name, list)]
