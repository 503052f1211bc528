"""Finds the recoverable objects of a backup that a cluster lacks, or has with other content."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from snapkit.restore.objects.other_backups import has_other_content
from snapkit.restore.objects.selection import TABLES, finished_jobs
from snapkit.restore.planning.object_effects import Effect, effects
from snapkit.snapshot import Snapshot
from snapkit.snapshot.keyring import VariableReader, read_keystore


def changes_since(backup: Snapshot, live: Snapshot, keystore: Path | None) -> dict[tuple[str, ...], Effect]:
    """Return what `goes away` or `changes` from a backup to a live state, by table and key.

    A recovered object has new indexes, IDs and ciphertext, which are no change. But a role with a new ID has changed,
    because tokens refer to the old one.
    """
    roles = set(live.table("acl_roles", ["Name"])["Name"])
    finished = finished_jobs(backup)
    variables = VariableReader([backup, live], read_keystore(keystore))
    records = {table: (backup.records(table), live.records(table)) for table in TABLES}
    changes = {}
    for effect in effects(backup, live):
        key = (effect.table, *effect.key)
        if effect.table not in TABLES or key in finished:
            continue
        if effect.happens == "goes away":
            is_renewed = effect.table == "acl_roles" and effect.name in roles
            changes[key] = replace(effect, happens="changes", what="ID", values="") if is_renewed else effect
        elif effect.happens == "changes":
            saved, current = (side[effect.key] for side in records[effect.table])
            if has_other_content(key, saved, current, variables):
                changes[key] = effect
    return changes


def deleted_keys(changes: dict[tuple[str, ...], Effect]) -> list[tuple[str, ...]]:
    return sorted(key for key, effect in changes.items() if effect.happens == "goes away")
