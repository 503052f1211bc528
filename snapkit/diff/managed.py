"""Chooses what the display of a comparison starts with: the objects that users manage, and the fields that they set."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable

from snapkit.analysis.records.changed_fields import user_changes
from snapkit.diff.changed_object import ChangedObject


def by_table(objects: Iterable[ChangedObject]) -> dict[str, list[ChangedObject]]:
    """Group objects by table, the smallest group first. So a hundred releases can't bury one changed policy."""
    groups = defaultdict(list)
    for item in objects:
        groups[item.kind.table].append(item)
    return dict(sorted(groups.items(), key=lambda group: len(group[1])))


def main_paths(item: ChangedObject) -> list[str]:
    """Return the paths of the fields to show for a managed object, if they changed."""
    paths = [change.path for change in user_changes(item.kind.table, item.fields)]
    if item.kind.table == "nodes" or not paths:  # a node went down, or a job died
        paths.insert(0, "Status")
    return paths


def has_new_ciphertext(item: ChangedObject) -> bool:
    """Whether the object is a variable whose encrypted items differ."""
    return item.kind.table == "variables" and any(change.path == "Data" for change in item.fields)
