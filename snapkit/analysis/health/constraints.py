"""Checks the constraints of a task group against the nodes.

The scheduler often records only that a node class is infeasible, and not why. So its feasibility checks are repeated.
Source: scheduler/feasible/feasible.go in Nomad.
"""

from __future__ import annotations

import operator
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from functools import partial
from itertools import zip_longest
from typing import Any

import msgspec

from snapkit.analysis.health.records import Job, JobGroup, Node, decoded

_TARGET = re.compile(r"\$\{(.+)\}")


class Constraint(
    msgspec.Struct, frozen=True, gc=False, rename={"left": "LTarget", "operand": "Operand", "right": "RTarget"}
):
    """A condition that nodes have to meet, such as `${meta.gpu}`, `=` and `h200`."""

    left: str = ""
    operand: str = "="
    right: str = ""

    def __str__(self) -> str:
        """Return the short form, such as `meta.gpu=h200`."""
        left, right = (_TARGET.sub(r"\1", text) for text in (self.left, self.right))
        if left.startswith("attr.driver.") and right == "1":
            return f"driver {left.removeprefix('attr.driver.')}"
        if self.operand in ("=", "==", "is"):
            return f"{left}={right}"
        return " ".join(filter(None, (left, self.operand.replace("_", " "), right)))

    def fits(self, node: Node) -> bool:
        """Whether a node satisfies the constraint. An unsupported operator counts as satisfied."""
        left, right = resolve(self.left, node), resolve(self.right, node)
        if self.operand in ("!=", "not"):
            return left != right
        if self.operand == "is_not_set":
            return left is None
        test = TESTS.get(self.operand)
        return test is None or (left is not None and right is not None and test(left, right))


def constraints_of(job: Job, group: JobGroup) -> list[Constraint]:
    """Return all constraints of a task group: job, group and task constraints, and implicit driver constraints."""
    tasks = group.tasks
    constraints: list[Constraint] = []
    for packed in (job.Constraints, group.Constraints, *(task.Constraints for task in tasks)):
        constraints += decoded(packed, list[Constraint]) or ()
    drivers = dict.fromkeys(task.Driver for task in tasks if task.Driver)
    return constraints + [Constraint(f"${{attr.driver.{driver}}}", "=", "1") for driver in drivers]


def is_in_pool(job: Job, node: Node) -> bool:
    """Whether a node is in the node pool of a job. Before Nomad 1.6, there were no pools."""
    return job.NodePool in ("", "all", node.NodePool or "default")


def is_in_datacenter(job: Job, node: Node) -> bool:
    return any(fnmatchcase(node.Datacenter, pattern) for pattern in job.Datacenters or ("*",))


def unmet(constraints: Iterable[Constraint], nodes: Sequence[Node]) -> list[Constraint]:
    """Return a constraint that no node meets. If there is none, return those that together rule out all nodes."""
    failures = {
        constraint: sum(not constraint.fits(node) for node in nodes) for constraint in dict.fromkeys(constraints)
    }
    exclude_all = [constraint for constraint, count in failures.items() if count == len(nodes)]
    if exclude_all:
        return exclude_all[:1]
    exclude_some = [constraint for constraint, count in failures.items() if count]
    if any(all(constraint.fits(node) for constraint in exclude_some) for node in nodes):
        return []
    return exclude_some


# -- a single constraint and a node


def resolve(target: str, node: Node) -> str | None:
    """Resolve a target such as `${meta.gpu}` on a node. Any other string is a literal."""
    match = _TARGET.fullmatch(target)
    if match is None:
        return target
    owner, _, name = match[1].partition(".")
    if owner == "attr":
        return (decoded(node.Attributes, dict[str, str]) or {}).get(name)
    if owner == "meta":
        return (decoded(node.Meta, dict[str, str]) or {}).get(name)
    fields = {
        "node.datacenter": node.Datacenter, "node.class": node.NodeClass, "node.pool": node.NodePool,
        "node.unique.name": node.Name, "node.unique.id": node.ID,
    }  # fmt: skip
    return fields.get(match[1])


def _items(text: str) -> set[str]:
    return {item.strip() for item in text.split(",")}


def _matches(left: str, right: str) -> bool:
    with suppress(re.error):  # Go's regex syntax differs slightly
        return re.search(right, left) is not None
    return True


def _is_version(left: str, right: str) -> bool:
    """Whether a version meets conditions such as `>= 1.2, < 2.0`. A pre-release counts as met."""
    version = _numbers(left)
    for condition in right.split(","):
        match = _CONDITION.fullmatch(condition.strip())
        required = _numbers(match["version"]) if match else None
        if match is None or version is None or required is None:
            return True
        numbers = list(zip_longest(version, required, fillvalue=0))  # 1.2 equals 1.2.0
        actual, expected = [number for number, _ in numbers], [number for _, number in numbers]
        is_met = ORDERS[match["operand"] or "="](actual, expected)
        if match["operand"] == "~>":  # only the last number may be higher
            fixed = max(len(required) - 1, 1)
            is_met = is_met and actual[:fixed] == expected[:fixed]
        if not is_met:
            return False
    return True


def _numbers(version: str) -> tuple[int, ...] | None:
    """Return the numeric segments of a version, or None if it has other segments."""
    parts = version.strip().removeprefix("v").split("+")[0].split(".")
    if all(part.isdecimal() for part in parts):
        return tuple(map(int, parts))
    return None


_CONDITION = re.compile(r"(?P<operand>~>|[<>!]=|[<>=])?\s*(?P<version>\S+)")
ORDERS: Mapping[str, Callable[[Any, Any], bool]] = {
    "=": operator.eq, "!=": operator.ne, "<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge,
    "~>": operator.ge,
}  # fmt: skip


def _is_in_order(operand: str, left: str, right: str) -> bool:
    """Compare numerically if possible, otherwise lexically."""
    with suppress(ValueError):
        return ORDERS[operand](float(left), float(right))
    return ORDERS[operand](left, right)


TESTS: Mapping[str, Callable[[str, str], bool]] = {
    **dict.fromkeys(("=", "==", "is"), operator.eq),
    "is_set": lambda _left, _right: True,
    "version": _is_version,
    "semver": _is_version,
    **{operand: partial(_is_in_order, operand) for operand in ("<", "<=", ">", ">=")},
    "regexp": _matches,
    "set_contains": lambda left, right: _items(right) <= _items(left),
    "set_contains_all": lambda left, right: _items(right) <= _items(left),
    "set_contains_any": lambda left, right: bool(_items(right) & _items(left)),
}
