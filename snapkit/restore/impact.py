"""Finds the user-managed objects that a restore recreates, deletes or changes.

`effects()` compares the live state with the backup. It ignores system writes: fields that servers and clients set,
and child jobs of periodic and parameterized jobs.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cache
from typing import Any, Literal, TypeAlias

from snapkit.analysis.diff.compare import compare
from snapkit.client.result import last_writes
from snapkit.progress import phase
from snapkit.schema.codec import Buffer, pick
from snapkit.schema.types import TYPES
from snapkit.snapshot import Snapshot

ChangeKind: TypeAlias = Literal["comes back", "goes away", "changes"]
CHANGE_KINDS: Mapping[str, ChangeKind] = {"added": "comes back", "removed": "goes away", "changed": "changes"}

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
    #: The same for display, with short values: `TaskGroups["web"].Count 2 → 4`. Plans of earlier versions lack it.
    values: str = field(default="", compare=False)

    @property
    def text(self) -> str:
        """The fields that change. Plans of earlier versions have fewer values."""
        return self.values or self.what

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
    changes = compare(live, backup, tables=MANAGED)
    fields: defaultdict[tuple[str, Any], list[tuple[str, str]]] = defaultdict(list)  # `_describe_change()`, by object
    row: Any
    for row in changes.fields.itertuples():
        if row.Path == "Hash" or (row.Table in _RUNTIME and _RUNTIME[row.Table].match(row.Path)):
            continue  # servers compute hashes from the other fields
        fields[row.Table, row.Key].append(_describe_change(row.Path, row.Before, row.After))
    jobs = live.records("jobs"), backup.records("jobs")
    write_indexes = cache(lambda table: last_writes(live, table, LAST_WRITE.get(table, "ModifyIndex")))
    result = []
    for row in changes.objects.itertuples():
        changed = fields[row.Table, row.Key]
        is_child = row.Table == "jobs" and any(_has_parent(side[row.Key]) for side in jobs if row.Key in side)
        if is_child or (row.Change == "changed" and not changed):
            continue
        happens, index = CHANGE_KINDS[row.Change], write_indexes(row.Table).get(row.Key)
        what, values = "; ".join(what for what, _ in changed), "; ".join(values for _, values in changed)
        result.append(Effect(row.Table, tuple(map(str, row.Key)), happens, row.Name, index, what, values))
    return result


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
_SHORT_VALUE = re.compile(r"(?!masked:)[^\s{\[]{1,40}")  # one short word, and not a secret or a list


def _describe_change(path: str, before: Any, after: Any) -> tuple[str, str]:
    """Return a changed field for `Effect.what` and `.values`: `Priority 50 becomes 60` and `Priority 50 → 60`."""
    what = values = path
    if path in _FIELDS_IN_PLAN_ID and all(value is None or isinstance(value, str | int) for value in (before, after)):
        what = f"{path} {before} becomes {after}"
    old, new = ("none" if value is None else str(value) for value in (before, after))
    if not path.endswith(("Index", "Time")) and _SHORT_VALUE.fullmatch(old) and _SHORT_VALUE.fullmatch(new):
        values = f"{path} {old} → {new}"
    return what, values


def _has_parent(job: Buffer) -> bool:
    """Whether a periodic or parameterized job launched this job. Nomad creates and deletes such jobs itself."""
    return bool(pick(job, {"ParentID": None}).get(b"ParentID"))
