"""Reads from a live cluster what gives access without a token, and which regions share its ACLs."""

from __future__ import annotations

from typing import Any, NamedTuple
from urllib.parse import quote

from snapkit.client.client import Client
from snapkit.runbooks.lock_out.reduction import is_way_in, reduced


class WayIn(NamedTuple):
    """A binding rule or a policy that the lock-out deletes or reduces."""

    kind: str
    name: str
    api_path: str
    reduced: dict[str, Any] | None = None  # the policy that replaces it. None: it is deleted


def ways_in(client: Client) -> list[WayIn]:
    """Return what could create or read a new token. An auth method grants nothing without its binding rules."""
    found = []
    rules = client.find("/v1/acl/binding-rules")  # Nomad 1.4 has no logins.
    for rule in (rules.value or ()) if rules else ():
        name = f"{rule['ID'][:8]} of {rule['AuthMethod']}"
        found.append(WayIn("binding rule", name, f"/v1/acl/binding-rule/{rule['ID']}"))
    for policy in live_policies(client):
        if is_way_in(policy):
            found.append(WayIn("policy", policy["Name"], policy_path(policy["Name"]), reduced(policy)))
    return found


def live_policies(client: Client) -> list[dict[str, Any]]:
    """Return the policies with their rules."""
    stubs = client.get("/v1/acl/policies").value or ()
    responses = [client.find(policy_path(stub["Name"])) for stub in stubs]
    return [response.value for response in responses if response]


def policy_path(name: str) -> str:
    return f"/v1/acl/policy/{quote(name, safe='')}"


def known_regions(client: Client) -> list[str]:
    """Return this region and the others. `/v1/regions` omits those that are down."""
    regions = {(member.get("Tags") or {}).get("region") for member in client.members()}
    config = client.get("/v1/agent/self").value.get("config") or {}
    regions.add((config.get("Server") or {}).get("AuthoritativeRegion"))
    return sorted(filter(None, regions))
