"""Encrypted backups: saving, restoring and serving never write plain text to the disk."""

from __future__ import annotations

import errno
import hashlib
import io
import os
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import fsspec
import pyrage
import pytest

import snapkit
from snapkit import Client
from snapkit.archive.io import spool
from snapkit.archive.io.age_encryption import IdentityMissingError, WrongIdentityError
from snapkit.client import connection
from snapkit.client.client import DigestError, InterruptedStreamError, NotAnArchiveError
from snapkit.emulator.server import Faults
from snapkit.errors import ArchiveError, SnapshotError, SourceError, TargetExistsError
from tests.client.raw import Raw, contents, digest, http, large
from tests.conftest import ROOT, error_of, path_of
from tests.support import forge

pytestmark = pytest.mark.runs("always")

IDENTITY, OTHER = (pyrage.x25519.Identity.generate() for _ in range(2))
MINE, THEIRS = str(IDENTITY), str(OTHER)
TO_ME, TO_THEM = str(IDENTITY.to_public()), str(OTHER.to_public())

MONDAY = path_of("v2.0.5/monday").read_bytes()
LARGE = large()
SEALED = pyrage.encrypt(MONDAY, [IDENTITY.to_public()])
NAMED = "nomad-127.0.0.1-20261123T220836Z-96.snap.age"


@pytest.fixture(autouse=True)
def _at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connection, "RETRY_DELAYS", (0.001,))


# -- save


def test_save_writes_an_encrypted_private_file(raw: Callable[..., Raw], tmp_path: Path) -> None:
    client = Client(raw(http(LARGE, Digest=digest(LARGE))).address)
    path = tmp_path / "a.age"
    saved = client.save(path, encrypt_to=TO_ME)
    data = path.read_bytes()
    assert pyrage.decrypt(data, [IDENTITY]) == LARGE
    assert path.stat().st_mode & 0o777 == 0o600
    assert (saved.path, saved.size, saved.sha256) == (str(path), len(data), hashlib.sha256(data).hexdigest())
    assert (saved.digest_checked, saved.encrypted) == (True, True)
    with snapkit.open(path, identity=MINE) as snap:
        assert saved.meta == snap.archive.meta
    assert not client.save(tmp_path / "plain.snap").encrypted


def test_save_can_encrypt_for_several_recipients(raw: Callable[..., Raw], tmp_path: Path) -> None:
    client = Client(raw(http(MONDAY)).address)
    (tmp_path / "them").write_text(f"# on call\n{TO_THEM}\n")
    client.save(tmp_path / "a.age", encrypt_to=[TO_ME, tmp_path / "them"])
    for identity in (IDENTITY, OTHER):
        assert pyrage.decrypt((tmp_path / "a.age").read_bytes(), [identity]) == MONDAY


@pytest.mark.parametrize("scheme", ["", "file://"])
def test_the_default_file_name_ends_in_age(scheme: str, raw: Callable[..., Raw], tmp_path: Path) -> None:
    saved = Client(raw(http(MONDAY)).address).save(f"{scheme}{tmp_path}", encrypt_to=TO_ME)
    assert Path(saved.path) == tmp_path / NAMED
    assert list(contents(tmp_path)) == [NAMED]


def test_save_can_encrypt_to_standard_output_and_to_a_url(
    raw: Callable[..., Raw], monkeypatch: pytest.MonkeyPatch
) -> None:
    client, out = Client(raw(http(MONDAY)).address), io.BytesIO()
    monkeypatch.setattr(sys, "stdout", io.TextIOWrapper(out))
    client.save("-", encrypt_to=TO_ME)
    assert pyrage.decrypt(out.getvalue(), [IDENTITY]) == MONDAY
    system = fsspec.filesystem("memory")
    system.makedirs("/encrypted")
    try:
        assert client.save("memory://encrypted/", encrypt_to=TO_ME).path == f"memory://encrypted/{NAMED}"
        assert pyrage.decrypt(system.cat(f"/encrypted/{NAMED}"), [IDENTITY]) == MONDAY
        with snapkit.open(f"memory://encrypted/{NAMED}", identity=MINE) as snap:
            assert snap.archive.encrypted
    finally:
        system.rm("/encrypted", recursive=True)


ALTERED = LARGE[:-30] + bytes([LARGE[-30] ^ 1]) + LARGE[-29:]


@pytest.mark.runs("ci")
@pytest.mark.parametrize(
    ("answer", "kind"),
    [
        (http(LARGE, Digest=digest(MONDAY)), DigestError),
        (http(LARGE[:-100], Digest=digest(LARGE)), InterruptedStreamError),
        (http(LARGE[:-100], Content_Length=len(LARGE)), InterruptedStreamError),
        (http(LARGE[:-100]), InterruptedStreamError),
        (http(ALTERED), ArchiveError),
        (http(ALTERED, Digest=digest(ALTERED)), ArchiveError),
        (http(ALTERED, Digest=digest(LARGE)), DigestError),
        (http(b"<html>log in</html>"), NotAnArchiveError),
        (http(b""), InterruptedStreamError),
        (http(SEALED), NotAnArchiveError),
    ],
)
def test_an_incomplete_archive_is_not_saved(
    answer: bytes, kind: type[SnapshotError], raw: Callable[..., Raw], tmp_path: Path
) -> None:
    client = Client(raw(answer).address)
    (tmp_path / "old.age").write_bytes(b"of yesterday")
    error_of(kind, lambda: client.save(tmp_path / "old.age", encrypt_to=TO_ME, overwrite=True))
    error_of(kind, lambda: client.save(tmp_path, encrypt_to=TO_ME))
    assert contents(tmp_path) == {"old.age": b"of yesterday"}
    error_of(TargetExistsError, lambda: client.save(tmp_path / "old.age", encrypt_to=TO_ME))


@pytest.mark.runs("ci")
@pytest.mark.parametrize("when", [1, 30])
def test_ctrl_c_and_a_full_disk_leave_no_file(
    when: int, raw: Callable[..., Raw], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    client, calls = Client(raw(http(LARGE)).address), []

    def progress(done: int, total: int | None) -> None:
        calls.append(done)
        if len(calls) == when or done == len(LARGE):
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        client.save(tmp_path / "a.age", encrypt_to=TO_ME, progress=progress)
    assert contents(tmp_path) == {}

    def full(handle: int) -> None:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr(os, "fsync", full)
    error = error_of(SourceError, lambda: client.save(tmp_path / "a.age", encrypt_to=TO_ME))
    assert "No space left" in error.message
    assert contents(tmp_path) == {}


@pytest.mark.skipif(sys.platform != "linux", reason="needs /dev/full")
def test_a_disk_that_fills_up_during_the_save_is_an_error(raw: Callable[..., Raw], monkeypatch: Any) -> None:
    client = Client(raw(http(LARGE)).address)
    opened = tempfile.TemporaryFile

    def full(*args: Any, **kwargs: Any) -> Any:
        opened(*args, **kwargs).close()
        return open("/dev/full", "w+b", buffering=0)  # noqa: PTH123 - no path

    monkeypatch.setattr(tempfile, "TemporaryFile", full)
    error = error_of(SourceError, lambda: client.save("memory://full.age", encrypt_to=TO_ME))
    assert "No space left" in error.message


# -- restore


@pytest.mark.runs("ci")
@pytest.mark.parametrize("kind", ["path", "bytes", "stream", "url"])
def test_restore_sends_the_decrypted_archive(kind: str, raw: Callable[..., Raw], tmp_path: Path) -> None:
    sealed = pyrage.encrypt(LARGE, [IDENTITY.to_public()])
    (tmp_path / "a.age").write_bytes(sealed)
    fsspec.filesystem("memory").pipe("/restore.age", sealed)
    source: Any = {
        "path": tmp_path / "a.age",
        "bytes": sealed,
        "stream": io.BytesIO(sealed),
        "url": "memory://restore.age",
    }[kind]
    server = raw(http())
    told: list[tuple[int, int | None]] = []
    Client(server.address).restore(source, identity=MINE, progress=lambda *args: told.append(args), force=True)
    (put,) = server.asked("PUT")
    assert put.body == LARGE
    assert put.headers["content-length"] == str(len(LARGE))
    assert told[-1] == (len(LARGE), len(LARGE))
    fsspec.filesystem("memory").rm("/restore.age")


def test_restore_checks_the_decrypted_archive(raw: Callable[..., Raw]) -> None:
    server = raw(http())
    client = Client(server.address)
    twice = forge.archive(forge.LITTLE + forge.record(69, {"ID": "x"}) + forge.record(20, {"ID": "an event sink"}))
    sealed = pyrage.encrypt(twice, [IDENTITY.to_public()])
    error_of(SnapshotError, lambda: client.restore(sealed, identity=MINE))
    assert server.asked("PUT") == []
    client.restore(sealed, identity=MINE, force=True)
    assert server.asked("PUT")[0].body == twice


def test_without_the_right_identity_nothing_is_sent(raw: Callable[..., Raw], tmp_path: Path) -> None:
    server = raw(http())
    client = Client(server.address)
    path = tmp_path / "a.age"
    path.write_bytes(SEALED)
    assert str(path) in error_of(IdentityMissingError, lambda: client.restore(path)).place
    error_of(WrongIdentityError, lambda: client.restore(path, identity=THEIRS))
    path.write_bytes(SEALED[:-1])
    error_of(ArchiveError, lambda: client.restore(path, identity=MINE))
    path.write_bytes(SEALED[:-9] + bytes([SEALED[-9] ^ 1]) + SEALED[-8:])
    error_of(ArchiveError, lambda: client.restore(path, identity=MINE))
    assert server.connections == 0


def test_a_file_altered_after_the_check_is_an_error(raw: Callable[..., Raw], tmp_path: Path) -> None:
    sealed = bytearray(pyrage.encrypt(LARGE, [IDENTITY.to_public()]))
    path = tmp_path / "a.age"
    path.write_bytes(sealed)
    sealed[-1_000] ^= 1

    def alter(done: int, total: int | None) -> None:
        path.write_bytes(sealed)

    error = error_of(
        SourceError, lambda: Client(raw(http()).address).restore(path, identity=MINE, force=True, progress=alter)
    )
    assert "altered" in error.message
    assert "has not changed" in error.advice


# -- serve


@pytest.mark.runs("ci")
@pytest.mark.skipif(not hasattr(os, "memfd_create"), reason="this Python lacks os.memfd_create()")
def test_an_encrypted_archive_can_be_served(tmp_path: Path) -> None:
    with snapkit.serve(SEALED, identity=MINE) as cluster:
        client = Client(cluster.address, token=cluster.token)
        client.save(tmp_path / "a.snap")
        assert (tmp_path / "a.snap").read_bytes() == MONDAY
        assert {job["ID"] for job in client.jobs()} >= {"web", "payments"}
        cluster.faults = Faults(corrupt=True)
        with pytest.raises(SnapshotError):
            client.save(tmp_path / "b.snap")
        cluster.faults = Faults()
        client.restore(path_of("v2.0.5/friday"))
        client.restore(SEALED, identity=MINE)
    error_of(IdentityMissingError, lambda: snapkit.serve(SEALED))
    error_of(WrongIdentityError, lambda: snapkit.serve(SEALED, identity=THEIRS))
    error_of(ArchiveError, lambda: snapkit.serve(SEALED[:-1], identity=MINE))


# -- no plain text on disk


def files() -> dict[str, bytes]:
    """Return the open files of this process that are on disk. Files in memory don't count."""
    found = {}
    for handle in Path("/proc/self/fd").iterdir():
        try:
            target = os.readlink(handle)  # noqa: PTH115 - a file without a name is no path
            if target.startswith("/") and not target.startswith(("/memfd:", "/dev/", "/proc/")):
                found[target] = handle.read_bytes()
        except OSError:
            continue
    return found


class Watch:
    """Looks for parts of an archive or its state in all files, whenever it is called."""

    def __init__(self, folder: Path, *secrets: bytes) -> None:
        self.folder = folder
        self.secrets = secrets
        self.seen: set[str] = set()
        self.scans = 0
        self.of_other_tests = {name for name in files() if not name.startswith(str(folder))}

    def __call__(self, *_: object) -> None:
        self.scans += 1
        there = files() | {str(path): path.read_bytes() for path in self.folder.rglob("*") if path.is_file()}
        found = {name for name, data in there.items() if any(secret in data for secret in self.secrets)}
        self.seen |= found - self.of_other_tests


@pytest.fixture
def watch(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Watch:
    """Watch the folder of temporary files. Every state above 1 kB goes there."""
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    monkeypatch.setattr(spool, "IN_MEMORY", 1_000)
    state = forge.untar(LARGE)[1][1]
    return Watch(tmp_path, LARGE[:64], LARGE[100_000:100_064], state[100_000:100_064])


linux = pytest.mark.skipif(sys.platform != "linux", reason="/proc tells of open files")


@pytest.mark.runs("ci")
@linux
def test_saving_writes_no_plain_text_to_disk(raw: Callable[..., Raw], watch: Watch, tmp_path: Path) -> None:
    client = Client(raw(http(LARGE)).address)
    client.save(tmp_path / "a.age", encrypt_to=TO_ME, progress=watch)
    client.save("memory://watched.age", encrypt_to=TO_ME, progress=watch)
    assert (watch.seen, watch.scans > 10) == (set(), True)
    client.save(tmp_path / "a.snap", progress=watch)
    assert watch.seen, "a plain one has, or this would see nothing"
    fsspec.filesystem("memory").rm("/watched.age")


@pytest.mark.runs("ci")
@linux
def test_restoring_writes_no_plain_text_to_disk(raw: Callable[..., Raw], watch: Watch, tmp_path: Path) -> None:
    path = tmp_path / "a.age"
    path.write_bytes(pyrage.encrypt(LARGE, [IDENTITY.to_public()]))
    client = Client(raw(http()).address)
    for source in (path, io.BytesIO(path.read_bytes())):
        client.restore(source, identity=MINE, progress=watch)
    assert (watch.seen, watch.scans > 5) == (set(), True)
    client.restore(SimpleNamespace(read=io.BytesIO(LARGE).read), progress=watch)  # type: ignore[arg-type]
    assert watch.seen, "a plain one has, or this would see nothing"


@pytest.mark.runs("ci")
@linux
@pytest.mark.skipif(not hasattr(os, "memfd_create"), reason="this Python lacks os.memfd_create()")
def test_serving_writes_no_plain_text_to_disk(watch: Watch) -> None:
    state = forge.untar(MONDAY)[1][1]
    watch.secrets = (MONDAY[:64], MONDAY[20_000:20_064], state[100_000:100_064])
    seconds = [0.0]
    with snapkit.serve(SEALED, identity=MINE, heartbeat=50, clock=lambda: seconds[0]) as cluster:
        watch()
        client = Client(cluster.address, token=cluster.token)
        assert client.jobs()
        cluster.faults = Faults(corrupt=True)
        with pytest.raises(SnapshotError):
            client.save("memory://served.snap", encrypt_to=TO_ME, progress=watch)
        cluster.faults = Faults()
        client.restore(SEALED, identity=MINE, progress=watch)
        cluster._initial_nodes.clear()
        seconds[0] = 100.0
        assert {node["Status"] for node in client.nodes()} == {"down"}, "The state was changed"
        watch()
    assert (watch.seen, watch.scans > 3) == (set(), True)
    with snapkit.serve(MONDAY):
        watch()
    assert watch.seen, "a plain one has, or this would see nothing"


MEASURED = """
import resource, sys
from pathlib import Path
import pyrage
from snapkit import Client
from snapkit.checks import verify

client = Client(sys.argv[1])
client.save(Path(sys.argv[2]) / "first.age", encrypt_to=sys.argv[3])  # with all that it loads
before = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
client.save(Path(sys.argv[2]) / "second.age", encrypt_to=sys.argv[3])
print(resource.getrusage(resource.RUSAGE_SELF).ru_maxrss - before)
"""


@pytest.mark.runs("ci")
@linux
def test_saving_a_large_archive_needs_no_more_memory(raw: Callable[..., Raw], tmp_path: Path) -> None:
    server = raw(http(MONDAY), http(large(48)))
    environment = {**os.environ, "PYTHONPATH": str(ROOT)}
    done = subprocess.run(
        [sys.executable, "-c", MEASURED, server.address, str(tmp_path), TO_ME],
        capture_output=True,
        text=True,
        env=environment,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    assert (tmp_path / "second.age").stat().st_size > 48 << 20
    assert int(done.stdout) < 16 << 10, "KiB"
