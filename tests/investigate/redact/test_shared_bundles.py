"""`redact --check` passes a bundle only if no other member can have a cluster's state."""

import base64
import bz2
import gzip
import lzma
from pathlib import Path

import pytest

import snapkit
from snapkit._internal.raftlog import wal
from tests.archive.backup_forms import SERVER, age, tar, write, zipped
from tests.cli import run
from tests.conftest import DATA

SAMPLE = DATA / "nightly/intrusion/friday.snap"
ORIGINAL = SAMPLE.read_bytes()
LOG = SERVER["server/raft/raft.db"]
NOTES = {f"notes/{number}.txt": b"The job fails since Monday.\n" for number in range(20)}
PACKERS = {"tgz": lambda files: gzip.compress(tar(files), 1), "zip": zipped}

#: The members beside the redacted copy, given the bytes of that copy.
SECRET = {
    "gzip": lambda _: {"friday.snap.gz": gzip.compress(ORIGINAL)},
    "Raft log": lambda _: {"raft.db": LOG},
    "plain": lambda _: {"friday.snap": ORIGINAL},
    "xz": lambda _: {"a": lzma.compress(ORIGINAL, preset=0)},
    "bzip2": lambda _: {"a": bz2.compress(ORIGINAL)},
    "zip": lambda _: {"a": zipped({"friday.snap": ORIGINAL})},
    "zip in base64": lambda _: {"a": base64.b64encode(zipped({"friday.snap": ORIGINAL}))},
    "behind other files": lambda _: {"a": tar(NOTES | {"friday.snap": ORIGINAL})},
    "behind the copy": lambda clean: {"a": zipped({"clean.snap": clean, "friday.snap": ORIGINAL})},
    "after HTTP headers": lambda _: {"a": b"HTTP/1.1 200 OK\r\n\r\n" + ORIGINAL},
    "age": lambda _: {"a": age(ORIGINAL)},
    "GnuPG": lambda _: {"a": b"-----BEGIN PGP MESSAGE-----\n"},
    "7z": lambda _: {"a": b"7z\xbc\xaf\x27\x1c" + bytes(range(256))},
    "renamed state": lambda _: {"a": SERVER[next(name for name in SERVER if name.endswith("state.bin"))]},
    "renamed and compressed log": lambda _: {"a": gzip.compress(LOG, 1)},
    "WAL": lambda _: {"wal/00000000000000000001-0000000000000000.wal": b"\1" * 100},
    "renamed WAL": lambda _: {"a": wal.MAGIC.to_bytes(4, "little") + bytes(100)},
    "data directory": lambda _: SERVER,
    "packed data directory": lambda _: {"a": gzip.compress(tar(SERVER), 1)},
}


@pytest.fixture(scope="module")
def clean(tmp_path_factory):
    path = tmp_path_factory.mktemp("redacted") / "clean.snap"
    assert run("redact", SAMPLE, path).status == 0
    return path.read_bytes()


@pytest.fixture(autouse=True)
def _in_a_new_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def check(bundle):
    Path("bundle").write_bytes(bundle)
    return run("redact", "--check", "bundle")


@pytest.mark.parametrize("form", SECRET)
def test_a_bundle_with_another_state_never_passes(form, clean):
    copy, others = {"clean.snap": clean}, SECRET[form](clean)
    for bundle in (PACKERS["tgz"](copy | others), zipped(others | copy), tar({"inner.zip": zipped(copy | others)})):
        assert check(bundle).status != 0


@pytest.mark.parametrize("packer", PACKERS)
def test_a_bundle_with_harmless_files_passes(packer, clean):
    others = {"latest.snap": clean, "nomad.log.gz": gzip.compress(b"started\n"), "screen.png": b"\x89PNG\r\n\x1a\n\0"}
    others |= {"clean.snap.sha256": b"0" * 64, "._clean.snap": b"\0\5\26\7"}
    assert check(PACKERS[packer](NOTES | {"clean.snap": clean} | others)).status == 0


def test_the_refusal_names_the_member_also_in_a_directory(clean):
    ran = run("redact", "--check", write("d", {"b.zip": zipped({"clean.snap": clean, "logs/raft.db": LOG})}))
    assert (ran.status, "Not read: 'logs/raft.db' in d/b.zip" in ran.err) == (2, True)


def test_an_original_is_another_save_beside_its_redacted_copy(clean):
    bundle = zipped({"clean.snap": clean} | SECRET["gzip"](clean))
    assert "'friday.snap.gz' was not read" in snapkit.verify(bundle, level="archive").to_text()
