"""Measures the fleet's store for two nights of a large cluster. In the second, 1% of the records are changed.

    python -m bench.fleet --megabytes 1000

Each step runs in its own process. The results are its CPU time, and its peak memory above that after the imports.
"""

from __future__ import annotations

import argparse
import hashlib
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import snapkit
from bench.grow import grow
from bench.speed import SMALL, peak_memory
from bench.turns import medians, options, publish
from snapkit import archive
from snapkit._internal.schema.codec import pack, text, unpack
from snapkit._internal.schema.types import BY_BYTE
from snapkit.snapshot import Snapshot

ROOT = Path(__file__).parent.parent
SQL = {
    "SQL: failed allocations by job": "SELECT JobID, count(*) FROM allocs WHERE ClientStatus = 'failed' GROUP BY ALL",
    "SQL: a nested field of job versions": "SELECT DISTINCT ID, TaskGroups->>'$[0].Tasks[0].Name' FROM job_versions",
}
STEPS = ("check", "first extraction", "second extraction", *SQL, "history of a job", "since when", "growth by job")


def next_night(source: Path, target: Path) -> None:
    """Write the backup of the next night: 0.8% of the records changed, 0.1% deleted, 0.1% added."""
    with snapkit.open(source) as snapshot:
        pieces = list(_change(snapshot))
        meta = dict(snapshot.archive.meta)
        term, index, milliseconds = map(int, meta["ID"].split("-"))
        meta |= {"Index": index + 1000, "ID": f"{term}-{index + 1000}-{milliseconds + 86_400_000}"}
        archive.write(target, meta, pieces, sum(map(len, pieces)))


def _change(snapshot: Snapshot) -> Iterator[bytes]:
    yield snapshot.header
    for number, (byte, value) in enumerate(snapshot.raw()):
        draw = int.from_bytes(hashlib.blake2b(b"%d" % number, digest_size=4).digest(), "big") % 1000
        kind = BY_BYTE.get(byte)
        if draw >= 10 or kind is None or kind.table in ("indexes", "cluster_metadata"):
            yield bytes([byte]) + value
        elif draw:
            record = unpack(value)
            if draw == 1 and kind.key:
                yield bytes([byte]) + value
                name = kind.key[-1].encode()
                if isinstance(record.get(name), bytes):
                    record[name] = (text(record[name]) + "-new").encode()
            record[b"ModifyIndex"] = 1_000_000
            yield bytes([byte]) + pack(record)


def measure(step: str, directory: Path) -> None:
    """Run one step. Print the CPU seconds, and the MiB above the start."""
    store = directory / "store"
    small: dict[str, Any] = {"store": store.with_name(f"{store.name}-warm"), "key": "bench"}
    snapkit.Catalog(str(ROOT / "data" / "v2.0.5" / "*.snap"), **small).sql("SELECT count(*) FROM jobs")  # imports
    settings: dict[str, Any] = {"store": store, "key": "bench"}
    nights = [str(directory / f"{night}.snap") for night in (1, 2)]
    before, started = peak_memory(), time.process_time()
    if step == "check":
        snapkit.Catalog(nights[0]).refresh()
    elif "extraction" in step:
        snapkit.Catalog(nights[: 1 + step.startswith("second")], **settings).refresh()
    else:
        catalog = snapkit.Catalog(nights, **settings)
        key = ("default", "node-exporter-00000") if step != "growth by job" else ()
        if step in SQL:
            catalog.sql(SQL[step])
        elif step == "history of a job":
            catalog.history("jobs", *key)
        elif step == "since when":
            catalog.when("jobs", *key, "Priority >= 50")
        else:
            catalog.growth("job")
    print(time.process_time() - started, (peak_memory() - before) / 1024)


def main() -> None:
    parser = options(__doc__, 1)
    parser.add_argument("--child", nargs=2, help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if arguments.child:
        measure(arguments.child[0], Path(arguments.child[1]))
        return
    with tempfile.TemporaryDirectory() as temporary:
        directory = Path(temporary)
        size, _ = grow(SMALL, directory / "1.snap", arguments.megabytes)
        next_night(directory / "1.snap", directory / "2.snap")
        figures = medians({step: ("bench.fleet", step, temporary) for step in STEPS}, rounds=1)  # they fill the store
        stored = sum(path.stat().st_size for path in (directory / "store").rglob("*") if path.is_file())
    rows = [f"| {step} | {seconds:.1f} | {memory:,.0f} MiB |" for step, (seconds, memory) in figures.items()]
    summary = f"{size / 1e6:,.0f} MB of state. The store takes {stored / 1e6:,.0f} MB."
    publish("\n".join([summary, "", "| step | seconds | memory |", "| --- | --- | --- |", *rows, ""]), arguments.write)


if __name__ == "__main__":
    main()
