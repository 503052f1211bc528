"""`sizes DIR` accounts for every byte of a server's files."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests._internal.raftlog.disks import PAGE, Pages, damaged_disk, raft_db, states, unpacked
from tests._internal.raftlog.servers import data_directory
from tests.cli import failed, output_of, run
from tests.conftest import path_of


def rows(disk: Path, by: str) -> list[dict]:
    return json.loads(output_of("sizes", disk, "--by", by, "--json"))


@pytest.mark.parametrize("name", ["1.11.3", "1.3.14-no-state", "wal", "newest-leaf", "freelist", "log-gone"])
def test_the_parts_add_up_to_the_files(name: str, tmp_path: Path) -> None:
    if name == "wal":
        disk = data_directory("v2.0.5-wal-short")
    else:
        disk = unpacked(name, tmp_path) if name[0].isdigit() else damaged_disk("1.11.3", name, tmp_path)
    parts = json.loads(run("sizes", disk, "--by", "disk", "--json").out)
    assert sum(row["Bytes"] for row in parts) == sum(path.stat().st_size for path in disk.rglob("*") if path.is_file())
    assert all(row["Remedy"] for row in parts)


def test_free_pages_are_those_of_the_freelist(tmp_path: Path) -> None:
    disk = unpacked("1.11.3", tmp_path)
    parts = {row["Part"]: row["Bytes"] for row in rows(disk, "disk")}
    assert parts["log: free pages"] == (len(Pages(raft_db(disk)).free) + 1) * PAGE  # with the freelist itself


def test_the_bytes_of_purged_jobs_are_found_in_the_log(tmp_path: Path) -> None:
    disk = unpacked("1.11.3-purged", tmp_path)
    types, objects = rows(disk, "log-type"), rows(disk, "log-object")
    assert types[0]["Type"] == "JobRegister"
    assert sum(row["Bytes"] for row in types) == sum(row["Bytes"] for row in objects)
    assert {(row["Key"], row["Deleted"]) for row in objects[:30]} == {(f"default/churn{n}", True) for n in range(30)}
    assert "of these bytes belong to jobs that were deleted or purged since." in output_of("sizes", disk)


def test_json_is_still_about_the_newest_state(tmp_path: Path) -> None:
    disk = unpacked("1.11.3", tmp_path)
    ran = run("sizes", disk, "--json")
    assert (ran.out, "--by disk" in ran.err) == (run("sizes", states(disk)[-1], "--json").out, True)
    assert "requires a server's data directory" in failed(run("sizes", path_of("v2.0.5/friday"), "--by", "disk"))
