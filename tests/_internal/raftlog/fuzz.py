"""Fuzzes the readers of Raft logs, with any bytes as a raft.db, a segment of the WAL, or a single request.

python -m tests._internal.raftlog.fuzz CORPUS [options of libFuzzer]    # needs the package atheris
"""

from __future__ import annotations

import struct
import sys
import tempfile
from contextlib import suppress
from pathlib import Path

import fastcrc

from snapkit._internal.raftlog.entries import Entries, Entry, index_range, read_entries, write_entries
from snapkit.analysis.log import Log
from snapkit.errors import SnapshotError
from tests._internal.raftlog.servers import data_directory

FOLDER = Path(tempfile.mkdtemp(prefix="snapkit-fuzz-", dir="/dev/shm" if Path("/dev/shm").is_dir() else None))


def one(data: bytes) -> None:
    """Read the bytes. Each reader returns what it promises, or raises a SnapshotError; anything else is a crash."""
    kind, data = data[:1], data[1:]
    if kind == b"r":
        _look_at(Entries(Path("r"), (Entry(1, 1, 0, data, None), Entry(2, 1, 0, data, None))))
        return
    path = FOLDER / ("raft.db" if kind == b"b" else f"{1:020d}-{0:016x}.wal")
    path.write_bytes(data if kind == b"b" else segment(data))
    for recovered in (False, True):
        with suppress(SnapshotError):
            _look_at(read_entries(path, recovered=recovered))
    with suppress(SnapshotError):
        index_range(path if kind == b"b" else FOLDER)
    path.unlink()


def _look_at(entries: Entries) -> None:
    log = Log(entries, [])
    assert set(log.entries.index) == {entry.index for entry in entries.entries}
    for entry in entries.entries[:20]:
        with suppress(SnapshotError):
            log.get(entry.index)


def segment(content: bytes) -> bytes:
    """Return a segment of the WAL with the right checksum, so that the fuzzer gets past the check."""
    whole = struct.pack("<I3sBQQQ", 0x58EB6B0D, bytes(3), 0, 1, 0, 1) + content
    return whole + struct.pack("<B3sI", 3, bytes(3), fastcrc.crc32.iscsi(whole)) + bytes(8)


def seeds(folder: Path) -> None:
    """Write the first inputs: a request of each type, and small logs."""
    folder.mkdir(parents=True, exist_ok=True)
    entries = read_entries(data_directory("v2.0.5")).entries
    by_type = {entry.data[:1]: entry for entry in sorted(entries, key=lambda entry: -len(entry.data)) if entry.data}
    for byte, entry in by_type.items():
        (folder / f"request-{byte.hex()}").write_bytes(b"r" + entry.data)
    for name, some in (("one", entries[1:2]), ("two", entries[7:12])):
        write_entries(folder / "raft.db", some)
        data = (folder / "raft.db").read_bytes()
        (folder / "raft.db").unlink()
        (folder / f"boltdb-{name}").write_bytes(b"b" + data)
    packed = bytes([1, 1, 0, 3, 4, 0x80, 0x80, 0]) + b"\1" + bytes(12) + b"\xff\xff"
    frame = struct.pack("<B3sI", 1, bytes(3), len(packed)) + packed + bytes(-len(packed) % 8)
    (folder / "wal").write_bytes(b"w" + frame)


def main() -> None:
    """Run the fuzzer until it is stopped."""
    import atheris

    for name in [name for name in sys.modules if name.startswith("snapkit.")]:
        del sys.modules[name]
    with atheris.instrument_imports(
        include=["snapkit._internal.raftlog", "snapkit.analysis", "snapkit._internal.schema"]
    ):
        import tests._internal.raftlog.fuzz as fresh

        fresh = __import__("importlib").reload(fresh)
    fresh.seeds(Path(sys.argv[1]))
    atheris.Setup(sys.argv, fresh.one)
    atheris.Fuzz()


if __name__ == "__main__":
    main()
