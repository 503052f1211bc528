"""Bundles and failed saves, as backup scripts leave them."""

import base64
import gzip
import io
import tarfile
from datetime import timedelta
from pathlib import Path

import pytest

import snapkit
from snapkit.archive.backup_name_patterns import series_of
from snapkit.archive.discovery import backups_deep_in_tar_zip
from snapkit.archive.discovery.find_backups import find_backups
from snapkit.archive.format.checksums import checksum_errors
from snapkit.archive.io.file_listing import BackupAccess
from snapkit.archive.model import GO_GZIP
from snapkit.errors import ArchiveError, LimitError, SourceError
from tests.cli import run
from tests.investigate.fleet.series import START, written
from tests.support import forge
from tests.support.packed_backups import CONSUL, GNUPG, NOISE, OTHERS, PACKINGS, bundle, day

pytestmark = pytest.mark.runs("always")

SCRIPTS = Path(__file__).with_name("scripts")


def names_in(folder):
    return sorted(file.path.rpartition("/")[2] for file in find_backups([str(folder)], BackupAccess(b"")).backups)


@pytest.mark.runs("ci")
@pytest.mark.parametrize("name", ["consul-first", "jobs-first", "many-files", "with-dump"])
def test_a_script_s_bundle_is_one_good_backup(name):
    folder = SCRIPTS / "bundles" / name
    assert run("fleet", "check", folder, "--max-age", "26h", "--now", "2026-11-08T06:00Z").status == 0
    [file] = folder.iterdir()
    with snapkit.open(file) as snapshot:
        assert snapshot.tables.Count["jobs"] == 7


@pytest.mark.runs("ci")
@pytest.mark.parametrize("folder", ["bundles/newest-truncated", "failed-curl"])
@pytest.mark.parametrize("command", [["verify"], ["fleet", "check", "--now", "2026-11-09T06:00Z"]])
def test_a_script_s_failed_save_fails(folder, command):
    ran = run(*command, SCRIPTS / folder)
    assert ran.status == 1
    assert "-20261109.t" in ran.out
    assert "--salvage" not in ran.out or folder != "failed-curl"


@pytest.mark.runs("ci")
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


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(("others", "severities"), [({"README": b"text"}, []), (OTHERS["jobs"], ["note"])])
def test_a_bundle_with_much_other_data_has_a_note(others, severities):
    findings = snapkit.verify(bundle(others | {"state": day(1)})).finding_list
    assert [finding.severity for finding in findings if finding.check == "archive.bundle"] == severities


@pytest.mark.parametrize("form", ["plain", "zip"])
def test_the_error_states_the_limit_on_members(form, monkeypatch):
    monkeypatch.setattr("snapkit.archive.format.targz.MAX_BUNDLE_MEMBERS", 100)
    monkeypatch.setattr("snapkit.archive.wrappers.unwrapping.MAX_BUNDLE_MEMBERS", 100)
    with pytest.raises(LimitError, match="more than 100 members"):
        snapkit.open(bundle(OTHERS["jobs"] | {"state": day(1)}, form))


def test_only_a_likely_bundle_is_searched_to_its_end(tmp_path, monkeypatch):
    monkeypatch.setattr(backups_deep_in_tar_zip, "QUICK_SEARCH", 100_000)
    written(tmp_path, "stack-1.tgz", bundle({"state": day(1)}))
    for name in ("stack-2.tgz", "home.tgz"):
        written(tmp_path, name, bundle(OTHERS["dumps"] | {"state": day(2)}))
    assert names_in(tmp_path) == ["stack-1.tgz", "stack-2.tgz"]
    assert "Too large to search" in run("verify", tmp_path).err


@pytest.mark.runs("ci")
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
    ("first", "second", "is_same"),
    [
        ("nomad-2026-11-02_02h00m01.tgz", "nomad-2026-11-03_02h05m02.tgz", True),
        ("nomad-31-October-2026.tgz", "nomad-01-November-2026.tgz", True),
        ("nomad-Nov-02-2026.tgz", "nomad-Nov-03-2026.tgz", True),
        ("nomad-02-11-2026.tgz", "nomad-03-11-2026.tgz", True),
        ("nomad.tgz.1", "nomad.tgz", True),
        ("nomad-20261102-b07e44aa.tgz", "nomad-20261103-9c1f0e7b.tgz", True),
        ("2026/0b2689c2-8bd5-fade-503a-7c9d47f99d02.tgz", "2026/f2e37b96-abcd-123f-b144-3a670c37b705.tgz", True),
        ("stack-1.tgz", "stack-2.tgz", True),
        ("daily.0/stack.tgz", "daily.1/stack.tgz", True),
        ("node-1/latest.tgz", "node-4/latest.tgz", False),
        ("node-1-2026-11-02.tgz", "node-4-2026-11-02.tgz", False),
        ("20261102/node_1.tgz", "20261102/node_4.tgz", False),
        ("nomad-20261102.tgz", "consul-20261102.tgz", False),
    ],
)
def test_two_runs_of_a_script_on_one_host_are_one_series(first, second, is_same):
    assert (series_of(f"/backups/{first}") == series_of(f"/backups/{second}")) == is_same


@pytest.mark.runs("ci")
def test_the_archives_of_a_client_are_no_failed_saves(tmp_path):
    settings = {"nomad.hcl": b"client {}"}
    written(tmp_path / "node-1", "backup-20261101.tgz", bundle(settings | {"nomad.snap": day(1)}))
    written(tmp_path / "node-4", "backup-20261101.tgz", bundle(settings))
    assert run("fleet", "check", tmp_path, "--now", "2026-11-03").status == 0
    written(tmp_path / "node-1", "backup-20261102.tgz", bundle(settings))
    assert run("verify", tmp_path).status == 1


@pytest.mark.runs("ci")
@pytest.mark.parametrize("path", ["2026-11-0{}/nomad.tgz", "2026/11/0{}/nomad.snap"])
def test_a_failed_night_in_its_own_directory_belongs_to_the_cluster(path, tmp_path):
    folder = tmp_path / "prod"
    for number in range(1, 6):
        file = folder / path.format(number)
        written(file.parent, file.name, b"Permission denied" if number == 2 else day(number))
    check = ["fleet", "check", folder, "--store", tmp_path / "store", "--only-new", "--keep", "last=2", "--prune"]
    check += ["--now", (START + timedelta(days=5, hours=1)).isoformat()]
    assert [run(*check).status for _ in range(2)] == [1, 0]
    assert (folder / path.format(2)).exists()


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(("directory", "is_apart"), [("{}", True), ("cluster-{}", True), ("2026-11-0{}", False)])
def test_beside_one_backup_only_a_date_joins_a_failed_save_to_its_cluster(directory, is_apart, tmp_path):
    written(tmp_path / directory.format(1), "nomad.snap", b"")
    written(tmp_path / directory.format(2), "nomad.snap", day(2))
    assert ("There is no good backup" in run("fleet", "check", tmp_path).out) == is_apart


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("form", ["plain", "gzip", "zip"])
@pytest.mark.parametrize(("content", "cause"), [(b"", "empty"), (b"<html>502 Bad Gateway</html>", "HTML")])
def test_the_error_names_the_failed_save_in_a_bundle(content, cause, form):
    members = {"consul.snap": CONSUL, "db.sql.gz": gzip.compress(NOISE), "nomad.snap": content}
    with pytest.raises(ArchiveError, match=f"member 'nomad.snap' is not a Nomad snapshot .*{cause}"):
        snapkit.open(bundle(members, form))
    for retry in (day(1), base64.b64encode(PACKINGS["xz"](day(1)))):
        with snapkit.open(bundle({"nomad.snap": content, "retry.snap": retry}, form)) as snapshot:
            assert snapshot.meta.index == 101


def test_a_snapshot_with_unusual_metadata_is_no_bundle():
    with tarfile.open(fileobj=io.BytesIO(day(1))) as tar:
        members = {member.name: tar.extractfile(member).read() for member in tar}
    report = snapkit.verify(bundle(members | {"meta.json": b'{"date": "today"}'}))
    checks = {finding.check for finding in report.finding_list}
    assert not report.ok
    assert not checks & {"archive.wrapped", "archive.bundle", "archive.limit"}


@pytest.mark.runs("ci", cases=2)
@pytest.mark.parametrize(
    ("others", "suffix", "pattern"),
    [
        *(("Consul", "tgz", ""), ("Consul", "snap", "")),
        *((others, "tgz", "*") for others in ("dumps", "jobs", "checksums", "metadata")),
    ],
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


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    ("others", "form"),
    [
        (OTHERS["jobs"], "zip"),
        (OTHERS["checksums"], "gzip"),
        ({"db.sql.gz": gzip.compress(b"CREATE TABLE")}, "zip"),
        ({"failed.sql.gz": gzip.compress(b"")}, "zip"),
        ({"db.sql.xz": PACKINGS["xz"](b"CREATE TABLE")}, "zip"),
        ({"state.gz": gzip.compress(day(1))}, "zip"),
        ({"latest.snap": day(1)}, "zip"),
        ({"2.snap": b""}, "zip"),
    ],
    ids=["many files", "checksums", "dump", "failed dump", "xz", "packed copy", "copy", "failed save"],
)
def test_a_bundle_with_other_data_is_marked_so_that_it_is_never_pruned(others, form):
    warnings = snapkit.archive.read(bundle(others | {"1.snap": day(1)}, form)).warnings
    assert "archive.bundle" in [warning.check for warning in warnings]


def test_a_gzipped_bundle_with_two_stored_archives_is_never_pruned():
    stored = gzip.compress(bundle({"notes": b"\0" + GO_GZIP * 2, "1.snap": day(1)}, "plain"), compresslevel=0)
    assert "archive.bundle" in [warning.check for warning in snapkit.archive.read(stored).warnings]


@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("raft.db", b"text"),
        ("old", b"\x80\x01"),
        ("keys", GNUPG),
        ("etc.tar", bundle({"hosts": b"localhost"}, "plain")),
        ("old.txt", base64.encodebytes(PACKINGS["xz"](day(2)))),
    ],
    ids=["name", "state", "encrypted", "archive", "base64"],
)
def test_a_member_that_can_have_secrets_is_named(name, content):
    assert snapkit.archive.read(bundle({name: content, "1.snap": day(1)}, "zip")).doubtful_members == (name,)


@pytest.mark.parametrize("other", [b"text", day(1), gzip.compress(day(1))], ids=["text", "backup", "packed backup"])
def test_the_files_of_a_snapshot_among_others_are_no_backup(other):
    with pytest.raises(ArchiveError):
        snapkit.archive.read(bundle(dict(forge.members(forge.LITTLE)) | {"other": other}, "zip"))


@pytest.mark.parametrize(("second", "index"), [(day(2), 102), (b"", 101)], ids=["newer", "failed"])
def test_the_newest_save_of_a_bundle_is_read_and_the_other_is_reported(second, index):
    found = snapkit.archive.read(bundle({"1.snap": day(1), "2.snap": second}, "zip"))
    assert found.meta["Index"] == index
    assert found.warnings[0].leaves_out_saves


def test_a_search_keeps_only_a_small_zip_file_in_memory(tmp_path, monkeypatch):
    monkeypatch.setattr(backups_deep_in_tar_zip, "QUICK_SEARCH_IF_SLOW", 10_000)
    written(tmp_path, "1.snap", day(1))
    written(tmp_path, "home.zip.bz2", PACKINGS["bzip2"](bundle({"photo": NOISE[:20_000]}, "zip")))
    assert find_backups([str(tmp_path)], BackupAccess(b"")).headers[str(tmp_path / "home.zip.bz2")].is_partly_searched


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
