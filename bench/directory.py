"""Measures `verify DIR` for a raft.db of a quarter of the size and of the full size, intact and damaged.

    python -m bench.directory                     # print the results for 1 GB
    python -m bench.directory --write results.md  # and save them

The log repeats a real cluster's week, and there is no Raft snapshot, so every entry gets all checks. The damage is a
branch page of zeros, after which all pages are searched. The files are deleted afterwards.
"""

from __future__ import annotations

import os
import resource
import subprocess
import sys
import tempfile
import time
from dataclasses import replace
from itertools import cycle, islice
from pathlib import Path
from platform import python_version

import snapkit
from bench.turns import ROOT, medians, options, publish
from snapkit._internal.raftlog import boltdb
from snapkit._internal.raftlog.entries import read_entries, write_entries

MEMORY_AIM = 300  # MB


def write_log(folder: Path, megabytes: int) -> None:
    """Write a raft.db of at least this size, with as few entries on a page as Nomad's has."""
    from tests._internal.raftlog.servers import data_directory

    week = read_entries(data_directory("v2.0.5")).entries
    count = megabytes * 10**6 * len(week) // sum(len(entry.data) for entry in week) * 3 // 4
    boltdb.PAGE_ELEMENTS = 3
    folder.mkdir()
    while True:
        entries = (replace(entry, index=index) for index, entry in enumerate(islice(cycle(week), count), 1))
        write_entries(folder / "raft.db", entries)
        size = (folder / "raft.db").stat().st_size
        if megabytes <= size / 10**6 <= megabytes * 1.05:
            return
        (folder / "raft.db").unlink()
        count = int(count * megabytes * 1.01e6 / size)


def zero_a_branch(path: Path) -> None:
    with path.open("r+b") as file:
        header = boltdb.BoltFile(file).buckets[b"logs"]
        os.pwrite(file.fileno(), bytes(boltdb.PAGE_SIZE), int.from_bytes(header[:8], "little") * boltdb.PAGE_SIZE)


def child(folder: str) -> None:
    """Print the CPU seconds, the peak memory in KiB, and the number of entries that can be rebuilt."""
    verify = snapkit.verify
    before = time.process_time()
    status = verify(folder).server
    assert not status.loss, status.loss
    print(time.process_time() - before, resource.getrusage(resource.RUSAGE_SELF).ru_maxrss, status.index)


def main() -> None:
    """Measure, and print or write a table."""
    parser = options(__doc__, 1)
    parser.set_defaults(megabytes=1000)
    asked = parser.parse_args()
    rows = []
    with tempfile.TemporaryDirectory() as temporary:
        for megabytes in (asked.megabytes // 4, asked.megabytes):
            folder = Path(temporary) / str(megabytes)
            # In a process of its own, because a child inherits the peak memory of its parent.
            command = [sys.executable, "-m", "bench.directory", "--prepare", str(folder), str(megabytes)]
            subprocess.run(command, check=True, cwd=ROOT)
            for state in ("intact", "damaged"):
                if state == "damaged":
                    zero_a_branch(folder / "raft.db")
                figures = medians({state: ("bench.directory", str(folder))}, asked.rounds)[state]
                rows.append((state, (folder / "raft.db").stat().st_size / 10**6, *figures))
    first = rows[0][2] / rows[0][1]
    lines = [
        "# Checking a data directory",
        "",
        f"CPU seconds, medians of {asked.rounds}, Python {python_version()}.",
        f"The aim is the same time per MB for both sizes, and less than {MEMORY_AIM} MB of memory.",
        "",
        "| raft.db | MB | entries | seconds | time per MB, relative to the first line | peak memory, MB |",
        "| --- | --- | --- | --- | --- | --- |",
        *(
            f"| {state} | {size:,.0f} | {count:,.0f} | {cpu:.1f} | {cpu / size / first:.2f} | {kib * 1.024e-3:.0f} |"
            for state, size, cpu, kib, count in rows
        ),
        "",
    ]
    publish("\n".join(lines), asked.write)


if __name__ == "__main__":
    if sys.argv[1:2] == ["--child"]:
        child(sys.argv[2])
    elif sys.argv[1:2] == ["--prepare"]:
        write_log(Path(sys.argv[2]), int(sys.argv[3]))
    else:
        main()
