"""Randomly damaged logs and requests give a result or a SnapshotError."""

from __future__ import annotations

from pathlib import Path
from random import Random

from tests._internal.raftlog.fuzz import one, seeds


def test_random_damage_gives_a_result_or_a_snapshot_error(tmp_path: Path) -> None:
    seeds(tmp_path)
    random, samples = Random(20261217), [path.read_bytes() for path in sorted(tmp_path.iterdir())]
    for _ in range(300):
        data = bytearray(random.choice(samples))
        for _ in range(random.randint(1, 8)):
            at = random.randrange(1, len(data))
            data[at : at + random.randint(0, 3)] = random.randbytes(random.randint(0, 3))
        one(bytes(data))
