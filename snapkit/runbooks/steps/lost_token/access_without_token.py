"""Reads from a live cluster what gives access without a token, and which regions share its ACLs."""

from __future__ import annotations

from typing import Any, Literal, NamedTuple
from urllib.parse import quote

from snapkit._internal.model.acl import BindingRule, Policy
from snapkit._internal.model.servers import AgentSelf
from snapkit.client.client import Client
from snapkit.client.typed_reads import get_as, incomplete_response, parse_response
from snapkit.runbooks.steps.live_servers import gossip_members
from snapkit.runbooks.steps.lost_token.old_releases import BINDING_RULES_SINCE, list_if_supported
from snapkit.runbooks.steps.lost_token.policy_reduction import is_way_in, policy_body, reduced

_RULES_PATH = "/v1/acl/binding-rules"
_POLICIES_PATH = "/v1/acl/policies"


class WayIn(NamedTuple):
    """A binding rule or a policy that the lock-out deletes or reduces."""

    kind: Literal["binding rule", "policy"]
    name: str
    api_path: str
    reduced: dict[str, Any] | None = None  # the policy that replaces it. None: it is deleted


class LivePolicy(NamedTuple):
    policy: Policy
    fields: dict[str, Any]  # the whole response, from which the policy is written back


def ways_in(client: Client) -> list[WayIn]:
    """Return what could create or read a new token. An auth method grants nothing without its binding rules."""
    found = []
    for rule in list_if_supported(client, _RULES_PATH, list[BindingRule], BINDING_RULES_SINCE):
        if not rule.ID:
            raise incomplete_response(client, _RULES_PATH, "the ID of a binding rule")
        name = f"{rule.ID[:8]} of {rule.AuthMethod or 'an unknown auth method'}"
        found.append(WayIn("binding rule", name, f"/v1/acl/binding-rule/{rule.ID}"))
    for policy, fields in live_policies(client):
        if is_way_in(policy):
            reduction = reduced(policy)
            body = None if reduction is None else policy_body(fields, reduction.Rules)
            found.append(WayIn("policy", policy.Name, policy_path(policy.Name), body))
    return found


def live_policies(client: Client) -> list[LivePolicy]:
    """Return the policies with their rules. One without a name is an error, because it could be a way in."""
    policies = []
    for stub in get_as(client, _POLICIES_PATH, list[Policy]):
        if not stub.Name:
            raise incomplete_response(client, _POLICIES_PATH, "the name of a policy")
        path = policy_path(stub.Name)
        response = client.find(path)
        if response is None:  # It has just been deleted.
            continue
        policy = parse_response(client, path, response.value, Policy)
        if not policy.Name:
            raise incomplete_response(client, path, "the name of the policy")
        policies.append(LivePolicy(policy, response.value))
    return policies


def policy_path(name: str) -> str:
    return f"/v1/acl/policy/{quote(name, safe='')}"


def known_regions(client: Client) -> list[str]:
    """Return this region and the others. `/v1/regions` omits those that are down."""
    regions = {member.region for member in gossip_members(client)}
    agent = get_as(client, "/v1/agent/self", AgentSelf)
    regions.add(agent.config.Server.AuthoritativeRegion)
    return sorted(filter(None, regions))
