"""Measures how the time and the memory of each operation grow with a lopsided state.

    python -m bench.lopsided                       # all shapes and operations
    python -m bench.lopsided queue groups why      # only these shapes, or these operations

`bench/shapes.py` describes the shapes. Each is created at two sizes, of which the larger is ten times the smaller. A
cell has the ratio of the CPU times, and the seconds at the larger size. A second table has the same for the peak memory
of the process, and a third the worst ratios. The lowest of the rounds counts. The exit status is 1 if a ratio exceeds
its goal.

Each measurement is a fork of a process that has run all operations on a tiny state, so it includes no imports.
"""

from __future__ import annotations

import argparse
import io
import multiprocessing
import os
import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import chdir, contextmanager, redirect_stderr, redirect_stdout
from pathlib import Path
from unittest import mock

import snapkit
from bench import ROOT
from bench.large import Setup, Usage, served
from bench.shapes import SHAPES
from snapkit import cli

GROWTH = 10
MAX_TIME_RATIO = 15
MAX_MEMORY_RATIO = 10
BROWSE = "browse()"
#: The commands run in the directory with the two days. The cluster of `restore` is day 2, served.
COMMANDS = {
    "overview": "overview 2.snap",
    "verify": "verify 2.snap",
    "diff": "diff 1.snap 2.snap",
    "why": "why {job} 1.snap 2.snap",
    "triage": "triage 1.snap 2.snap",
    "timeline": "timeline 1.snap 2.snap",
    "report": "report 1.snap 2.snap -o report.html --overwrite",
    "restore": "restore 1.snap --plan",
}
OPERATIONS = (*COMMANDS, BROWSE)


def run(operation: str, shape: str) -> None:
    """Run an operation in this process, and discard its output."""
    if operation == BROWSE:
        snapkit.browse("2.snap")
        return
    arguments = COMMANDS[operation].format(job=SHAPES[shape].job).split()
    errors = io.StringIO()
    try:
        with (
            mock.patch.object(sys, "argv", ["snapkit", *arguments]),
            Path(os.devnull).open("w") as nowhere,
            redirect_stdout(nowhere),
            redirect_stderr(errors),
        ):
            cli.main()
    except SystemExit as end:
        if end.code not in (None, 0, 1):  # 1 reports findings
            raise RuntimeError(f"{operation} failed on the shape {shape}: {errors.getvalue()}") from None


def usage_of(operation: str, shape: str) -> Usage:
    start = time.process_time()
    run(operation, shape)
    return Usage(time.process_time() - start, resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * 1024)


def measure(operation: str, shape: str) -> Usage:
    with multiprocessing.get_context("fork").Pool(1) as pool:
        return pool.apply(usage_of, (operation, shape))


def create_days(shape: str, size: int, parent: Path) -> Path:
    """Return the directory with the two days of a shape. A child process creates them, so this one stays small."""
    directory = parent / f"{shape}-{size}"
    if not directory.exists():
        subprocess.run([sys.executable, "-m", "bench.shapes", shape, str(size), directory], cwd=ROOT, check=True)
    return directory


@contextmanager
def inputs(shape: str, size: int, parent: Path) -> Iterator[None]:
    """Enter the directory with the two days of a shape, and serve day 2."""
    directory = create_days(shape, size, parent)
    with served(Setup(ROOT, directory, directory), "2.snap") as (_, variables), chdir(directory):
        others = {name: value for name, value in os.environ.items() if not name.startswith("NOMAD_")}
        with mock.patch.dict(os.environ, others | variables, clear=True):
            yield


def import_everything(operations: list[str], parent: Path) -> None:
    with inputs("releases", 3, parent):
        for operation in operations:
            run(operation, "releases")


def lowest(operations: list[str], shape: str, size: int, parent: Path, rounds: int) -> list[Usage]:
    with inputs(shape, size, parent):
        return [min(measure(operation, shape) for _ in range(rounds)) for operation in operations]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("words", nargs="*", help="Measure only these shapes, or these operations.")
    parser.add_argument("--rounds", type=int, default=1)
    parser.add_argument("--inputs", type=Path, help="Keep the inputs in this directory, or use those that it has.")
    options = parser.parse_args()
    if unknown := set(options.words) - {*SHAPES, *OPERATIONS}:
        parser.error(f"Choose from {', '.join([*SHAPES, *OPERATIONS])}, and not {', '.join(unknown)}.")
    shapes = [each for each in SHAPES if each in options.words] or list(SHAPES)
    operations = [each for each in OPERATIONS if each in options.words] or list(OPERATIONS)
    heading = f"| shape | {' | '.join(operations)} |\n{'| --- ' * (len(operations) + 1)}|"
    memory_rows = []
    worst_time, worst_memory = dict.fromkeys(operations, 0.0), dict.fromkeys(operations, 0.0)
    with tempfile.TemporaryDirectory() as temporary:
        parent = Path(options.inputs or temporary).absolute()
        import_everything(operations, parent)
        print(heading, flush=True)
        for shape in shapes:
            size = SHAPES[shape].size
            smaller = lowest(operations, shape, size // GROWTH, parent, options.rounds)
            larger = lowest(operations, shape, size, parent, options.rounds)
            times, peaks = [], []
            for operation, small, large in zip(operations, smaller, larger, strict=True):
                time_ratio = large.seconds / small.seconds
                memory_ratio = large.peak_bytes / small.peak_bytes
                worst_time[operation] = max(worst_time[operation], time_ratio)
                worst_memory[operation] = max(worst_memory[operation], memory_ratio)
                times.append(f"{time_ratio:.1f} ({large.seconds:.1f} s)")
                peaks.append(f"{memory_ratio:.1f} ({large.peak_bytes / 1e6:.0f} MB)")
            print(f"| {shape} {size:,} | {' | '.join(times)} |", flush=True)
            memory_rows.append(f"| {shape} {size:,} | {' | '.join(peaks)} |")
    print("", heading, *memory_rows, "", heading.replace("shape", "worst ratio", 1), sep="\n")
    for name, worst in {"CPU time": worst_time, "peak memory": worst_memory}.items():
        print(f"| {name} | {' | '.join(f'{ratio:.1f}' for ratio in worst.values())} |")
    meets_goals = max(worst_time.values()) <= MAX_TIME_RATIO and max(worst_memory.values()) <= MAX_MEMORY_RATIO
    sys.exit(0 if meets_goals else 1)


if __name__ == "__main__":
    main()
