"""Tokens, policies, roles and logins. Source: nomad/structs/acl.go in Nomad."""

from __future__ import annotations

import msgspec

from snapkit._internal.model.decoding import NIL, nanoseconds


class AclLink(msgspec.Struct, gc=False):
    """The reference of a token to a role, or of a role to a policy."""

    ID: str = ""
    Name: str = ""


class Token(msgspec.Struct, gc=False):
    AccessorID: str = ""
    SecretID: str = ""
    Name: str = ""
    Type: str = ""
    Global: bool = False
    Policies: list[str] | None = None
    Roles: list[AclLink] | None = None
    CreateIndex: int = 0
    ExpirationTime: msgspec.Raw = NIL
    CreateTime: msgspec.Raw = NIL

    def __repr__(self) -> str:
        return f"<Token {self.AccessorID}>"  # without the secret

    @property
    def is_management(self) -> bool:
        return self.Type == "management"

    @property
    def expires_at(self) -> int:
        """The time at which it expires, in Unix nanoseconds; 0 for never."""
        return nanoseconds(self.ExpirationTime)

    def is_expired(self, now: int) -> bool:
        """Whether it has expired at a time in Unix nanoseconds (ACLToken.IsExpired)."""
        return 0 < self.expires_at < now


class Role(msgspec.Struct, gc=False):
    Policies: list[AclLink] | None = None
    Name: str = ""

    @property
    def policy_names(self) -> set[str]:
        return {link.Name for link in self.Policies or ()}


class AttachedTasks(msgspec.Struct, frozen=True, gc=False):
    """The tasks that a policy is attached to. An empty field matches all."""

    Namespace: str = ""
    JobID: str = ""
    Group: str = ""
    Task: str = ""


class Policy(msgspec.Struct, gc=False):
    Rules: str = ""
    JobACL: AttachedTasks | None = None
    Name: str = ""

    @property
    def workload(self) -> AttachedTasks:
        """The tasks that it is attached to. For a policy of tokens, all fields are empty."""
        return self.JobACL or AttachedTasks()

    @property
    def is_attached(self) -> bool:
        """Whether it is attached to a workload."""
        return self.workload != AttachedTasks()

    def shares_a_job_with(self, other: Policy) -> bool:
        """Whether both are attached to the same job. One without a job ID applies to its whole namespace."""
        ours, theirs = self.workload, other.workload
        if not ours.Namespace or ours.Namespace != theirs.Namespace:
            return False
        return not ours.JobID or not theirs.JobID or ours.JobID == theirs.JobID


class AuthMethod(msgspec.Struct, gc=False):
    Name: str = ""
    Type: str = ""


class BindingRule(msgspec.Struct, gc=False):
    AuthMethod: str = ""
    BindType: str = ""
    BindName: str = ""
    Selector: str = ""
    ID: str = ""
