"""What a restore means for the objects that the authoritative region replicates to the others.

A secondary's leader compares all of them when it takes office, and after a restore of its own region. Later it fetches
only the changes with a higher index, so it misses a restore of the authoritative region.
Source: diffACLPolicies() and its siblings in nomad/leader.go.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from snapkit._internal.model.acl import Token
from snapkit._internal.model.decoding import decoded
from snapkit._internal.model.responses import ReplicatedStub
from snapkit.analysis.records.packed import REPLICATED
from snapkit.client.client import Client
from snapkit.client.cluster_errors import ClusterError, ServerError
from snapkit.client.typed_reads import find_as
from snapkit.findings import Finding
from snapkit.restore.messages import CHECKS
from snapkit.restore.planning.preflight_inputs import PreflightInputs
from snapkit.snapshot import Snapshot

REGION_DIFFERS = "check.region-differs"
REGION_UNREAD = "check.region-unread"
_LISTS = {
    "policies": "/v1/acl/policies",
    "global tokens": "/v1/acl/tokens",
    "roles": "/v1/acl/roles",
    "auth methods": "/v1/acl/auth-methods",
    "binding rules": "/v1/acl/binding-rules",
    "namespaces": "/v1/namespaces",
    "node pools": "/v1/node/pools",
}


def is_replicated(table: str, key: tuple[str, ...], *states: Snapshot) -> bool:
    """Whether a secondary region gets this object of some states from the authoritative one."""
    if table != "acl_tokens":
        return table in REPLICATED
    for state in states:
        if (token := state.records(table).get(key)) is not None:
            return (decoded(token, Token) or Token()).Global
    return False


def federation_findings(inputs: PreflightInputs) -> Iterator[Finding]:
    if len(inputs.regions) < 2:
        return
    subject = f"{inputs.authoritative} is" if inputs.authoritative else "The agent does not report which one is"
    current = inputs.region or "one of them"
    message = f"The regions are {', '.join(inputs.regions)}. {subject} authoritative. This is {current}."
    advice = ""
    if inputs.is_secondary:
        advice = (
            "Replication overwrites the restored ACLs, namespaces and node pools, except local tokens. "
            "Until it does, revoked global tokens of the backup are valid here"
        )
    elif inputs.followers:
        advice = "A region that replicates from this one keeps its newer ACLs until its leader restarts"
    yield CHECKS["preflight.federation"].finding("the regions", message, advice)


def compare_regions(client: Client, followers: Iterable[str]) -> Iterator[Finding]:
    """Yield a finding for each region that is not known to have the replicated objects of the client's region."""
    for region in followers:
        place = f"region {region}"
        try:
            differing = [name for name, path in _LISTS.items() if _differs_from_region(client, path, region)]
        except ClusterError as error:
            reason = error.message.rstrip(".")
            yield CHECKS[REGION_UNREAD].finding(place, f"Its ACLs were not compared ({reason}).")
            continue
        if differing:
            yield CHECKS[REGION_DIFFERS].finding(place, f"These differ from the restored ones: {', '.join(differing)}.")


def _differs_from_region(client: Client, path: str, region: str) -> bool:
    return _fetch_global_stubs(client, path, client.region) != _fetch_global_stubs(client, path, region)


def _fetch_global_stubs(client: Client, path: str, region: str | None) -> set[ReplicatedStub]:
    try:
        stubs = find_as(client, path, list[ReplicatedStub], region=region)  # Older releases lack some lists.
    except ServerError:  # After a restart in the other region, the first request fails on the old connection.
        stubs = find_as(client, path, list[ReplicatedStub], region=region)
    return {stub for stub in stubs or () if stub.Global}
