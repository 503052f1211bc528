"""Measures the display of a large table, compared with that of an ordinary DataFrame in the same run.

    python -m bench.display                  # 100,000 rows
    python -m bench.display --rows 1000000

A notebook asks for both the HTML and the text, so a time includes both. It is the median CPU time of the rounds.
"""

from __future__ import annotations

import argparse
import statistics
import time
from pathlib import Path

import numpy as np
import pandas as pd

import snapkit

SOURCE = Path(__file__).parent.parent / "data" / "larger" / "larger.snap"
TABLES = ("jobs", "allocs", "evals", "task_events")


def seconds_of(frame: pd.DataFrame) -> float:
    """Return the CPU time of one display."""
    start = time.process_time()
    frame._repr_html_()  # type: ignore[operator]
    repr(frame)
    return time.process_time() - start


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, default=100_000)
    parser.add_argument("--rounds", type=int, default=9)
    options = parser.parse_args()
    pd.set_option("display.max_columns", 20)  # as in a notebook
    print("| table | rows | seconds | times pandas |")
    print("| --- | --- | --- | --- |")
    with snapkit.open(SOURCE) as snapshot:
        for name in TABLES:
            table = snapshot[name]
            large = table.iloc[np.arange(options.rows) % len(table)]
            rounds = [(seconds_of(large), seconds_of(pd.DataFrame(large))) for _ in range(options.rounds)]
            ours, ordinary = map(statistics.median, zip(*rounds, strict=True))
            print(f"| `{name}` | {len(large):,} | {ours:.3f} | {ours / ordinary:.1f} |")


if __name__ == "__main__":
    main()
