"""Reads from a live cluster what gives access without a token, and which regions share its ACLs."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple
from urllib.parse import quote

from snapkit.analysis.access.acl import ANONYMOUS, Acl
from snapkit.analysis.access.rules import DENY, parse_rules
from snapkit.client.client import Client
from snapkit.errors import SnapshotError


class WayIn(NamedTuple):
    """A binding rule or a policy that the lock-out deletes."""

    kind: str
    name: str
    api_path: str


def ways_in(client: Client) -> list[WayIn]:
    """Return what could create or read a new token. An auth method grants nothing without its binding rules."""
    found = []
    rules = client.find("/v1/acl/binding-rules")  # Nomad 1.4 has no logins.
    for rule in (rules.value or ()) if rules else ():
        name = f"{rule['ID'][:8]} of {rule['AuthMethod']}"
        found.append(WayIn("binding rule", name, f"/v1/acl/binding-rule/{rule['ID']}"))
    for stub in client.get("/v1/acl/policies").value or ():
        path = f"/v1/acl/policy/{quote(stub['Name'], safe='')}"
        policy = client.find(path)
        if policy and is_way_in(policy.value):
            found.append(WayIn("policy", stub["Name"], path))
    return found


def is_way_in(policy: Mapping[str, Any]) -> bool:
    """Whether a policy is `anonymous`, or grants a job more than variables. A task dies without its variables."""
    if policy.get("Name") == ANONYMOUS:
        return True
    if not any((policy.get("JobACL") or {}).values()):
        return False
    try:
        acl = Acl([parse_rules(policy.get("Rules") or "")])
    except SnapshotError:  # Nomad has accepted these rules, so they may grant anything.
        return True
    capabilities: set[str] = set()
    for scope, grants in acl.grants.items():
        if scope != "variable":
            capabilities.update(*grants.by_name.values())
    return bool(capabilities - {DENY})


def known_regions(client: Client) -> list[str]:
    """Return this region and the others. `/v1/regions` omits those that are down."""
    regions = {(member.get("Tags") or {}).get("region") for member in client.members()}
    config = client.get("/v1/agent/self").value.get("config") or {}
    regions.add((config.get("Server") or {}).get("AuthoritativeRegion"))
    return sorted(filter(None, regions))
