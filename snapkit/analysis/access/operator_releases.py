"""Says on which releases a policy can allow saving snapshots and managing root keys.

Before Nomad 1.11.3, both need a management token, whatever a policy's `operator` block has.

Source: Nomad's acl/policy.go, nomad/operator_endpoint.go and nomad/keyring_endpoint.go.
"""

from __future__ import annotations

from snapkit.snapshot.release import allows

SINCE = "1.11.3"
_LAST_WITHOUT = "1.11.2"
LATE_CAPABILITIES = frozenset(("snapshot-save", "keyring-read", "keyring-rotate", "keyring-delete"))


def grants_late_capabilities(version_range: str) -> bool | None:
    """Whether policies grant `LATE_CAPABILITIES` on all releases in a range. None if they do only on some."""
    bounds = version_range.split(",")
    if any(bound.startswith(">") and not allows(bound, _LAST_WITHOUT) for bound in bounds):
        return True
    if any(bound.startswith("<") and not allows(bound, SINCE) for bound in bounds):
        return False
    return None
