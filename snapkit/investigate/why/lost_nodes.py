"""Finds the nodes that a job lost between its snapshots. A node's events outlast the allocations that were lost."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from snapkit._internal.model.decoding import NIL, decoded, nanoseconds
from snapkit._internal.model.nodes import Node
from snapkit.analysis.actions import time_text
from snapkit.investigate.why.observations import Attempt, Observation
from snapkit.investigate.why.outage import SKEW, Outage
from snapkit.snapshot import Snapshot

MAX_LOSSES = 3  # in one answer


def lost_node_notes(outage: Outage) -> Iterator[str]:
    """Yield the last losses of a node that no snapshot shows as an outage, the oldest first."""
    losses: list[tuple[int, str]] = []
    before = None
    for snapshot, seen in zip(outage.series.snapshots, outage.observations, strict=True):
        is_shown = seen.works is False or (before is not None and before.is_in_trouble)
        if not is_shown and not outage.spec.is_batch:
            losses += _losses(snapshot, before, seen)
        before = seen
    for time, name in sorted(losses)[-MAX_LOSSES:]:
        yield f"At {time_text(time, time)} UTC, the servers lost contact with node {name}, on which the job ran."
    if len(losses) > MAX_LOSSES:
        yield f"In all, the job lost a node {len(losses):,} times."


def _losses(snapshot: Snapshot, before: Observation | None, seen: Observation) -> Iterator[tuple[int, str]]:
    """Yield the time and the name of each node that missed a heartbeat after `before`, while the job ran there."""
    attempts: dict[str, list[Attempt]] = defaultdict(list)
    for attempt in seen.attempts:
        # An allocation that outlived a missed heartbeat before the first snapshot is no news.
        if attempt.started and (before is not None or attempt.alloc not in seen.allocs):
            attempts[attempt.node].append(attempt)
    retained = {attempt.alloc for attempt in seen.attempts}
    collected = {node for alloc, node in before.allocs.items() if alloc not in retained} if before else set()
    since = before.time if before else 0
    for node_id in attempts.keys() | collected:
        node = decoded(snapshot.records("nodes").get((node_id,), NIL), Node) or Node()
        for time in node.missed_heartbeats:
            was_running = any(each.started <= time <= each.ended + SKEW for each in attempts[node_id])
            if time > since and (was_running or (node_id in collected and _was_replaced_for(node, seen, since, time))):
                yield time, node.Name
                break  # a disconnected node gets an event for each heartbeat that it misses


def _was_replaced_for(node: Node, seen: Observation, since: int, loss: int) -> bool:
    """Whether the loss of a node can have ended an allocation that Nomad has collected. A drain empties it earlier."""
    drains = [nanoseconds(event.Timestamp) for event in node.events if event.Message.startswith("Node drain")]
    has_started_since = any(each.started >= loss and each.alloc in seen.allocs for each in seen.attempts)
    return has_started_since and not any(since < time <= loss for time in drains)
