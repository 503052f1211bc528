"""Measures `open_log().writes` for a Raft log of 20,000 entries, compared with reading and decoding each entry once.

    python -m bench.log                            # print the results
    python -m bench.log --write results.md  # and save them

The log repeats a real cluster's week. Both measurements take turns, and their medians are compared.
"""

from __future__ import annotations

import tempfile
import time
from collections.abc import Callable
from dataclasses import replace
from itertools import cycle, islice
from pathlib import Path
from platform import python_version
from statistics import median

import msgpack

from bench.turns import options, publish
from snapkit._internal.raftlog.boltdb import read_bucket
from snapkit._internal.raftlog.entries import COMMAND, read_entries, write_entries
from snapkit.analysis.log import Log
from tests._internal.raftlog.servers import data_directory

ENTRIES = 20_000
AIM = 5


def decode_once(path: Path) -> None:
    """Read the file, and decode each entry and its request."""
    for _, value in read_bucket(path, b"logs"):
        entry = msgpack.unpackb(value, raw=True, strict_map_key=False)
        if entry[b"Type"] == COMMAND:
            msgpack.unpackb(memoryview(entry[b"Data"])[1:], raw=True, strict_map_key=False)


def seconds(work: Callable[[], object]) -> float:
    """Return the CPU seconds that the work takes."""
    before = time.process_time()
    work()
    return time.process_time() - before


def main() -> None:
    """Measure, and print or write a table."""
    asked = options(__doc__, 5).parse_args()
    week = read_entries(data_directory("v2.0.5")).entries
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder) / "raft.db"
        many = (replace(entry, index=index) for index, entry in enumerate(islice(cycle(week), ENTRIES), 1))
        write_entries(path, many)
        size = path.stat().st_size
        jobs = {
            "read the file and decode each entry once": lambda: decode_once(path),
            "`Log.writes`: what people wrote, with sentences": lambda: Log(read_entries(path), []).writes,
            "`Log.entries`: all entries, with sentences": lambda: Log(read_entries(path), []).entries,
        }
        rounds = [{name: seconds(work) for name, work in jobs.items()} for _ in range(asked.rounds)]
    times = {name: median(one[name] for one in rounds) for name in jobs}
    first = next(iter(times.values()))
    lines = [
        "# Listing a Raft log",
        "",
        f"{ENTRIES:,} entries ({size:,} bytes) in BoltDB.",
        f"CPU seconds, medians of {asked.rounds}, Python {python_version()}.",
        f"The aim is at most {AIM} times the first line.",
        "",
        "| what | seconds | ratio |",
        "| --- | --- | --- |",
        *(f"| {name} | {time:.2f} | {time / first:.1f} |" for name, time in times.items()),
        "",
    ]
    publish("\n".join(lines), asked.write)


if __name__ == "__main__":
    main()
