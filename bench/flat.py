"""Measures each flat table, compared with `snap.allocs` in the same run, at two sizes.

    python -m bench.flat                     # 2,500 and 25,000 allocations
    python -m bench.flat --allocs 5000

Times are the lowest CPU time of the rounds. Memory is the peak that Python and Arrow
allocate for the table.
"""

from __future__ import annotations

import argparse
import math
import tempfile
import time
import tracemalloc
from contextlib import ExitStack
from itertools import product
from pathlib import Path

import pyarrow as pa

import snapkit
from bench.grow import grow
from snapkit.snapshot.flat_tables import FLAT_TABLES

SOURCE = Path(__file__).parent.parent / "data" / "v2.0.5" / "friday.snap"
TABLES = ("allocs", *FLAT_TABLES)
DEFAULT_POOL = pa.default_memory_pool()
POOLS: list[pa.MemoryPool] = []  # a pool must outlive its buffers


def seconds_of(snapshots: list[snapkit.Snapshot], rounds: int) -> dict[str, list[float]]:
    """Return the lowest CPU time of each table in each snapshot. All measurements take turns."""
    lowest = {table: [math.inf] * len(snapshots) for table in TABLES}
    for _, table, (number, snapshot) in product(range(rounds), TABLES, enumerate(snapshots)):
        start = time.process_time()
        snapshot.table(table, metadata=True)  # masked as usual, but not cached
        lowest[table][number] = min(lowest[table][number], time.process_time() - start)
    return lowest


def memory_of(snapshot: snapkit.Snapshot, table: str) -> int:
    """Return the peak bytes of reading a table."""
    POOLS.append(pool := pa.proxy_memory_pool(DEFAULT_POOL))
    pa.set_memory_pool(pool)
    tracemalloc.start()
    snapshot.table(table, metadata=True)
    peak = tracemalloc.get_traced_memory()[1] + pool.max_memory()
    tracemalloc.stop()
    pa.set_memory_pool(DEFAULT_POOL)
    return int(peak)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--allocs", type=int, default=25_000)
    parser.add_argument("--rounds", type=int, default=4)
    options = parser.parse_args()
    with snapkit.open(SOURCE) as source:
        copies = options.allocs // len(source.allocs) // 10
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        for factor in (1, 10):
            grow(SOURCE, Path(folder, f"{factor}.snap"), copies=copies * factor)
        small, large = (stack.enter_context(snapkit.open(Path(folder, f"{factor}.snap"))) for factor in (1, 10))
        times = seconds_of([small, large], options.rounds)
        print("| table | rows | seconds | times `allocs` | growth of time | growth of memory |")
        print("| --- | --- | --- | --- | --- | --- |")
        for table, (fewer, seconds) in times.items():
            ratios = (seconds / times["allocs"][1], seconds / fewer, memory_of(large, table) / memory_of(small, table))
            cells = " | ".join(f"{ratio:.1f}" for ratio in ratios)
            print(f"| `{table}` | {len(large[table]):,} | {seconds:.2f} | {cells} |")


if __name__ == "__main__":
    main()
