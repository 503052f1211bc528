"""The tables of `Catalog` about backup files, with the columns of the first release. It had no names for clusters."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from datetime import UTC, datetime, timedelta
from itertools import groupby, pairwise
from statistics import median_high
from typing import Any

import pandas as pd

from snapkit._internal.display.dataframe import STR
from snapkit._internal.display.frames import TIME, typed_frame
from snapkit._internal.time_units import MILLISECOND
from snapkit.investigate.fleet.backup_metadata import Backup, created_at
from snapkit.investigate.fleet.catalog import Catalog
from snapkit.investigate.fleet.gaps import MAX_TIMES, parse_interval
from snapkit.investigate.fleet.nightly_check import check_backups
from snapkit.investigate.fleet.retention import Keep, parse_rule, reasons
from snapkit.investigate.fleet.retention_decisions import Decision, decide
from snapkit.investigate.fleet.schedule import MIN_GAP, RECENT_INTERVALS, usual_interval
from snapkit.version import __version__

DURATION = "timedelta64[ns]"
VERDICTS = {"ok": "ok", "damaged": "error", "unread": "unread"}  # current verdict -> that of the first release
#: The columns about a backup, in the order of `_row()`.
COLUMNS = {
    "Source": "str", "Name": "str", "ClusterID": "str", "Region": "str", "Created": TIME, "Index": "UInt64",
    "Term": "UInt64", "Version": "str", "Size": "Int64", "StateBytes": "UInt64", "Level": "str", "Verdict": "str",
    "Findings": "Int64", "Error": "str", "SHA256": "str", "Modified": TIME, "ETag": "str", "Snapkit": "str",
    "Outdated": "boolean",
}  # fmt: skip
NEWEST_GOOD = ["ClusterID", "Source", "Region", "Created", "Index", "Term", "Version", "Size", "Findings", "SHA256"]
GAPS = {
    "ClusterID": "str", "From": TIME, "To": TIME, "Length": DURATION, "Expected": DURATION, "Missing": "Int64",
    "Damaged": "Int64", "Before": "str", "After": "str",
}  # fmt: skip


def created(backup: Backup) -> int | None:
    """Return when a backup was taken, in nanoseconds since 1970."""
    return backup.created * MILLISECOND if backup.created else None


def is_outdated(backup: Backup) -> bool:
    """Whether another version of snapkit verified a backup."""
    return backup.verdict != "unread" and backup.snapkit != __version__


def _row(b: Backup) -> tuple[Any, ...]:
    return (
        b.file, b.name, b.cluster_id, b.region, created(b), b.index, b.term, b.version, b.size, b.state_bytes, "verify",
        VERDICTS[b.verdict], len(b.findings), b.error, b.sha256, b.modified, b.etag, b.snapkit, is_outdated(b),
    )  # fmt: skip


def frame_of(backups: Iterable[Backup]) -> pd.DataFrame:
    """Return a row with all `COLUMNS` for each backup."""
    return typed_frame(COLUMNS, map(_row, backups))


def ordered(backups: Iterable[Backup]) -> list[Backup]:
    """Return the backups that still exist, by ClusterID and time. Unknown ones come last."""
    existing = (backup for backup in backups if not backup.gone)
    return sorted(existing, key=lambda b: (not b.cluster_id, b.cluster_id, not b.created, b.created, b.index or 0))


def series(backups: Iterable[Backup]) -> Iterator[tuple[str, list[Backup]]]:
    """Yield each ClusterID with its backups whose time is known, oldest first."""
    dated = (backup for backup in ordered(backups) if backup.created)
    return ((cluster_id, list(group)) for cluster_id, group in groupby(dated, key=lambda backup: backup.cluster_id))


def with_old_columns(call: Callable[..., pd.DataFrame], /, catalog: Catalog, backups: pd.DataFrame) -> pd.DataFrame:
    """Add the keys of the first release to `catalog.backups`, for `fleet list --json`."""
    old = frame_of(ordered(catalog.mine)).set_index("Source", drop=False).rename(columns={"Verdict": "FormerVerdict"})
    added = old.drop(columns=backups.columns, errors="ignore").rename_axis("File")
    return call(catalog, backups.join(added))


# -- attributes of `Catalog`


def _archives(catalog: Catalog) -> pd.DataFrame:
    """Return the backups, by Source. A damaged one has the Verdict `error`."""
    archives = frame_of(ordered(catalog.mine)).set_index("Source")
    return archives.assign(Cluster=catalog.backups["Cluster"])


def _tables(catalog: Catalog) -> pd.DataFrame:
    """Return the Type, Count and Bytes of each table, by Source and Table."""
    rows = [(b.file, t.name, t.type, t.count, t.bytes) for b in ordered(catalog.mine) for t in b.tables]
    columns = {"Source": "str", "Table": "str", "Type": "str", "Count": "Int64", "Bytes": "Int64"}
    return typed_frame(columns, rows).set_index(["Source", "Table"])


def _clusters(catalog: Catalog) -> pd.DataFrame:
    """Return the numbers, sizes and times of the backups, by ClusterID."""
    rows = []
    for cluster_id, group in groupby(ordered(catalog.mine), key=lambda backup: backup.cluster_id):
        backups = list(group)
        dated = [backup for backup in backups if backup.created]
        verdicts = Counter(backup.verdict for backup in backups)
        region = next((backup.region for backup in reversed(backups) if backup.region), "")
        first, last = (created(dated[0]), created(dated[-1])) if dated else (None, None)
        counts = len(backups), verdicts["ok"], verdicts["damaged"], sum(backup.size or 0 for backup in backups)
        rows.append((cluster_id, region, *counts, first, last, _interval(dated)))
    columns = {"ClusterID": "str", "Region": "str"} | dict.fromkeys(("Archives", "Good", "Damaged", "Size"), "Int64")
    return typed_frame(columns | {"First": TIME, "Last": TIME, "Interval": DURATION}, rows).set_index("ClusterID")


archives, tables, clusters = property(_archives), property(_tables), property(_clusters)


def newest_good(catalog: Catalog) -> pd.DataFrame:
    """Return the newest backup without errors, by ClusterID."""
    good = [backups[-1] for _, backups in series(backup for backup in catalog.mine if backup.verdict == "ok")]
    return frame_of(good)[NEWEST_GOOD].set_index("ClusterID")


def mixed(catalog: Catalog) -> pd.DataFrame:
    """Return the backups whose cluster differs from the majority in their directory, by Source."""
    backups = [backup for backup in ordered(catalog.mine) if backup.cluster_id]
    in_folder: dict[str, Counter[str]] = defaultdict(Counter)
    for backup in backups:
        in_folder[backup.folder][backup.cluster_id] += 1
    usual = {folder: counts.most_common(1)[0][0] for folder, counts in in_folder.items()}
    outliers = [backup for backup in backups if backup.cluster_id != usual[backup.folder]]
    rows = [(b.file, b.file.rpartition("/")[0], b.cluster_id, usual[b.folder]) for b in outliers]
    return typed_frame(["Source", "Folder", "ClusterID", "Usual"], rows).set_index("Source")


def went_back(catalog: Catalog) -> pd.DataFrame:
    """Return the pairs of consecutive backups in which a cluster's Raft index decreased."""
    return index_steps_back(catalog.mine)


def index_steps_back(backups: Iterable[Backup]) -> pd.DataFrame:
    """Return `went_back()` of some backups."""
    rows = [
        (cluster_id, created(before), created(after), before.index, after.index, before.file, after.file)
        for cluster_id, dated in series(backup for backup in backups if backup.index is not None)
        for before, after in pairwise(dated)
        if (after.index or 0) < (before.index or 0)
    ]
    indexes = {"IndexBefore": "UInt64", "IndexAfter": "UInt64"}
    return typed_frame({"ClusterID": "str", "From": TIME, "To": TIME, **indexes, "Before": "str", "After": "str"}, rows)


# -- gaps


def gaps(
    catalog: Catalog,
    expected: str | timedelta | None = None,
    now: datetime | None = None,
    keep: str | Keep | None = None,
) -> pd.DataFrame:
    """Return the periods without a good backup that are longer than 1.5 intervals.

    Args:
        catalog: The backups.
        expected: The interval between backups, such as `1h`. By default, the median of the last ten.
        now: Also count the time from the last backup until then.
        keep: A retention rule. Backups that it would have pruned do not count as missing.
    """
    interval = parse_interval(expected, "--expected") if isinstance(expected, str) else expected
    return gaps_in(catalog.mine, interval, now and _utc(now), None if keep is None else _rule(keep))


def gaps_in(
    backups: Iterable[Backup], expected: timedelta | None, now: datetime | None, keep: Keep | None
) -> pd.DataFrame:
    """Return `gaps()` of some backups."""
    rows = []
    for cluster_id, dated in series(backup for backup in backups if created_at(backup).year < pd.Timestamp.max.year):
        interval = expected or _interval(dated)
        good = [(created_at(backup), backup.file) for backup in dated if backup.verdict == "ok"]
        if interval is None or not good:
            continue
        ends = good if now is None else [*good, (now, "")]
        holes = [(before, after) for before, after in pairwise(ends) if after[0] - before[0] > MIN_GAP * interval]
        missing = {start: max(round((end - start) / interval) - 1, 1) for (start, _), (end, _) in holes}
        if keep is not None:
            missing = _not_removed(missing, [time for time, _ in good], interval, keep)
        for (start, before), (end, after) in holes:
            if start in missing:
                damaged = sum(start < created_at(backup) < end for backup in dated)
                rows.append((cluster_id, start, end, end - start, interval, missing[start], damaged, before, after))
    return typed_frame(GAPS, rows)


def _not_removed(
    missing: dict[datetime, int], existing: Sequence[datetime], interval: timedelta, keep: Keep
) -> dict[datetime, int]:
    """Return the gaps (start -> missing backups) in which a retention rule would have kept a backup."""
    short = {start: count for start, count in missing.items() if count <= MAX_TIMES}
    times = {start: {start + n * interval for n in range(1, count + 1)} for start, count in short.items()}
    complete = sorted(set(existing).union(*times.values()), reverse=True)
    kept = {time for time, why in zip(complete, reasons(complete, keep), strict=True) if why}
    return {start: count for start, count in missing.items() if start not in times or times[start] & kept}


def _interval(dated: Sequence[Backup]) -> timedelta | None:
    steps = [after - before for before, after in pairwise(sorted(set(map(created_at, dated))))][-RECENT_INTERVALS:]
    median = median_high(steps) if len(steps) > 1 else None  # the first release also accepted seconds as an interval
    return usual_interval(map(created_at, dated)) or median


def _utc(now: datetime | None) -> datetime:
    now = now or datetime.now(UTC)
    return now if now.tzinfo else now.replace(tzinfo=UTC)


# -- retention


def retention(catalog: Catalog, keep: str | Keep, now: datetime | None = None) -> pd.DataFrame:
    """Return which backups a retention rule would keep, by Source. Nothing is removed."""
    rule = _rule(keep)
    all_clusters = catalog.clusters_at(_utc(now), rule)
    decisions = [decision for cluster in all_clusters for decision in decide(cluster, rule, catalog.links)]
    return _decided(ordered(catalog.mine), decisions)


def prune(catalog: Catalog, keep: str | Keep, now: datetime | None = None) -> pd.DataFrame:
    """Prune backups by a retention rule, as `fleet check --prune` does. Add the columns Removed and Error."""
    result = check_backups(catalog, keep=_rule(keep), prune=True, now=now)
    backups = ordered(catalog.mine)  # this still includes the removed ones
    decided = _decided(backups, result.decisions)
    removed = pd.array([backup.path in result.pruned for backup in backups], dtype="boolean")
    errors = [
        "" if stays or gone else " ".join(result.errors) for stays, gone in zip(decided["Keep"], removed, strict=True)
    ]
    if result.pruned:
        catalog.refresh()
    return decided.assign(Removed=removed, Error=pd.array(errors, dtype=STR))


def _decided(backups: Sequence[Backup], decisions: Iterable[Decision]) -> pd.DataFrame:
    by_path = {decision.backup.path: (decision.keep, decision.reason) for decision in decisions}
    rows = [
        by_path.get(backup.path, (True, "it is not a backup of the cluster in its directory")) for backup in backups
    ]
    summary = frame_of(backups)[["Source", "ClusterID", "Created", "Size", "Verdict"]]
    return summary.join(typed_frame({"Keep": "boolean", "Reason": "str"}, rows)).set_index("Source")


def _rule(keep: str | Keep) -> Keep:
    if not isinstance(keep, str):
        keep = ",".join(f"{part}={count}" for part, count in keep.items())
    return parse_rule(keep)
