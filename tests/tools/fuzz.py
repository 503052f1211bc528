"""Fuzzes everything that reads snapshots, with any bytes as an archive, a state or the records of a state.

python -m tests.tools.fuzz CORPUS [options of libFuzzer]    # needs the package atheris
"""

from __future__ import annotations

import sys
from contextlib import suppress
from pathlib import Path

from snapkit.archive import Limits
from snapkit.checks import verify
from snapkit.errors import SnapshotError
from snapkit.snapshot import open_snapshot
from tests.support import forge

LIMITS = Limits(total=1 << 22, record=1 << 20, records=10_000)


def one(data: bytes) -> None:
    """Read the data. Each reader must succeed or raise a SnapshotError. Anything else is a crash."""
    kind, data = data[:1], data[1:]
    if kind == b"s":
        data = b"\x80" + data
    elif kind == b"a":
        data = forge.archive(b"\x80" + data)
    elif kind == b"t":
        data = forge.gzipped(data)
    with suppress(SnapshotError):
        report = verify(data, "2.0.5", limits=LIMITS)
        assert all(finding.place and finding.message for finding in report.finding_list)
        report.to_json()
    with suppress(SnapshotError), open_snapshot(data, limits=LIMITS) as snapshot:
        repr(snapshot)
        for table in snapshot.tables.index:
            with suppress(SnapshotError):
                snapshot.table(table)


def main() -> None:
    import atheris

    # Measure the coverage of only our own code, because pandas is much larger.
    for name in [name for name in sys.modules if name.startswith("snapkit.")]:
        del sys.modules[name]
    with atheris.instrument_imports(include=["snapkit"]):
        import tests.tools.fuzz as fresh

        fresh = __import__("importlib").reload(fresh)
    atheris.Setup(sys.argv, fresh.one)
    atheris.Fuzz()


def seeds(folder: Path) -> None:
    """Write the first inputs: real archives, and records of every type."""
    from snapkit._internal.schema.types import TYPES

    folder.mkdir(parents=True, exist_ok=True)
    for kind in TYPES:
        value = forge.example_struct(kind.struct)
        record = forge.record(kind.byte, [value] if kind.table == "time_table" else value)
        (folder / f"{kind.table}").write_bytes(b"s" + record)
    (folder / "little").write_bytes(b"a" + forge.LITTLE[1:])
    (folder / "tar").write_bytes(b"t" + forge.tar(forge.members(forge.LITTLE)))
    (folder / "archive").write_bytes(b"x" + forge.archive(forge.LITTLE))


if __name__ == "__main__":
    main()
