"""Lists what Nomad's garbage collection would remove from a state, and when."""

from __future__ import annotations

from datetime import datetime
from typing import TYPE_CHECKING

import pandas as pd

from snapkit._internal.display.frames import TIME, typed_frame
from snapkit._internal.parameters import normalize_arguments
from snapkit.analysis.sizes.garbage_rules import Thresholds, find_garbage
from snapkit.errors import SnapshotError
from snapkit.snapshot import opens_snapshots

if TYPE_CHECKING:
    from snapkit.snapshot import Snapshot

__all__ = ["Thresholds", "by_table", "collectable"]


@normalize_arguments
@opens_snapshots
def collectable(snapshot: Snapshot, now: datetime | None = None, thresholds: Thresholds | None = None) -> pd.DataFrame:
    """Return the records that garbage collection will remove if nothing changes, the earliest first.

    These are dead jobs with all their records, terminal evaluations with their allocations, finished deployments,
    nodes that are down, and tokens that have expired by `now`. CSI volumes and plugins, and root keys are not listed.
    `nomad system gc` ignores the thresholds, so it also removes the records that are not due yet. One run removes at
    most 4,096 local and 4,096 global tokens, and only the authoritative region removes global ones.

    Args:
        snapshot: Anything that `open()` accepts, or an open Snapshot (which stays open).
        now: The reference time. Default: when the snapshot was taken.
        thresholds: The servers' settings, which a snapshot does not contain. Default: Nomad's defaults.

    Returns:
        Table (str), Key (object; tuples), Namespace, Job (str; NA for nodes and tokens), Collector (str; `job`,
        `eval`, `deployment`, `node` or `token`), Due (datetime64[ns, UTC]; when it becomes eligible), Now (boolean;
        whether it is due), Bytes (Int64).

    Raises:
        SnapshotError: The time of the snapshot is unknown, and `now` is not given.
        RecordError: A record can't be read.
    """
    moment = snapshot.meta.created if now is None else pd.Timestamp(now)
    if moment is None:
        advice = "Add --now TIME (in Python: now=TIME)."
        raise SnapshotError("The time of the snapshot is unknown.", snapshot.meta.source, advice)
    if moment.tzinfo is None:
        moment = moment.tz_localize("UTC")
    garbage = sorted(find_garbage(snapshot, thresholds or Thresholds(), moment.value), key=lambda each: each.due)
    columns = {"Table": "str", "Key": "object", "Namespace": "str", "Job": "str", "Collector": "str"}
    frame = typed_frame(columns | {"Due": TIME, "Bytes": "Int64"}, garbage)
    frame.insert(len(frame.columns) - 1, "Now", (frame["Due"] <= moment).astype("boolean"))
    return frame


def by_table(taken: pd.DataFrame) -> pd.DataFrame:
    """Return the totals of a result of `collectable()`, the largest first.

    Returns:
        The index Collector and Table; Count and Bytes of what is due, CountLater and BytesLater of the rest (Int64).
    """
    now, later = (taken[rows].groupby(["Collector", "Table"])["Bytes"] for rows in (taken["Now"], ~taken["Now"]))
    columns = {"Count": now.size(), "Bytes": now.sum(), "CountLater": later.size(), "BytesLater": later.sum()}
    frame = pd.DataFrame(columns).fillna(0).astype("Int64")
    return frame.sort_values(["Bytes", "BytesLater"], ascending=False, kind="stable")
