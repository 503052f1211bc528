"""Measures the first `fleet check --store` of many small backups, against `verify` of the same files.

    python -m bench.fleet_store                        # 100 backups
    python -m bench.fleet_store --against b024f01e     # also with the code of a commit

It exits with 1 if the goal of README.md is missed.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
from functools import partial
from pathlib import Path

import snapkit
from bench import ROOT
from bench.grow import grow
from bench.large import check_out, command, lowest
from bench.month import SAMPLES
from snapkit import archive

MAX_RATIO = 10  # of the CPU time of the check to that of `verify`
START = 1_795_000_000_000  # the time of the first backup, in milliseconds
INTERVAL = 600_000
INDEXES_PER_WEEK = 10_000


def write_history(directory: Path, count: int) -> None:
    """Write backups that all differ: the five of the sample week, again and again, each week with other IDs."""
    directory.mkdir(parents=True)
    for number in range(count):
        week, day = divmod(number, len(SAMPLES))
        path = directory / f"{number:04}.snap"
        grow(SAMPLES[day], path, seed=week, copies=1)
        with snapkit.open(path) as snapshot:
            meta = snapshot.archive.meta
            state = [snapshot.header, *(bytes([byte]) + bytes(record) for byte, record in snapshot.raw())]
        index = meta["Index"] + week * INDEXES_PER_WEEK
        later = {**meta, "Index": index, "ID": f"{meta['Term']}-{index}-{START + number * INTERVAL}"}
        archive.write(path, later, state, overwrite=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--backups", type=int, default=100)
    parser.add_argument("--against", default="", help="A commit to compare with.")
    parser.add_argument("--rounds", type=int, default=1)
    parser.add_argument("--inputs", type=Path, help="Keep the inputs in this directory, or use those that it has.")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as temporary:
        backups = Path(options.inputs or temporary, f"history-{options.backups}").absolute()
        if not backups.exists():
            write_history(backups, options.backups)
        codes = {"this code": ROOT}
        if options.against:
            codes[options.against] = Path(temporary, "earlier")
            check_out(options.against, codes[options.against])
        verifies, checks = (
            lowest(partial(command, line), list(codes.values()), backups, options.rounds)
            for line in ("verify {}", "fleet check {} --store store")
        )
    print(f"| {options.backups:,} backups | `verify` | `fleet check --store` | ratio |\n| --- | --- | --- | --- |")
    for name, verify, check in zip(codes, verifies, checks, strict=True):
        usage = f"{check.seconds:.1f} s, {check.peak_bytes / 1e6:,.0f} MB"
        print(f"| {name} | {verify.seconds:.1f} s | {usage} | {check.seconds / verify.seconds:.1f} |")
    sys.exit(0 if checks[0].seconds <= MAX_RATIO * verifies[0].seconds else 1)


if __name__ == "__main__":
    main()
