"""Dispatched jobs that have a schedule: as records, and in the real snapshots in `schedules/`."""

from __future__ import annotations

from pathlib import Path

from tests.support.indexed_archives import archive

BEFORE, AFTER = sorted(Path(__file__).with_name("schedules").glob("*.snap"))
PURGED = "dump/dispatch-1798674856-66b37f8d"


def job(name, index, **fields):
    indexes = dict.fromkeys(("CreateIndex", "ModifyIndex", "JobModifyIndex"), index)
    names = {"Namespace": "default", "ID": name, "ParentID": name.rpartition("/")[0]}
    return names | indexes | {"Type": "batch", "TaskGroups": [{"Name": "main", "Count": 1}]} | fields


BLOCKS = {"Periodic": {"Enabled": True, "Spec": "30 3 * * *"}, "ParameterizedJob": {"Payload": "optional"}}
PARENT = job("dump", 3, **BLOCKS)
ORDERS = job("dump/dispatch-1-a", 4, Dispatched=True, **BLOCKS)

RUN = job("dump/dispatch-1-a/periodic-2", 6, Dispatched=True, Status="dead")


def saved(folder, index, jobs, allocs=()):
    path = folder / f"{index}.snap"
    tables = {"jobs": jobs, "job_versions": jobs, "allocs": allocs}
    path.write_bytes(archive(tables, index, f"2-{index}-17954717{index}000"))
    return path
