"""Snapshots that lack objects, and the recorded results of their recovery."""

from __future__ import annotations

import json
from collections.abc import Iterable
from functools import cache
from pathlib import Path
from typing import Any

import snapkit
from snapkit import Client
from snapkit import archive as container
from snapkit.restore.objects.selection import TABLES
from snapkit.restore.recover import recover
from snapkit.snapshot.edit import Edits, edited
from tests.conftest import ORACLES, path_of
from tests.support.shells import quoted

ORACLE = ORACLES / "recovered.json"
THURSDAY = path_of("v2.0.5/thursday")
FRIDAY = path_of("v2.0.5/friday")
LOST = [("jobs", "payments", "payments"), ("variables", "payments", "psp/credentials")]
KINDS = sorted(set(TABLES) - {"acl_tokens"} | {"job_versions", "job_submissions", "job_summaries", "scaling_policies"})


def without(tables: Iterable[str], tmp_path: Path) -> Path:
    """Return Friday's archive without the records of some tables. Built-in objects stay."""
    with snapkit.open(FRIDAY) as snap:
        edits = Edits()
        for table in tables:
            for key in snap.records(table):
                if (table, key[0]) not in {("namespaces", "default"), ("node_pools", "all"), ("node_pools", "default")}:
                    edits.delete(table, *key)
        state = b"".join(edited(snap, {}, edits))
        path = tmp_path / "without.snap"
        container.write(path, snap.archive.meta, [state], len(state))
    return path


def every_object(path: Path = FRIDAY) -> list[tuple[str, ...]]:
    """Return all objects of an archive that can be recovered. Only Friday's include tokens."""
    tables = TABLES if path == FRIDAY else [table for table in TABLES if table != "acl_tokens"]
    with snapkit.open(path) as snap:
        every = [(table, *map(str, key)) for table in tables for key in snap.records(table)]
    runs = ("dispatch-", "periodic-")
    return [one for one in every if not any(run in one[-1] for run in runs) and one[1:] not in (("all",), ("default",))]


def outcome(client: Client, objects: list[tuple[str, ...]]) -> list[dict[str, Any]]:
    """Return the result for each object, without values that differ each time."""
    done = recover(client, FRIDAY, objects)
    steps = done.steps
    steps["Note"] = steps["Note"].str.replace(quoted(done.source), FRIDAY.name)
    steps["Note"] = steps["Note"].str.replace(done.source, FRIDAY.name)
    return [
        {name: list(row[name]) if name == "Key" else row[name] for name in ("Table", "Key", "Action", "Result", "Note")}
        for row in steps.to_dict("records")
    ]


#: Archives, with the number of objects that can be recovered.
OLDER = [("v1.8.4/tuesday", 19), ("v1.4.14/tuesday", 16), ("v0.12.12/monday", 7)]


def gone(snap: snapkit.Snapshot, *tables: str) -> bytes:
    edits = Edits()
    for table in tables:
        for key in snap.records(table):
            edits.delete(table, *key)
    return b"".join(edited(snap, {}, edits))


@cache
def recorded() -> Any:
    return json.loads(ORACLE.read_text(encoding="utf-8"))
