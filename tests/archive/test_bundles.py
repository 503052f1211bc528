"""Bundles and failed saves, as backup scripts leave them."""

import gzip
import io
import random
import tarfile
import zipfile
from datetime import timedelta
from pathlib import Path

import pytest

import snapkit
from snapkit.archive import bundle_search
from snapkit.archive.backup_search import find_backups
from snapkit.archive.checksums import checksum_errors
from snapkit.archive.locations import BackupAccess
from snapkit.errors import LimitError, SourceError
from tests.archive.test_backup_search import CONSUL, PACKINGS, day
from tests.cli import run
from tests.investigate.fleet.series import START, written
from tests.support import forge

SCRIPTS = Path(__file__).with_name("scripts")
NOISE = random.Random(0).randbytes(300_000)
OTHERS = {
    "Consul": {"consul.snap": forge.archive(b"\x81\xa9LastIndex\x05" + NOISE)},
    "dumps": {"db.sql.gz": gzip.compress(NOISE), "failed.sql.gz": gzip.compress(b"")},
    "jobs": {f"jobs/{number}.json": b"{}" for number in range(200)},
}


def bundle(members, form="gzip"):
    out = io.BytesIO()
    if form == "zip":
        with zipfile.ZipFile(out, "w", zipfile.ZIP_DEFLATED) as file:
            for name, data in members.items():
                file.writestr(name, data)
        return out.getvalue()
    with tarfile.open(fileobj=out, mode="w") as tar:
        for name, data in members.items():
            info = tarfile.TarInfo(name)
            info.size, info.mtime = len(data), 1.5  # the fraction needs a PAX header
            tar.addfile(info, io.BytesIO(data))
    return PACKINGS[form](out.getvalue())


def names_in(folder):
    return sorted(file.path.rpartition("/")[2] for file in find_backups([str(folder)], BackupAccess(b"")).backups)


@pytest.mark.parametrize("name", ["consul-first", "jobs-first", "many-files", "with-dump"])
def test_a_script_s_bundle_is_one_good_backup(name):
    folder = SCRIPTS / "bundles" / name
    assert run("fleet", "check", folder, "--max-age", "26h", "--now", "2026-11-08T06:00Z").status == 0
    [file] = folder.iterdir()
    with snapkit.open(file) as snapshot:
        assert snapshot.tables.Count["jobs"] == 7


@pytest.mark.parametrize("folder", ["bundles/newest-truncated", "failed-curl"])
@pytest.mark.parametrize("command", [["verify"], ["fleet", "check", "--now", "2026-11-09T06:00Z"]])
def test_a_script_s_failed_save_fails(folder, command):
    ran = run(*command, SCRIPTS / folder)
    assert ran.status == 1
    assert "-20261109.t" in ran.out
    assert "--salvage" not in ran.out or folder != "failed-curl"


@pytest.mark.parametrize("others", OTHERS)
@pytest.mark.parametrize("form", ["plain", "gzip", "xz", "bzip2", "zstd", "zip"])
def test_a_snapshot_is_found_behind_other_files(form, others, tmp_path):
    written(tmp_path, "stack", bundle(OTHERS[others] | {"state": day(1)}, form))
    assert names_in(tmp_path) == ["stack"]
    assert run("verify", tmp_path).status == 0


@pytest.mark.parametrize(("other", "status"), [(1, 0), (2, 1)], ids=["a copy", "another backup"])
def test_a_copy_in_a_bundle_is_no_second_backup(other, status, tmp_path):
    written(tmp_path, "stack.zip", bundle({"latest.snap": day(other), "nomad.snap": day(1)}, "zip"))
    assert run("verify", tmp_path).status == status


@pytest.mark.parametrize(("others", "severities"), [({"README": b"text"}, []), (OTHERS["jobs"], ["note"])])
def test_a_bundle_with_much_other_data_has_a_note(others, severities):
    findings = snapkit.verify(bundle(others | {"state": day(1)})).finding_list
    assert [finding.severity for finding in findings if finding.check == "archive.bundle"] == severities


@pytest.mark.parametrize("form", ["plain", "zip"])
def test_the_error_states_the_limit_on_members(form, monkeypatch):
    monkeypatch.setattr("snapkit.archive.targz.MAX_BUNDLE_MEMBERS", 100)
    monkeypatch.setattr("snapkit.archive.unwrapping.MAX_BUNDLE_MEMBERS", 100)
    with pytest.raises(LimitError, match="more than 100 members"):
        snapkit.open(bundle(OTHERS["jobs"] | {"state": day(1)}, form))


def test_only_a_likely_bundle_is_searched_to_its_end(tmp_path, monkeypatch):
    monkeypatch.setattr(bundle_search, "QUICK_SEARCH", 100_000)
    written(tmp_path, "stack-1.tgz", bundle({"state": day(1)}))
    for name in ("stack-2.tgz", "home.tgz"):
        written(tmp_path, name, bundle(OTHERS["dumps"] | {"state": day(2)}))
    assert names_in(tmp_path) == ["stack-1.tgz", "stack-2.tgz"]
    assert "Too large to search" in run("verify", tmp_path).err


@pytest.mark.parametrize(
    "content",
    [b"", b"<html>502 Bad Gateway</html>", b"\x1f\x8b\x08", bundle({"consul.snap": CONSUL, "nomad.snap": b""})],
    ids=["empty", "HTML", "truncated", "bundle"],
)
def test_a_failed_save_counts_and_its_neighbours_do_not(content, tmp_path):
    files = {"host1-01-Mon.bak": day(1), "host1-02-Tue.bak.sha256": b"0" * 64, "host1-02-Tue.log": b"error"}
    files |= {"consul-02-Tue.bak": b"", "host2-02-Tue.bak": bundle({"hosts": b"a"}), "2.snap.crdownload": day(2)[:400]}
    for name, data in files.items():
        written(tmp_path, name, data)
    assert run("verify", tmp_path).status == 0
    written(tmp_path, "host1-02-Tue.bak", content)
    assert run("verify", tmp_path).status == 1


@pytest.mark.parametrize(
    ("others", "suffix", "pattern"),
    [("Consul", "tgz", ""), ("Consul", "snap", ""), ("dumps", "tgz", "*"), ("jobs", "tgz", "*")],
)
def test_pruning_keeps_bundles_and_what_they_would_displace(others, suffix, pattern, tmp_path):
    folder = tmp_path / "prod"
    for number in (1, 2, 3):
        written(folder, f"2026-{number}.snap", day(number))
    for number in (4, 5, 6):
        written(folder, f"2026-{number}.{suffix}", bundle(OTHERS[others] | {"state": day(number)}))
    for _ in range(2):  # the second check has the verdicts of the first
        catalog = snapkit.Catalog(str(folder / pattern), store=tmp_path / "store")
        snapkit.check_backups(catalog, keep={"last": 2}, prune=True, now=START + timedelta(days=6))
    assert sorted(file.stem for file in folder.iterdir()) == [f"2026-{number}" for number in range(2, 7)]


def test_a_directory_suggests_no_old_backup():
    with pytest.raises(SourceError) as caught:
        snapkit.archive.read(SCRIPTS / "wiped/prod")
    assert "snapkit fleet list" in caught.value.advice
    assert "nomad-2026" not in caught.value.advice


def test_a_carriage_return_ends_no_line_of_the_checksums():
    report = snapkit.verify(SCRIPTS / "checksums-with-cr.snap")
    assert [finding.check for finding in report.finding_list if finding.severity == "error"] == ["archive.sums"]


@pytest.mark.parametrize(
    ("end", "is_accepted"),
    [("\r", True), ("\xa0", True), ("\x1c", False), (" " * 65_460, True), (" " * 65_461, False)],
    ids=["CR", "no-break space", "file separator", "longest line", "longer line"],
)
def test_a_line_of_the_checksums_is_read_as_in_go(end, is_accepted):
    hashes = {"meta.json": "ab" * 32, "state.bin": "cd" * 32, "SHA256SUMS": ""}
    sums = f"{hashes['meta.json']}  meta.json{end}\n{hashes['state.bin']}  state.bin\n"
    assert (not list(checksum_errors(sums, hashes, 64))) == is_accepted
