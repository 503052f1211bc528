"""Measures how many bytes of a state each table, namespace, job, field and object takes, and how they grow.

The groups of `sizes()` add up to the size of the state exactly.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import chain
from typing import TYPE_CHECKING, Any, Literal, TypeAlias, get_args

import pandas as pd

from snapkit._internal.display.dataframe import STR
from snapkit._internal.display.frames import own_frame, typed_frame
from snapkit._internal.schema.codec import Buffer, number_field, text
from snapkit._internal.schema.types import BY_TABLE, RecordType, fields, record_type
from snapkit.analysis.sizes.fields import by_field, items_of_lists, packed, records_by_type, table_in_errors, unpacked
from snapkit.errors import SnapshotError
from snapkit.snapshot import opens_snapshots
from snapkit.snapshot.ids import job_of_run

if TYPE_CHECKING:
    from snapkit.snapshot import Snapshot

By: TypeAlias = Literal["table", "namespace", "job", "parent", "version", "group", "field", "object"]


@opens_snapshots
def sizes(snapshot: Snapshot, by: By = "table") -> pd.DataFrame:
    """Return the largest parts of the state, the largest first.

    Args:
        snapshot: Anything that `open()` accepts, or an open Snapshot (which stays open).
        by: How to group the state. This determines the index of the result:

            - `table`: Table.
            - `namespace`: Namespace; NA for records without a namespace.
            - `job`: Namespace and Job. A job includes its versions, allocations, evaluations and all other records that
              name it. NA for records without a job.
            - `parent`: like `job`, but dispatched and periodic jobs count toward their parent job.
            - `version`: Namespace, Job and Version; Version is NA for records that name no version.
            - `group`: Namespace, Job and Group (the task group). Allocations count toward their group, and jobs are
              split into their groups.
            - `field`: Table and Path, such as `Job.TaskGroups[].Tasks[].Env`. `[]` stands for the items of a list, and
              `*` for the keys of a map. Complete records have the path "".
            - `object`: no index, but the columns Table and Key (object; tuples).

    Returns:
        Count (Int64; the number of records, for `group` also of parts of records, for `field` of values), Bytes
        (Int64), Share (Float64; the part of state.bin, from 0 to 1). Bytes add up to the size of state.bin. For
        `field`, Bytes includes all nested fields. There the column Own (Int64) excludes them, and adds up to the size.

    Raises:
        SnapshotError: There is no such grouping.
        RecordError: A record can't be read.
    """
    if by not in get_args(By):
        raise SnapshotError(f"sizes() can't group by {by!r:.40}.", advice=f"Use one of: {', '.join(get_args(By))}")
    if by == "table":
        return snapshot.tables.drop(columns="Type")
    if by == "field":
        frame = by_field(snapshot)
    elif by == "object":
        frame = _by_object(snapshot)
    else:
        frame = _by_label(snapshot, by)
    frame["Share"] = frame["Bytes"].astype("Float64") / snapshot.meta.size
    return own_frame(frame.sort_values("Bytes", ascending=False, kind="stable", ignore_index=by == "object"))


@opens_snapshots
def growth(before: Snapshot, after: Snapshot, by: By = "table") -> pd.DataFrame:
    """Return how sizes changed between two snapshots, the largest growth first.

    Args:
        before: The earlier snapshot.
        after: The later snapshot.
        by: How to group the state, as in `sizes()`.

    Returns:
        CountBefore, CountAfter, BytesBefore, BytesAfter, Growth (Int64; Growth is in bytes), with the index of
        `sizes()`, or for `object` its columns Table and Key. A group that is missing in one snapshot has the size 0
        there.

    Raises:
        SnapshotError: There is no such grouping.
        RecordError: A record can't be read.
    """
    frames = []
    for snapshot, side in (before, "Before"), (after, "After"):
        frame = sizes(snapshot, by)
        if by == "object":
            frame = frame.set_index(["Table", "Key"])
        frames.append(frame[["Count", "Bytes"]].add_suffix(side))
    both = pd.concat(frames)
    frame = both.groupby(both.index.names, dropna=False, sort=by != "object").sum()
    frame["Growth"] = frame["BytesAfter"] - frame["BytesBefore"]
    frame = frame[["CountBefore", "CountAfter", "BytesBefore", "BytesAfter", "Growth"]]
    frame = frame.sort_values("Growth", ascending=False, kind="stable")
    return own_frame(frame.reset_index() if by == "object" else frame)


@opens_snapshots
def duplication(snapshot: Snapshot) -> pd.DataFrame:
    """Return how often each version of a job is stored: as a job, as a version, and in each of its allocations.

    Copies are recognized by their job and version. Their bytes can differ, because Nomad writes maps in any order and
    changes some fields, such as Status and ModifyIndex, in only one of the copies.

    Returns:
        The index Namespace, Job and Version, and these columns, with the largest Copies first:

        - Count (Int64): the number of copies.
        - Allocs (Int64): how many of them are in allocations.
        - Bytes (Int64): the size of all copies.
        - Copies (Int64): the size of all copies except the largest.
        - Share (Float64): Copies as a part of state.bin.

        If a job was purged and registered again, its versions start again at 0, and each registration has its own row.

    Raises:
        RecordError: A record can't be read.
    """
    records = records_by_type(snapshot)
    parts = []
    for table in ("jobs", "job_versions", "allocs"):
        kind = BY_TABLE[table]
        jobs: Sequence[Buffer] = records.get(kind.byte, ())
        with table_in_errors(kind):
            if table == "allocs":
                jobs = [job for job in packed(jobs, ["Job"])["Job"] if len(job) > 1]  # one byte: it has no job
            columns = unpacked(jobs, ["Namespace", "ID", "Version", "CreateIndex"])
        part = _sizes_frame(columns | {"Job": columns["ID"]}, list(map(len, jobs)))
        part["CreateIndex"] = pd.array(list(map(number_field, columns["CreateIndex"])), dtype="Int64")
        parts.append(part.assign(Allocs=int(table == "allocs")))
    groups = pd.concat(parts).groupby(["Namespace", "Job", "Version", "CreateIndex"], dropna=False)
    frame = groups[["Count", "Allocs", "Bytes"]].sum().astype("Int64")
    frame["Copies"] = frame["Bytes"] - groups["Bytes"].max()
    frame["Share"] = frame["Copies"].astype("Float64") / snapshot.meta.size
    return frame.droplevel("CreateIndex").sort_values("Copies", ascending=False, kind="stable")


# -- groupings


#: The name of a grouping -> the index of the result.
_LABELS: Mapping[str, list[str]] = {
    "namespace": ["Namespace"],
    "job": ["Namespace", "Job"],
    "parent": ["Namespace", "Job"],
    "version": ["Namespace", "Job", "Version"],
    "group": ["Namespace", "Job", "Group"],
}


def _by_label(snapshot: Snapshot, by: str) -> pd.DataFrame:
    """Return the Count and Bytes of the records with equal labels, such as all records of one job."""
    parts = [_sizes_frame({}, [])]  # so that a state without records has the columns, too
    for byte, records in records_by_type(snapshot).items():
        kind = record_type(byte)
        with table_in_errors(kind):
            if by == "group" and kind.struct == "Job":
                parts.append(_parts_of_jobs(records))
            else:
                parts.append(
                    _sizes_frame(labels_of(kind, records, by), [len(record) + 1 for record in records])
                )  # Each record also has a type byte.
    frame = pd.concat(parts, ignore_index=True)
    frame.loc[:0, "Bytes"] += len(snapshot.header)  # attributed to the first record
    if by == "parent":
        frame["Job"] = frame["Job"].map(job_of_run, na_action="ignore")
    if by != "namespace":  # all records without a job are one group
        frame.loc[frame["Job"].isna(), ["Namespace", "Version", "Group"]] = None
    return frame.groupby(_LABELS[by], dropna=False)[["Count", "Bytes"]].sum()


def labels_of(kind: RecordType, records: Sequence[Buffer], by: str) -> dict[str, list[Any]]:
    """Return the columns that a grouping needs, if the record type has them."""
    if kind.struct == "ScalingPolicy":
        return unpacked(packed(records, ["Target"])["Target"], ["Namespace", "Job", "Group"])
    known = fields(kind.struct)
    version = "JobVersion" if "JobVersion" in known else "Version"
    sources = {"Namespace": "Namespace", "Job": job_field(kind), "Version": version, "Group": "TaskGroup"}
    available = {label: sources[label] for label in _LABELS[by] if sources[label] in known}
    columns = unpacked(records, list(available.values())) if available else {}
    labels = {label: columns[name] for label, name in available.items()}
    if kind.struct == "Allocation" and by == "version":  # only its copy of the job has the version
        labels |= unpacked(packed(records, ["Job"])["Job"], ["Version"])
    return labels


def job_field(kind: RecordType) -> str:
    """Return the field with the ID of the job that a record belongs to; "" if it belongs to none."""
    if "JobID" in fields(kind.struct):
        return "JobID"
    if kind.struct in ("Job", "PeriodicLaunch"):
        return "ID"
    return ""


def _parts_of_jobs(jobs: Sequence[Buffer]) -> pd.DataFrame:
    """Return a row for each task group, and one for the rest of each job."""
    columns = unpacked(jobs, ["Namespace", "ID"])
    groups = [items_of_lists([value]) for value in packed(jobs, ["TaskGroups"])["TaskGroups"]]
    names = iter(unpacked(list(chain.from_iterable(groups)), ["Name"])["Name"])
    rows: list[tuple[Any, Any, Any, int]] = []
    for namespace, id, job, own in zip(columns["Namespace"], columns["ID"], jobs, groups, strict=True):
        rows.append((namespace, id, None, len(job) + 1 - sum(map(len, own))))
        rows += [(namespace, id, next(names), len(group)) for group in own]
    *labels, sizes = zip(*rows, strict=True)
    return _sizes_frame(dict(zip(_LABELS["group"], labels, strict=True)), sizes)


def _sizes_frame(labels: Mapping[str, Sequence[Any]], sizes: Sequence[int]) -> pd.DataFrame:
    """Return a row for each size: its labels, Count (1) and Bytes."""
    unknown = [None] * len(sizes)
    frame: dict[str, Any] = {}
    for name in ("Namespace", "Job", "Group"):
        names = [text(value) if isinstance(value, bytes) else None for value in labels.get(name, unknown)]
        frame[name] = pd.array(names, dtype=STR)
    frame["Version"] = pd.array(list(map(number_field, labels.get("Version", unknown))), dtype="Int64")
    frame["Count"] = pd.array([1] * len(sizes), dtype="Int64")
    frame["Bytes"] = pd.array(sizes, dtype="Int64")
    return own_frame(pd.DataFrame(frame))


def _by_object(snapshot: Snapshot) -> pd.DataFrame:
    """Return the Table, Key, Count and Bytes of each record."""
    rows: list[tuple[str, tuple[Any, ...], int, int]] = []
    for table in snapshot.tables.index:
        lengths = snapshot.record_bytes(table)
        if record_type(snapshot.type_bytes[0]).table == table:
            lengths.iloc[0] += len(snapshot.header)  # attributed to the first record
        keys = lengths.index.tolist()
        if isinstance(lengths.index, pd.RangeIndex):  # the table has no key
            keys = [()] * len(keys)
        elif lengths.index.nlevels == 1:
            keys = [(key,) for key in keys]
        rows += [(table, key, 1, length) for key, length in zip(keys, lengths, strict=True)]
    return typed_frame({"Table": "str", "Key": "object", "Count": "Int64", "Bytes": "Int64"}, rows)
