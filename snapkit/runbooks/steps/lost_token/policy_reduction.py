"""Reduces the policy of a job to its variables, without which Nomad kills the tasks that read them.

A reduced policy never allows anything that the original did not, whichever policies it is combined with. So it keeps
each denial, and each labelled block: a block without capabilities still overrides a wildcard of another policy.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from typing import Any

import msgspec

from snapkit._internal.model.acl import Policy
from snapkit._internal.model.policy_parser import DENY, LABELLED, UNLABELLED, Rules, parse_rules
from snapkit.analysis.access.acl import ANONYMOUS, Acl
from snapkit.errors import SnapshotError


def rules_of(policy: Policy) -> Rules | None:
    """Return the parsed rules of a policy, or None if snapkit can't parse them."""
    try:
        return parse_rules(policy.Rules, skip_leading_slash=True)
    except SnapshotError:
        return None


def is_way_in(policy: Policy) -> bool:
    """Whether a policy is `anonymous`, or may grant a job more than variables."""
    if policy.Name == ANONYMOUS:
        return True
    if not policy.is_attached:
        return False
    rules = rules_of(policy)
    if rules is None:  # Nomad has accepted these rules, so they may grant anything.
        return True
    capabilities: set[str] = set()
    for scope, grants in Acl([rules]).grants.items():
        if scope != "variable":
            capabilities.update(*grants.by_name.values())
    return bool(capabilities - {DENY})


def reduced(policy: Policy) -> Policy | None:
    """Return the reduced form of a policy. None if the policy can only be deleted."""
    rules = rules_of(policy)
    if rules is None or policy.Name == ANONYMOUS:
        return None
    lines = [*_labelled_blocks(rules), *_unlabelled_denials(rules)]
    text = "".join(f"{line}\n" for line in lines)
    return msgspec.structs.replace(policy, Rules=text)


def policy_body(fields: Mapping[str, Any], rules: str) -> dict[str, Any]:
    """Return the request that writes a policy with these rules. `JobACL` keeps fields that snapkit does not know."""
    return {name: fields.get(name) for name in ("Name", "Description", "JobACL")} | {"Rules": rules}


def _labelled_blocks(rules: Rules) -> Iterator[str]:
    for key, scope in LABELLED.items():
        for block in rules[key] or ():
            denials = [DENY] if DENY in (block["Capabilities"] or ()) else []
            yield f"{scope} {_quote_hcl(block['Name'])} {{"
            yield f"  capabilities = {json.dumps(denials)}"
            if paths := (block.get("Variables") or {}).get("Paths"):
                yield "  variables {"
                for path in paths:
                    capabilities = json.dumps(path["Capabilities"] or [])
                    yield f"    path {_quote_hcl(path['PathSpec'])} {{ capabilities = {capabilities} }}"
                yield "  }"
            yield "}"


def _unlabelled_denials(rules: Rules) -> Iterator[str]:
    for scope in UNLABELLED:
        block = rules[scope.title()]
        if block is None:
            continue
        # For plugins, the level `write` allows nothing, and overrides the `read` of another policy.
        if block["Policy"] == DENY or (scope, block["Policy"]) == ("plugin", "write"):
            yield f'{scope} {{ policy = "deny" }}'
        elif DENY in (block.get("Capabilities") or ()):
            yield f'{scope} {{ capabilities = ["deny"] }}'


def _quote_hcl(label: str) -> str:
    """Return a string of HCL. Its parser does not unescape what follows `${`, and reserves one character."""
    text = json.dumps(label, ensure_ascii=False)
    return text.replace("$", r"\u0024").replace("\ue123", r"\ue123")
