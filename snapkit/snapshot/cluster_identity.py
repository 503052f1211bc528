"""Decides whether two states belong to the same cluster.

A cluster ID is not enough: a restore copies it, so a standby has the ID of its source, and new servers change theirs.
An address proves nothing: a tunnel or a load balancer can lead anywhere. But each server creates a random ID in its
data directory, and a restore does not change which servers Raft has.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal, TypeAlias

from snapkit.archive.model import server_ids as server_ids

Sameness: TypeAlias = Literal["same", "different", "unknown"]


@dataclass(frozen=True, slots=True)
class ClusterIdentity:
    """What identifies a cluster at one moment. Unknown parts are empty."""

    cluster_id: str = ""
    region: str = ""
    servers: frozenset[str] = frozenset()  # the IDs of the servers in Raft's configuration


def compare(one: ClusterIdentity, other: ClusterIdentity) -> Sameness:
    """Return whether these are the same cluster.

    The same cluster ID on other servers is `unknown`: they are a clone, or have replaced the first ones. To tell these
    apart, `lineages.py` needs more backups.
    """
    if one.servers & other.servers:
        return "same"
    if _known_and_different(one.cluster_id, other.cluster_id) or _known_and_different(one.region, other.region):
        return "different"
    return "unknown"


def _known_and_different(one: str, other: str) -> bool:
    return bool(one and other) and one != other
