"""Each form of a backup that opens when it is named is also found: in a directory, and inside a tar or zip file."""

import base64
import gzip
import json
import random
from datetime import timedelta

import pyrage
import pytest

import snapkit
from snapkit.archive.discovery.find_backups import find_backups
from snapkit.archive.io.file_listing import BackupAccess
from snapkit.archive.wrappers.sniffing import HEAD, sniff
from snapkit.errors import SourceError
from tests.cli import run
from tests.investigate.fleet.series import HERE, START, damaged, made, written
from tests.support import forge
from tests.support.packed_backups import NOISE, PACKINGS, bundle, day

HEADERS = b"HTTP/1.1 200 OK\r\nContent-Type: application/octet-stream\r\n\r\n"


def backup_of_size(size):
    """Return the backup of day 2 with incompressible content, so that its beginning is not the whole file."""
    small = forge.untar(made(HERE, START + timedelta(days=2), 102))
    content = {info.name: data for info, data in small}
    description = base64.b64encode(random.Random(0).randbytes(size)).decode()
    state = content["state.bin"] + forge.record(64, {"Name": "noise", "Description": description})
    return forge.archive(state, json.dumps(json.loads(content["meta.json"]) | {"Size": len(state)}).encode())


NEWEST = backup_of_size(100_000)


def as_windows_text(data, encoding):
    return base64.encodebytes(data).decode().replace("\n", "\r\n").encode(encoding)


def certutil(data):
    return b"-----BEGIN CERTIFICATE-----\r\n" + as_windows_text(data, "ascii") + b"-----END CERTIFICATE-----\r\n"


def chunked(data, size=32 << 10):
    pieces = (data[at : at + size] for at in range(0, len(data), size))
    return b"".join(b"%x\r\n%s\r\n" % (len(piece), piece) for piece in pieces) + b"0\r\n\r\n"


#: What a script does on purpose. These backups are good.
PACKED = {
    "base64 of bzip2": lambda data: base64.encodebytes(PACKINGS["bzip2"](data)),
    **PACKINGS,
    "gzip twice": lambda data: gzip.compress(gzip.compress(data)),
    "gunzipped": gzip.decompress,
    "base64 in one line": base64.b64encode,
    "base64 in UTF-16": lambda data: as_windows_text(data, "utf-16"),
    "base64 in UTF-16 without a byte order mark": lambda data: as_windows_text(data, "utf-16-le"),
    "base64 of certutil": certutil,
    "base64 of xz": lambda data: base64.encodebytes(PACKINGS["xz"](data)),
    "base64 of zstd": lambda data: base64.encodebytes(PACKINGS["zstd"](data)),
    "base64 of zip": lambda data: base64.encodebytes(PACKINGS["zip"](data)),
    "base64 of a tar": lambda data: base64.encodebytes(gzip.decompress(data)),
    "base64 of bzip2 in UTF-16": lambda data: as_windows_text(PACKINGS["bzip2"](data), "utf-16"),
    "gzip of base64": lambda data: gzip.compress(base64.encodebytes(data)),
}
#: What points to a fault of the script. `verify` and `fleet` report these, but the state is intact.
FAULTY = {
    "converted line endings": lambda data: data.replace(b"\n", b"\r\n"),
    "base64 after a byte order mark": lambda data: as_windows_text(data, "utf-8-sig"),
    "base64 after HTTP headers": lambda data: HEADERS + base64.encodebytes(data),
    "byte order mark": lambda data: b"\xef\xbb\xbf" + data,
    "blank lines": lambda data: b"\r\n\r\n" + data,
    "HTTP headers": lambda data: HEADERS + data,
    "HTTP headers and bzip2": lambda data: HEADERS + PACKINGS["bzip2"](data),
    "HTTP chunks": lambda data: HEADERS + chunked(data),
    "small HTTP chunks": lambda data: chunked(data, 100),
    "a login message": lambda data: b"Authorized uses only.\n" + data,
    "a long message": lambda data: b"Authorized uses only.\n" * 2_000 + data,
}
FORMS = PACKED | FAULTY


def directory_with(folder, data):
    """Write an older backup, and the newest under a name that does not suggest a backup."""
    written(folder, "older.snap", day(1))
    return written(folder, "latest.dat", data)


@pytest.mark.parametrize("form", FORMS)
def test_each_form_is_found_in_a_directory(form, tmp_path):
    file = directory_with(tmp_path, FORMS[form](NEWEST))
    with snapkit.open(file) as named:
        assert named.meta.index == 102
    assert json.loads(run("inspect", tmp_path, "--json").out)["Meta"]["Index"] == 102
    verified = run("verify", tmp_path)
    assert (verified.status, "latest.dat" in verified.out) == (0 if form in PACKED else 1, True)
    with snapkit.Backups(tmp_path) as backups:
        assert [snapshot.meta.index for snapshot in backups] == [101, 102]
        assert list(backups.files["Verdict"]) == ["ok", "ok"]
    listed = json.loads(run("fleet", "list", tmp_path, "--json").out)
    assert "latest.dat" in json.dumps(listed)


@pytest.mark.parametrize("container", ["gzip", "zip"])
@pytest.mark.parametrize("form", [form for form in FORMS if form != "tar with Consul's"])
def test_each_form_is_found_behind_other_members(form, container, tmp_path):
    file = directory_with(tmp_path, bundle({"dump.bin": NOISE, "state": FORMS[form](NEWEST)}, container))
    with snapkit.open(file) as named:
        assert named.meta.index == 102
    assert json.loads(run("inspect", tmp_path, "--json").out)["Meta"]["Index"] == 102


@pytest.mark.parametrize("form", ["base64", "base64 in UTF-16", "HTTP headers"])
def test_a_bundle_inside_text_is_searched(form, tmp_path):
    directory_with(tmp_path, FORMS[form](bundle({"dump.bin": NOISE, "state": NEWEST})))
    assert json.loads(run("inspect", tmp_path, "--json").out)["Meta"]["Index"] == 102


def test_a_full_block_of_bzip2_is_read_inside_other_wrappers(tmp_path):
    compressed = PACKINGS["bzip2"](backup_of_size(1_200_000))
    key = pyrage.x25519.Identity.generate()
    written(tmp_path, "a", pyrage.encrypt(compressed, [key.to_public()]))
    written(tmp_path, "b", as_windows_text(compressed, "utf-16"))
    found = find_backups([str(tmp_path)], BackupAccess(b"", str(key)))
    assert [found.headers[file.path].meta["Index"] for file in found.backups] == [102, 102]


@pytest.mark.runs("always")
def test_base64_is_recognised_wherever_its_beginning_ends():
    data = certutil(day(2))
    assert len(data) < HEAD
    for cut in range(1, 40):
        assert sniff(lambda size, cut=cut: data[:-cut]).meta["Index"] == 102


def test_compressed_backups_are_good_in_the_report(tmp_path):
    written(tmp_path, "1.snap.gz", gzip.compress(day(1)))
    written(tmp_path, "2.snap.xz", PACKINGS["xz"](day(2)))
    with snapkit.Backups(tmp_path) as backups:
        assert [report.ok for report in backups.handout().reports] == [True, True]
    assert run("report", tmp_path, "--json").status == 0


@pytest.mark.runs("always")
def test_a_wrapper_hides_no_damage(tmp_path):
    written(tmp_path, "2.snap.gz", gzip.compress(damaged(NEWEST)))
    with pytest.raises(SourceError, match="No backup is intact"):
        snapkit.Backups(tmp_path)


def test_backups_names_the_saves_in_a_bundle_that_it_does_not_read(tmp_path):
    written(tmp_path, "all.tgz", bundle({"1.snap": day(1), "2.snap": day(2)}))
    with pytest.warns(UserWarning, match="^Not read: the other backups in"), snapkit.Backups(tmp_path) as backups:
        assert [snapshot.meta.index for snapshot in backups] == [102]
