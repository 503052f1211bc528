"""The index of the nodes gives the same answers as a check of each node."""

from __future__ import annotations

import random
from itertools import product
from typing import Any

import msgspec
import pytest

from snapkit._internal.model.jobs import Job, JobGroup
from snapkit._internal.model.nodes import Node
from snapkit._internal.model.volumes import HostVolume
from snapkit.analysis.health.constraints import TESTS, Constraint
from snapkit.analysis.health.node_index import NodeIndex
from snapkit.analysis.health.node_requirements import lacking

TARGETS = ("${attr.a}", "${meta.a}", "${meta.absent}", "${node.class}", "${node.unique.name}", "${other}", "1", "n1")


def random_node(number: int, chosen: random.Random) -> Node:
    def some(entries: dict[str, Any]) -> dict[str, Any]:
        return {key: value for key, value in entries.items() if chosen.random() < 0.7}

    def flip() -> bool:
        return chosen.random() < 0.5

    resources = {
        "Networks": [{"Mode": "bridge"}],
        "NodeNetworks": [{"Addresses": [{"Alias": chosen.choice("12")}]}],
        "Devices": [{"Type": "gpu", "Instances": [{"Healthy": flip()}, {"Healthy": flip()}]}],
    }
    record = {
        "ID": f"id{number}",
        "Name": f"n{number}",
        "NodeClass": chosen.choice(["", "1", "2"]),
        "Attributes": some({"a": chosen.choice("123"), "plugins.secrets.aws.version": "1"}),
        "Meta": some({"a": chosen.choice("12")}),
        "NodeResources": some(resources),
        "Drivers": some({"docker": {"Healthy": flip()}}),
        "HostVolumes": some({"data": {"ID": chosen.choice(["", "v1", "v2"]), "ReadOnly": flip()}}),
    }
    return msgspec.msgpack.decode(msgspec.msgpack.encode(record), type=Node)


NODES = [random_node(number, random.Random(number)) for number in range(100)]


@pytest.mark.parametrize("operand", [*TESTS, "!=", "not", "is_not_set", "distinct_hosts"])
def test_constraints(operand):
    index = NodeIndex(NODES[:20])
    for left, right in product(TARGETS, TARGETS):
        constraint = Constraint(left, operand, right)
        assert list(index.nodes(index.allowed(Job(), [constraint]))) == list(filter(constraint.fits, NODES[:20]))


@pytest.mark.parametrize(
    "needs",
    [
        {"Tasks": [{"Driver": "docker"}]},
        {"Tasks": [{"Secrets": [{"Provider": "aws"}]}]},
        {"Tasks": [{"Resources": {"Devices": [{"Name": "gpu", "Count": 2}]}}]},
        {"Networks": [{"Mode": "bridge"}]},
        {"Networks": [{"DynamicPorts": [{"HostNetwork": "1"}]}]},
        {"Networks": [{"ReservedPorts": [{"HostNetwork": "${meta.a}"}]}]},
        {"Volumes": {"v": {"Type": "host", "Source": "data"}}},
        {"Volumes": {"v": {"Type": "host", "Source": "data", "ReadOnly": True}}},
    ],
)
def test_equipment(needs):
    group = msgspec.msgpack.decode(msgspec.msgpack.encode(needs), type=JobGroup)
    volumes = {"v1": HostVolume(State="ready")}
    expected = [node for node in NODES if not lacking(group, node, volumes)]
    index = NodeIndex(NODES)
    assert 0 < len(expected) < len(NODES)
    assert list(index.nodes(index.equipped(group, volumes))) == expected
