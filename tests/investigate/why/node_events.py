"""Lets the nodes of a made-up cluster leave, and binds its job to some of them."""

from tests.investigate.why.cluster import SECOND, at
from tests.support.forge import go_time

UNIX_EPOCH = 62_135_596_800  # in seconds since year 1
INELIGIBLE = {"SchedulingEligibility": "ineligible"}
CLOSE = "Node marked as ineligible for scheduling", INELIGIBLE
DRAIN = "Node drain strategy set", INELIGIBLE | {"DrainStrategy": {"Deadline": 1}}
LOSS = "Node heartbeat missed", {"Status": "down"}


def requires(attribute, value):
    return [{"LTarget": f"${{{attribute}}}", "Operand": "=", "RTarget": value}]


def leave(cluster, event):
    """Make the node `old` unavailable."""
    message, fields = event
    cluster.write()
    node = cluster.nodes[0]
    node |= fields | {"ModifyIndex": cluster.index}
    entry = {
        "Message": message,
        "CreateIndex": cluster.index,
        "Timestamp": go_time(UNIX_EPOCH + at(cluster.index) // SECOND),
    }
    node.setdefault("Events", []).append(entry)
