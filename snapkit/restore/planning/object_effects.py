"""Finds the user-managed objects that a restore recreates, deletes or changes.

`effects()` compares the live state with the backup. It ignores system writes: fields that servers and clients set,
and the single runs of periodic and parameterized jobs.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from functools import cache
from typing import Any, Literal, TypeAlias

from snapkit._internal.progress import phase
from snapkit._internal.schema.codec import Buffer, pick
from snapkit._internal.schema.types import BY_TABLE, TYPES
from snapkit.analysis.records.changed_fields import changes_of
from snapkit.analysis.records.field_diff import differences
from snapkit.analysis.records.field_labels import change_lines
from snapkit.client.upload_result import last_writes
from snapkit.diff.compare import compare_objects
from snapkit.restore.messages import FULL_DIFF
from snapkit.snapshot import Snapshot

ChangeKind: TypeAlias = Literal["comes back", "goes away", "changes"]
CHANGE_KINDS: Mapping[str, ChangeKind] = {"added": "comes back", "removed": "goes away", "changed": "changes"}
#: The value of `Effect.happens` -> its word in a sentence.
PARTICIPLES: Mapping[ChangeKind, str] = {"comes back": "restored", "goes away": "deleted", "changes": "changed"}
#: A snapshot has only the record of a volume.
VOLUME_MESSAGES: Mapping[ChangeKind, str] = {
    "comes back": "A restored volume is only a record in Nomad. If its storage was deleted, its jobs will not start.",
    "goes away": "A deleted volume disappears only from Nomad. Its storage stays, and may stay attached.",
    "changes": "A changed volume is reverted only in Nomad. Its storage stays as it is.",
}
ITEMS_DIFFER = "its encrypted items differ"  # of a variable

#: User-managed table -> the check that reports its changes.
MANAGED: Mapping[str, str] = {kind.table: kind.preflight for kind in TYPES if kind.preflight}
#: The field with the index of the last user write, if it is not ModifyIndex. Empty: no field has it, because
#: heartbeats also change ModifyIndex.
LAST_WRITE = {"jobs": "JobModifyIndex", "nodes": "", "csi_volumes": "", "host_volumes": "", "cluster_metadata": ""}


@dataclass(frozen=True, slots=True)
class Effect:
    """The effect of a restore on one user-managed object."""

    table: str
    key: tuple[str, ...]
    happens: ChangeKind  # `comes back`: only the backup has it. `goes away`: only the cluster has it
    name: str  # if the key is an ID
    live: int | None  # the index of the last write to the live object, if it is known
    what: str  # the fields that change, in the form that the plan ID hashes
    #: The same for display, as `diff` shows it: `count of group "web": 2 → 4`. Plans of earlier versions lack it.
    values: str = field(default="", compare=False)
    #: In a secondary region: whether replication takes this effect back
    is_replicated: bool = field(default=False, compare=False)

    @property
    def text(self) -> str:
        """The fields that change. Plans of earlier versions have fewer values."""
        text = self.values or self.what
        if self.table == "variables":  # Stored plans can have the ciphertext.
            return re.sub(r"(^|; )Data\b[^;]*", rf"\1{ITEMS_DIFFER}", text)
        return text

    @property
    def has_finding(self) -> bool:
        """Whether the check of its table reports it. Others report the cluster's ID, clients and replication."""
        if self.is_replicated:
            return False
        return self.table != "cluster_metadata" and (self.table != "nodes" or self.happens == "changes")

    @property
    def label(self) -> str:
        """The name in parentheses, if the key is an ID."""
        if self.name:
            return f" ({self.name})"
        return ""

    @property
    def place(self) -> str:
        """The table and key, as in findings."""
        if self.key:
            return f"table {self.table}, {'/'.join(self.key)}"
        return f"table {self.table}"


@phase("Comparing the backup with the live state")
def effects(live: Snapshot, backup: Snapshot) -> list[Effect]:
    """Return the effects of restoring a backup into a cluster with the state `live`."""
    changes = compare_objects(live, backup, tables=MANAGED)
    # by object: path, and text in the ID
    paths: defaultdict[tuple[str, Any], list[tuple[str, str]]] = defaultdict(list)
    row: Any
    for row in changes._fields_frame.itertuples():
        if row.Path == "Hash" or (row.Table in _RUNTIME and _RUNTIME[row.Table].match(row.Path)):
            continue  # servers compute hashes from the other fields
        paths[row.Table, row.Key].append((row.Path, _text_in_plan_id(row.Path, row.Before, row.After)))
    jobs = live.records("jobs"), backup.records("jobs")
    write_indexes = cache(lambda table: last_writes(live, table, LAST_WRITE.get(table, "ModifyIndex")))
    result = []
    for row in changes.objects.itertuples():
        changed = paths[row.Table, row.Key]
        is_run = row.Table == "jobs" and any(_is_run(side[row.Key]) for side in jobs if row.Key in side)
        if is_run or (row.Change == "changed" and not changed):
            continue
        values = ""
        if row.Change == "changed":
            values = _describe_changes(row.Table, row.Key, live, backup, dict(changed))
        effect = Effect(
            table=row.Table,
            key=tuple(map(str, row.Key)),
            happens=CHANGE_KINDS[row.Change],
            name=row.Name,
            live=write_indexes(row.Table).get(row.Key),
            what="; ".join(text for _, text in changed),
            values=values,
        )
        result.append(effect)
    return result


def _describe_changes(table: str, key: Any, live: Snapshot, backup: Snapshot, paths: Collection[str]) -> str:
    """Return the changes of an object as `diff` shows them. If it shows none, those of `paths` other than stamps."""
    before = bytes(live.records(table)[key])
    after = bytes(backup.records(table)[key])
    changes = changes_of(table, before, after)
    items = [ITEMS_DIFFER] if table == "variables" and "Data" in paths else []
    if not changes and not items:
        stored = differences(before, after, BY_TABLE[table].type)
        changes = [each for each in stored if each.path in paths and not each.path.endswith(("Index", "Time"))]
    return "; ".join(items + change_lines(changes, live.mask, command=FULL_DIFF)) or "only indexes and timestamps"


#: Fields that servers and clients set. They change without a restore, too.
_RUNTIME = {
    "jobs": re.compile(r"(Status|StatusDescription|Stable)\b"),
    "csi_volumes": re.compile(
        r"(ReadAllocs|WriteAllocs|ReadClaims|WriteClaims|PastClaims|Schedulable|Controllers?\w*|Nodes\w*|ResourceExhausted"
        r"|AccessMode|AttachmentMode|Provider\w*)\b"
    ),
    "host_volumes": re.compile(r"(State|Allocations|CapacityBytes|HostPath)\b"),
    "nodes": re.compile(  # all but these
        r"(?!(SecretID|Datacenter|Name|NodeClass|NodePool|SchedulingEligibility|DrainStrategy|Meta)\b)"
    ),
}
#: Fields whose values are in `Effect.what`, which the ID of a plan depends on.
_FIELDS_IN_PLAN_ID = (
    "Version",
    "Stop",
    "SchedulingEligibility",
    "Type",
    "Priority",
    "NodePool",
    "State",
    "ClusterID",
    "Enabled",
)


def _text_in_plan_id(path: str, before: Any, after: Any) -> str:
    """Return a changed field for `Effect.what`, such as `Priority 50 becomes 60`. Stored plans depend on this text."""
    if path in _FIELDS_IN_PLAN_ID and all(value is None or isinstance(value, str | int) for value in (before, after)):
        return f"{path} {before} becomes {after}"
    return path


def _is_run(job: Buffer) -> bool:
    """Whether this is a child job that Nomad deletes by itself. A dispatched job with a schedule stays."""
    fields = pick(job, {"ParentID": None, "Periodic": None})
    return bool(fields.get(b"ParentID")) and not fields.get(b"Periodic")
