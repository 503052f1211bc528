"""Measures many indicators in one backup, and directories with many backups.

    python -m bench.many                     # 1,000 indicators; 10, 100 and 1,000 backups
    python -m bench.many --backups 10 100

It exits with 1 if a goal of README.md is missed. Counting the open files needs Linux or macOS.
"""

from __future__ import annotations

import argparse
import gc
import hashlib
import json
import sys
import tempfile
import time
import tracemalloc
from collections.abc import Callable
from functools import partial
from itertools import pairwise
from pathlib import Path
from typing import Any
from unittest import mock

from cryptography.hazmat.primitives.ciphers.aead import AESGCM

import snapkit
from bench import ROOT
from bench.large import command, lowest
from bench.made_state import SAMPLE, MadeState
from bench.month import write_later
from snapkit.archive.io import spool
from snapkit.snapshot import series
from snapkit.snapshot.keyring import Keyring

LARGER = ROOT / "data/larger/larger.snap"
VARIABLES = 2_000
INDICATORS = 1_000
MAX_SECONDS = 3  # for all indicators
MAX_GROWTH = 1.5  # of the CPU time for each backup, from one directory to the next
TABLE_BACKUPS = 100
MAX_KEPT = 0.1  # the memory that stays after the result of `Backups.table()` is deleted, as a share of it
COMMANDS = {"`search DIR`": "search {} stratum", "`report DIR`": "report {} --json"}


def password(number: int) -> str:
    return hashlib.sha256(str(number).encode()).hexdigest()[:24]


def write_with_variables(path: Path, count: int) -> None:
    """Write the sample with further variables, which are encrypted with its own root key."""
    state = MadeState(1, 1)
    model = state.tables["variables"][0]
    with snapkit.open(SAMPLE) as sample:
        cipher = AESGCM(Keyring(sample.objects).key(model["KeyID"]))
    for number in range(count):
        nonce = number.to_bytes(12)
        items = json.dumps({"user": f"app{number}", "password": password(number)}).encode()
        data = nonce + cipher.encrypt(nonce, items, model["KeyID"].encode())
        state.add("variables", model | {"Path": f"apps/{number}/db", "Data": data})
    state.write(path)


def indicators(count: int) -> list[str]:
    """Return hashes, domains and addresses. Only every hundredth occurs, as the password of a variable."""
    texts = []
    for number in range(count):
        digest = hashlib.sha256(f"indicator {number}".encode()).hexdigest()
        absent = [digest, f"{digest[:9]}.example.com", f"198.18.{number // 256}.{number % 256}"]
        texts.append(absent[number % 3] if number % 100 else password(number))
    return texts


def cpu_seconds(call: Callable[[], object]) -> float:
    start = time.process_time()
    call()
    return time.process_time() - start


def measure_indicators(directory: Path) -> bool:
    """Print the CPU time of `Backups.search()`, without imports. Return whether it meets the goal."""
    write_with_variables(directory / "variables.snap", VARIABLES)
    texts = indicators(INDICATORS)
    modes: dict[str, dict[str, Any]] = {"plain": {}, "ignore_case": {"ignore_case": True}, "regex": {"regex": True}}
    print(f"| {VARIABLES:,} variables | 1 indicator | {INDICATORS:,} indicators | ratio |\n| --- | --- | --- | --- |")
    worst = 0.0
    with snapkit.Backups(directory / "variables.snap") as backups:
        assert len(backups.search(texts[0], ignore_case=True)) == 1  # This also imports pyarrow.
        for name, options in modes.items():
            one, many = (cpu_seconds(partial(backups.search, each, **options)) for each in (texts[:1], texts))
            print(f"| {name} | {one:.2f} s | {many:.2f} s | {many / one:.0f} |", flush=True)
            worst = max(worst, many)
    return worst <= MAX_SECONDS


def count_open_files(backups: Path) -> int:
    """Return the most files that are open while a series is opened and searched, as if each state were large."""
    counts, create = [], tempfile.TemporaryFile

    def count_and_create(**options: Any) -> Any:
        counts.append(sum(1 for _ in Path("/dev/fd").iterdir()))
        return create(**options)

    with (
        mock.patch.object(series, "MAX_WHOLE_BYTES", 0),
        mock.patch.object(spool, "IN_MEMORY", 0),
        mock.patch.object(tempfile, "TemporaryFile", count_and_create),
        snapkit.Backups(backups) as opened,
    ):
        opened.search("stratum")
    return max(counts)


def allocated_bytes() -> int:
    import pyarrow as pa  # At the top, it would count for the peak memory of each command.

    gc.collect()
    return tracemalloc.get_traced_memory()[0] + pa.total_allocated_bytes()


def measure_table(directory: Path, backup_count: int) -> bool:
    """Print the time and the memory of `Backups.table()`. Return whether it holds one table at a time."""
    import pyarrow as pa

    print(f"| {backup_count} backups | rows | CPU time, of a loop | peak, of the result | kept, of the result |")
    print("| --- | --- | --- | --- | --- |")
    results = []
    with snapkit.Backups(write_backups(directory / f"larger-{backup_count}", backup_count, LARGER)) as backups:
        for name in ("alloc_resources", "allocs"):  # The smaller one first: Arrow has one peak for the process.
            seconds = cpu_seconds(partial(backups.table, name))
            tracemalloc.start()
            start = allocated_bytes()
            rows = backups.table(name)
            peak = tracemalloc.get_traced_memory()[1] + pa.default_memory_pool().max_memory() - start
            count, size = len(rows), allocated_bytes() - start
            del rows
            kept = allocated_bytes() - start
            tracemalloc.stop()
            with snapkit.Backups(backups) as again:
                loop = sum(cpu_seconds(partial(each.table, name)) for each in again)
            print(
                f"| `{name}` | {count:,} | {seconds / loop:.2f} | {peak / size:.2f} | {kept / size:.2f} |", flush=True
            )
            results.append(kept <= MAX_KEPT * size)
    print()
    return all(results)


def write_backups(directory: Path, count: int, sample: Path = SAMPLE) -> Path:
    """Return a directory with backups of one state. Create it if it does not exist."""
    if not directory.exists():
        directory.mkdir(parents=True)
        for night in range(count):
            write_later(sample, directory / f"{night:04}.snap", night, shuffle=False)
    return directory


def measure_commands(directories: dict[int, Path]) -> bool:
    """Print the usage of the commands for each number of backups. Return whether it meets the goal."""
    print(f"| backups | {' | '.join(f'{count:,}' for count in directories)} |\n|{' --- |' * (len(directories) + 1)}")
    growth = []
    for name, line in COMMANDS.items():
        usages = [lowest(partial(command, line), [ROOT], backups, 1)[0] for backups in directories.values()]
        cells = [f"{usage.seconds:.1f} s, {usage.peak_bytes / 1e6:,.0f} MB" for usage in usages]
        print(f"| {name} | {' | '.join(cells)} |", flush=True)
        for_each = [usage.seconds / count for usage, count in zip(usages, directories, strict=True)]
        growth += [later / earlier for earlier, later in pairwise(for_each)]
    return max(growth, default=0) <= MAX_GROWTH


def measure_open_files(directories: dict[int, Path]) -> bool:
    """Print the last row of that table. Return whether it meets the goal."""
    counts = list(map(count_open_files, directories.values()))
    print(f"| open files | {' | '.join(map(str, counts))} |\n", flush=True)
    return max(counts) == counts[0]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--backups", type=int, nargs="+", default=[10, 100, 1_000], help="The sizes of the directory.")
    parser.add_argument("--inputs", type=Path, help="Keep the inputs in this directory, or use those that it has.")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as temporary:
        inputs = Path(options.inputs or temporary).absolute()
        directories = {count: write_backups(inputs / f"nights-{count}", count) for count in sorted(options.backups)}
        # The commands come first, because the peak memory of a new process starts at that of its parent.
        results = [measure_commands(directories), measure_open_files(directories)]
        results += [measure_table(inputs, min(TABLE_BACKUPS, max(directories))), measure_indicators(Path(temporary))]
    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
