"""Assigns nodes to the columns of the placement chart. In a large cluster, a column is a group of nodes."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Sequence
from typing import NamedTuple

from snapkit._internal.display.text import counted
from snapkit._internal.prefixes import common_prefix
from snapkit._internal.shortening import shorten_to_range
from snapkit.analysis.health.cluster_health import ClusterHealth
from snapkit.investigate.charts.node_groups import MAX_NODES, group_nodes

MAX_GROUPS = 9


class Column(NamedTuple):
    name: str
    state: str  # of a group: the worst of its nodes' states
    members: tuple[str, ...] = ()  # of a group: its size and its unusual states, such as `500 nodes` and `3 down`


def node_columns(workload: ClusterHealth, used: set[str]) -> tuple[dict[str, int], list[Column]]:
    """Return the column of each node by its ID, and the columns. `used` nodes have allocations."""
    nodes = {id: Column(id[:8], "removed") for id in used}  # unless the snapshot has the node
    nodes |= {id: Column(node.name or id, node.state) for id, node in workload.nodes.items()}
    if len(nodes) <= MAX_NODES:
        ids = sorted(nodes, key=lambda id: (nodes[id].name, id))
        return {id: column for column, id in enumerate(ids)}, [nodes[id] for id in ids]
    groups = group_nodes(workload.snapshot._text_table("nodes", ["NodePool", "Datacenter"]), MAX_GROUPS)
    group_of = groups.to_dict()
    is_uniform = groups.nunique() == 1  # then only their states tell the nodes apart
    members = defaultdict(list)
    for id, node in nodes.items():
        members[node.state if is_uniform else group_of.get(id, "removed")].append(id)
    names = sorted(members)
    columns = [_group(name, Counter(nodes[id].state for id in members[name])) for name in names]
    return {id: column for column, name in enumerate(names) for id in members[name]}, columns


def distinguishing_parts(names: Sequence[str], limit: int) -> list[str]:
    """Return the names of nodes without their domain. If one is still longer than `limit`, also without a shared start.

    Truncation in the middle would leave the same text of `ip-10-1-4-7.ec2.internal` and its neighbours.
    """
    hosts = [name.partition(".")[0] for name in names]
    if len(set(hosts)) < len(set(names)) or any(host.isdigit() or not host for host in hosts):  # such as IP addresses
        hosts = list(names)
    if len(hosts) < 2 or max(map(len, hosts)) <= limit:
        return hosts
    shared, _, _ = common_prefix(hosts).rpartition("-")
    if not shared:
        return hosts
    return [shorten_to_range(host, start=len(shared) + 1) for host in hosts]


def node_colour(state: str) -> str:
    """Return the colour of the text that names a node."""
    return {"ready": "ink", "draining": "impaired-text", "ineligible": "impaired-text"}.get(state, "down")


def _group(name: str, states: Counter[str]) -> Column:
    worst = min(states, key=lambda state: ["down", "impaired-text", "ink"].index(node_colour(state)))
    others = [f"{count:,} {state}" for state, count in states.most_common() if state not in ("ready", name)]
    return Column(name, worst, (counted(states.total(), "node"), *others))
