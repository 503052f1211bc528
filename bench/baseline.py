"""Measures `inspect`, and opening all tables, against a process that only decompresses and hashes the same file.

    python -m bench.baseline                      # on 200 MB of state, which it creates first
    python -m bench.baseline --file my.snap       # on another snapshot
    python -m bench.baseline --against b024f01e   # also with the code of a commit

Each measurement is a new process. They take turns, and the median counts. The start is the time of the same process
for a small sample, which is almost all imports. README.md has the goals.
"""

from __future__ import annotations

import argparse
import compileall
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from statistics import median
from typing import NamedTuple

from bench import ROOT
from bench.large import ALL_TABLES, Setup, check_out, finish, start

SAMPLE = ROOT / "data/v2.0.5/friday.snap"
MEGABYTES = 196  # the least size. The copies are a little longer than the sample
BASELINE = "decompress and hash"
#: It uses the same libraries as snapkit, in one thread. It reads neither the tar nor the records, and keeps nothing.
DECOMPRESS_AND_HASH = """
import hashlib, sys
from isal import isal_zlib
inflater, digest = isal_zlib.decompressobj(31), hashlib.sha256()
with open(sys.argv[1], "rb") as file:
    while data := file.read(1 << 16):
        digest.update(inflater.decompress(data))
"""
#: The arguments of Python, before the name of the file.
OPERATIONS = {"`inspect`": ["-m", "snapkit", "inspect"], "open, and all tables": ["-c", ALL_TABLES]}


class Times(NamedTuple):
    wall: float
    cpu: float


def run(setup: Setup, arguments: list[str], file: Path) -> Times:
    began = time.perf_counter()
    usage, _ = finish(start(setup, [*arguments, str(file)]))
    return Times(time.perf_counter() - began, usage.seconds)


def measure(rows: dict[str, tuple[Setup, list[str]]], file: Path, rounds: int) -> dict[str, Times]:
    """Return the median times of each row."""
    runs: dict[str, list[Times]] = {name: [] for name in rows}
    for _ in range(rounds):
        for name, (setup, arguments) in rows.items():
            runs[name].append(run(setup, arguments, file))
    return {name: Times(*map(median, zip(*times, strict=True))) for name, times in runs.items()}


def print_table(large: dict[str, Times], small: dict[str, Times]) -> None:
    headings = [f"{clock} seconds | ratio | start | ratio without the start" for clock in ("wall", "CPU")]
    print(f"| process | {' | '.join(headings)} |\n{'| --- ' * 9}|")
    for name in large:
        cells = []
        for whole, begin, baseline, baseline_begin in zip(
            large[name], small[name], large[BASELINE], small[BASELINE], strict=True
        ):
            without_start = (whole - begin) / max(baseline - baseline_begin, 0.001)
            cells += [f"{whole:.2f}", f"{whole / baseline:.1f}", f"{begin:.2f}", f"{without_start:.1f}"]
        print(f"| {name} | {' | '.join(cells)} |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--file", type=Path, help="The snapshot. Default: copies of the sample cluster.")
    parser.add_argument("--against", default="", help="A commit to compare with.")
    parser.add_argument("--rounds", type=int, default=9)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as temporary:
        directory = Path(temporary)
        file = Path(options.file or directory / "grown.snap").absolute()
        if not options.file:
            grow = [sys.executable, "-m", "bench.grow", str(SAMPLE), str(file), "--megabytes", str(MEGABYTES)]
            subprocess.run(grow, cwd=ROOT, check=True)
        codes = {"": ROOT}
        if options.against:
            check_out(options.against, directory / "earlier")
            codes[f", {options.against}"] = directory / "earlier"
        rows = {BASELINE: (Setup(ROOT, directory, directory), ["-c", DECOMPRESS_AND_HASH])}
        for suffix, code in codes.items():
            compileall.compile_dir(code / "snapkit", quiet=1)  # an installed package has its bytecode
            for name, arguments in OPERATIONS.items():
                rows[name + suffix] = Setup(code, directory, directory), arguments
        print_table(measure(rows, file, options.rounds), measure(rows, SAMPLE, options.rounds))


if __name__ == "__main__":
    main()
