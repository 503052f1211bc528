"""Measures `triage` and `rotation_list` of eight large snapshots, beside `timeline` and `compare` of the same files.

    python -m bench.triage                                  # print the figures
    python -m bench.triage --write results.md  # and save them

The snapshots are those of an incident in the tests, grown to many copies of the same cluster. So people did much more
in this cluster than in a usual one of its size, which is the worst case for triage.
"""

from __future__ import annotations

import sys
import tempfile
import time
from pathlib import Path

import snapkit
from bench.grow import grow
from bench.speed import peak_memory
from bench.turns import ROOT, medians, options, publish

COPIES = 60
DAYS = sorted((ROOT / "tests/investigate/triage/incidents/insider").glob("day*.snap"))


def timeline_and_diff(paths: list[str]) -> None:
    """Date all events, and compare the first snapshot with the last, with each file opened once."""
    snapshots = [snapkit.open(path) for path in paths]
    snapkit.timeline(*snapshots)
    len(snapkit.compare(snapshots[0], snapshots[-1]).fields)


def main() -> None:
    if sys.argv[1:2] == ["--child"]:
        what, *paths = sys.argv[2:]
        started = time.process_time()
        if what == "both":
            timeline_and_diff(paths)
        elif what == "triage":
            snapkit.triage(*paths)
        else:
            snapkit.rotation_list(*paths)
        print(time.process_time() - started, peak_memory())
        return
    given = options(__doc__, 3).parse_args()
    with tempfile.TemporaryDirectory() as folder:
        paths = [str(Path(folder) / day.name) for day in DAYS]
        sizes = [grow(day, Path(path), copies=COPIES)[0] for day, path in zip(DAYS, paths, strict=True)]
        children = {what: ("bench.triage", what, *paths) for what in ("both", "triage", "rotation")}
        figures = medians(children, given.rounds)
    (both, both_memory), (triage, triage_memory) = figures["both"], figures["triage"]
    rotation, rotation_memory = figures["rotation"]
    page = f"""# Triage

{len(DAYS)} snapshots with {sum(sizes) / 1e6:,.0f} MB of state in all, made by `bench/grow.py`. Processor time,
medians of {given.rounds} rounds, taking turns. Aim: triage takes no longer than the timeline and a diff of the
same files.

| what | seconds | ratio | peak memory of the process |
| --- | --- | --- | --- |
| `timeline` and `compare` | {both:.1f} | 1.00 | {both_memory / 1024:.0f} MiB |
| `triage` | {triage:.1f} | {triage / both:.2f} | {triage_memory / 1024:.0f} MiB |
| `rotation_list` | {rotation:.1f} | {rotation / both:.2f} | {rotation_memory / 1024:.0f} MiB |
"""
    publish(page, given.write)


if __name__ == "__main__":
    main()
