"""Measures the commands that open a state with millions of pending evaluations, beside Nomad's own.

    python -m bench.backlog                     # 2 million evaluations. Creating them takes a minute or two
    python -m bench.backlog --evaluations 200000

Each measurement is a new process, as in `bench/large.py`. Nomad's row needs `make nomad`.
"""

from __future__ import annotations

import argparse
import tempfile
from functools import partial
from pathlib import Path

from bench import ROOT
from bench.large import NOMAD, Operation, command, lowest, nomad
from bench.lopsided import create_days

FILE = "{}/2.snap"
OPERATIONS: dict[str, Operation] = {
    "`snapkit inspect`": partial(command, f"inspect {FILE}"),
    "`snapkit verify`": partial(command, f"verify {FILE}"),
    "`snapkit overview`": partial(command, f"overview {FILE}"),
    "`snapkit sizes --by parent`": partial(command, f"sizes {FILE} --by parent"),
}
OF_NOMAD = {"`nomad operator snapshot inspect`": partial(nomad, f"operator snapshot inspect {FILE}")}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--without-nomad", action="store_true", help="Skip Nomad's row, which takes the longest.")
    parser.add_argument("--evaluations", type=int, default=2_000_000)
    parser.add_argument("--rounds", type=int, default=1)
    parser.add_argument("--inputs", type=Path, help="Keep the inputs in this directory, or use those that it has.")
    options = parser.parse_args()
    operations = OF_NOMAD | OPERATIONS if NOMAD.exists() and not options.without_nomad else OPERATIONS
    with tempfile.TemporaryDirectory() as temporary:
        inputs = create_days("evals", options.evaluations, Path(options.inputs or temporary).absolute())
        print("| operation | seconds | peak MB |\n| --- | --- | --- |")
        for name, operation in operations.items():
            [usage] = lowest(operation, [ROOT], inputs, options.rounds)
            print(f"| {name} | {usage.seconds:.1f} | {usage.peak_bytes / 1e6:,.0f} |", flush=True)


if __name__ == "__main__":
    main()
