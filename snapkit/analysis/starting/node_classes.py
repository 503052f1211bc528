"""Groups nodes by the constraints that they meet, so that a search of a large cluster can skip most of them."""

from __future__ import annotations

from collections.abc import Sequence

from snapkit._internal.model.jobs import Job
from snapkit._internal.model.nodes import Node
from snapkit.analysis.health.constraints import Constraint, is_in_datacenter, is_in_pool, resolve


class NodeClasses:
    """Resolves each attribute once for each node, and tests each constraint once for each value."""

    def __init__(self, nodes: Sequence[Node]) -> None:
        self._nodes = nodes
        self._scopes = [(node.NodePool, node.Datacenter) for node in nodes]
        self._values: dict[str, list[str | None]] = {}
        self._results: dict[Constraint, list[bool]] = {}

    def sample(self, job: Job, constraints: Sequence[Constraint]) -> list[Node]:
        """Return all nodes that the pool, datacenters and constraints allow, and one of each other class."""
        classes: dict[tuple[object, ...], list[Node]] = {}
        keys = zip(self._scopes, *map(self._results_of, constraints), strict=True)
        for node, key in zip(self._nodes, keys, strict=True):
            classes.setdefault(key, []).append(node)
        sample = []
        for (_, *results), nodes in classes.items():
            is_allowed = all(results) and is_in_pool(job, nodes[0]) and is_in_datacenter(job, nodes[0])
            sample += nodes if is_allowed else nodes[:1]
        return sample

    def _results_of(self, constraint: Constraint) -> list[bool]:
        if constraint not in self._results:
            operands = list(zip(self._values_of(constraint.left), self._values_of(constraint.right), strict=True))
            holds = {pair: constraint.holds(*pair) for pair in set(operands)}
            self._results[constraint] = [holds[pair] for pair in operands]
        return self._results[constraint]

    def _values_of(self, target: str) -> list[str | None]:
        if not target.startswith("${"):
            return [target] * len(self._nodes)
        if target not in self._values:
            self._values[target] = [resolve(target, node) for node in self._nodes]
        return self._values[target]
