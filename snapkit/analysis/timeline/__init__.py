"""Builds a timeline of a cluster from one or more snapshots.

If a record has a time, the event gets it. If it has only a Raft index, the event gets an earliest and a latest time,
which `actions.clock` estimates from other records. Each action of `actions.ledger` is one of these events, so a
list of actions is a selection from the timeline.
"""

from snapkit.analysis.timeline.dating import dated_events, timeline
from snapkit.analysis.timeline.export import write
from snapkit.analysis.timeline.filters import format_time_range, matches_job, select

__all__ = ["dated_events", "format_time_range", "matches_job", "select", "timeline", "write"]
