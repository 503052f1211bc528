"""Decides whether two states belong to the same cluster.

A cluster ID is not enough: a restore copies it, so a standby has the ID of its source, and new servers change theirs.
An address proves nothing: a tunnel or a load balancer can lead anywhere. But each server creates a random ID in its
data directory, and a restore does not change which servers Raft has.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Iterable, Mapping
from dataclasses import dataclass
from itertools import pairwise
from typing import Any, Generic, Literal, TypeAlias, TypeVar

Sameness: TypeAlias = Literal["same", "different", "unknown"]
K = TypeVar("K", bound=Hashable)


@dataclass(frozen=True, slots=True)
class ClusterIdentity:
    """What identifies a cluster at one moment. Unknown parts are empty."""

    cluster_id: str = ""
    region: str = ""
    servers: frozenset[str] = frozenset()  # the IDs of the servers in Raft's configuration
    time: float | None = None  # in seconds since 1970


def server_ids(servers: Iterable[Mapping[str, Any]] | None) -> frozenset[str]:
    """Return the IDs in a Raft configuration. Raft protocol 2 uses addresses as IDs, which identify nothing."""
    return frozenset(str(each["ID"]) for each in servers or () if each.get("ID") not in (None, "", each.get("Address")))


def compare(one: ClusterIdentity, other: ClusterIdentity) -> Sameness:
    """Return whether these are the same cluster.

    The same cluster ID on other servers is `unknown`: they are a clone, or have replaced the first ones. To tell these
    apart, `lineages()` needs more moments.
    """
    if one.servers & other.servers:
        return "same"
    if _differ(one.cluster_id, other.cluster_id) or _differ(one.region, other.region):
        return "different"
    return "unknown"


def _differ(one: str, other: str) -> bool:
    return bool(one and other) and one != other


@dataclass(frozen=True, slots=True)
class Generation(Generic[K]):
    """The moments of a cluster that are linked by common servers. Servers may be replaced one at a time."""

    keys: tuple[K, ...]  # oldest first
    times: tuple[float, ...]  # their times
    latest: ClusterIdentity


@dataclass(frozen=True, slots=True, eq=False)
class Lineage(Generic[K]):
    """One cluster over time. A new generation begins if no server remains, as after a total loss."""

    generations: list[Generation[K]]  # oldest first

    @property
    def keys(self) -> list[K]:
        """The keys of all its moments, oldest first."""
        return [key for generation in self.generations for key in generation.keys]

    @property
    def maybe_running(self) -> list[Generation[K]]:
        """The earlier generations that may still run: the first backups of a clone look like those of a successor.

        One has ended if two later moments exist, and it has missed its own schedule.
        """
        times = [time for generation in self.generations for time in generation.times]
        later = len(times)
        uncertain = []
        for generation in self.generations[:-1]:
            later -= len(generation.times)
            intervals = [second - first for first, second in pairwise(generation.times)]
            next_due = generation.times[-1] + max(intervals[-1:], default=0)
            if later < 2 or times[-1] <= next_due:
                uncertain.append(generation)
        return uncertain


def lineages(moments: Mapping[K, ClusterIdentity]) -> list[Lineage[K]]:
    """Group moments, such as backups, into clusters. Those without servers or without a time are in no group.

    Under one cluster ID, generations that follow each other in time are one cluster, and generations that overlap are
    two. A generation that could continue several clusters continues none.
    """
    by_cluster_id: dict[str, dict[K, ClusterIdentity]] = defaultdict(dict)
    for key, moment in moments.items():
        if moment.servers and moment.time is not None:
            by_cluster_id[moment.cluster_id][key] = moment
    return [lineage for group in by_cluster_id.values() for lineage in _chained(_generations(group))]


def _generations(moments: Mapping[K, ClusterIdentity]) -> list[Generation[K]]:
    """Return the groups of moments that are linked by common servers, in the order in which they begin."""
    parents: dict[str, str] = {}  # a disjoint-set forest of server IDs

    def root(server: str) -> str:
        while (parent := parents.setdefault(server, server)) != server:
            parents[server] = parents[parent]
            server = parents[server]
        return server

    for first, *others in {moment.servers for moment in moments.values()}:
        for other in others:
            parents[root(other)] = root(first)
    times = {key: moment.time or 0 for key, moment in moments.items()}
    groups: dict[str, list[K]] = defaultdict(list)
    for key in sorted(moments, key=times.__getitem__):
        groups[root(min(moments[key].servers))].append(key)
    return [Generation(tuple(keys), tuple(times[key] for key in keys), moments[keys[-1]]) for keys in groups.values()]


def _chained(generations: Iterable[Generation[K]]) -> list[Lineage[K]]:
    """Append each generation to the only cluster that has ended before it, or begin a new cluster."""
    clusters: list[Lineage[K]] = []
    continuable: list[Lineage[K]] = []
    for generation in generations:
        ended = [cluster for cluster in continuable if _precedes(cluster.generations[-1], generation)]
        if len(ended) == 1:
            ended[0].generations.append(generation)
            continue
        clusters.append(Lineage([generation]))
        continuable = [cluster for cluster in continuable if cluster not in ended]
        continuable.append(clusters[-1])
    return clusters


def _precedes(earlier: Generation[K], later: Generation[K]) -> bool:
    return earlier.times[-1] < later.times[0] and compare(earlier.latest, later.latest) != "different"
