"""Evidence files: altered, removed and reordered entries are detected."""

from __future__ import annotations

import hashlib
import json
import multiprocessing
import os
import shutil
import stat
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from snapkit import archive
from snapkit._internal.formats import EVIDENCE
from snapkit._internal.hash_chain import GENESIS, ChainError, ChainWriter, canonical, copy_of_newest
from snapkit._internal.source_notes import SeriesWarning
from snapkit.checks import evidence, verify
from snapkit.checks.evidence import EvidenceEntry, check, record
from snapkit.errors import SnapshotError, SourceError
from snapkit.findings import Finding, Report
from tests.client.raw import http, listening
from tests.conftest import DATA, path_of

pytestmark = pytest.mark.runs("always")

NOW = datetime(2026, 11, 24, 8, 0, tzinfo=UTC)
FINDINGS = (Finding("archive.mode", "warning", "its mode", "is \x1b[2J 644", "chmod 600"),)


def report_of(path: Path) -> Report:
    return Report(str(path), FINDINGS, "", "2-1-3", ">1.8", archive.read(path, survey=True).members)


@pytest.fixture
def snap(tmp_path: Path) -> Path:
    return Path(shutil.copyfile(path_of("v2.0.5/monday"), tmp_path / "monday.snap"))


@pytest.fixture
def log(tmp_path: Path) -> Path:
    (tmp_path / "log").mkdir()
    return tmp_path / "log" / "evidence.jsonl"


def add(log: Path, *reports: Report, number: int = 0, **arguments: Any) -> EvidenceEntry:
    return record(reports, log, arguments=arguments, now=NOW + timedelta(seconds=number))


def entries(log: Path) -> list[dict[str, Any]]:
    return [json.loads(line) for line in log.read_bytes().splitlines()]


def as_format_2(log: Path, *files: list[dict[str, str]]) -> None:
    """Rewrite a log as 0.18.0 wrote it, with these files in each entry."""
    lines, previous = [], GENESIS
    for entry, recorded in zip(entries(log), files, strict=True):
        entry["sources"][0]["files"] = recorded
        lines.append(canonical(entry | {"schema": "snapkit.evidence/2", "previous": previous}))
        previous = hashlib.sha256(lines[-1]).hexdigest()
    log.write_bytes(b"".join(lines))
    copy_of_newest(log).write_bytes(lines[-1])


def kinds(log: Path, **kwargs: Any) -> list[str]:
    return [problem.kind for problem in check(log, **kwargs)[0]]


@pytest.fixture
def five(log: Path, snap: Path) -> Path:
    """Write evidence with five entries."""
    for number in range(5):
        add(log, report_of(snap), number=number)
    return log


# -- the content of an entry


@pytest.mark.runs("ci")
def test_an_entry_has_the_file_its_hashes_the_arguments_and_the_findings(log: Path, snap: Path) -> None:
    report = report_of(snap)
    written = add(log, report, target="1.6.2", fail_on="error")
    [entry] = entries(log)
    assert entry.keys() == {"schema", "number", "previous", "recorded", "tool", "arguments", "sources"}
    assert (entry["schema"], entry["number"], entry["previous"]) == ("snapkit.evidence/3", 1, GENESIS)
    assert written == EvidenceEntry(1, hashlib.sha256(log.read_bytes()).hexdigest())
    assert entry["recorded"] == "2026-11-24T08:00:00Z"
    assert entry["arguments"] == {"target": "1.6.2", "fail_on": "error"}
    assert {"isal", "msgpack", "pandas", "pyarrow"} <= entry["tool"]["libraries"].keys()
    [source] = entry["sources"]
    [file] = source["files"]
    data = snap.read_bytes()
    assert (file["path"], file["size"]) == (str(snap), len(data))
    assert file["sha256"] == hashlib.sha256(data).hexdigest()
    assert file["modified_ns"] == snap.stat().st_mtime_ns
    assert [m["name"] for m in source["members"]] == ["meta.json", "state.bin", "SHA256SUMS"]
    assert source["report"] == report.to_json()
    assert "\x1b" not in source["report"]["findings"][0]["message"]


@pytest.mark.runs("ci")
def test_the_file_is_private_and_equal_for_equal_reports(log: Path, snap: Path) -> None:
    logs = [log.with_name(name) for name in ("one", "two")]
    for log in logs:
        add(log, report_of(snap))
        assert stat.S_IMODE(log.stat().st_mode) == 0o600
    assert logs[0].read_bytes() == logs[1].read_bytes()


@pytest.mark.runs("ci")
def test_each_entry_contains_the_hash_of_the_previous_one(five: Path) -> None:
    previous = GENESIS
    for number, line in enumerate(five.read_bytes().splitlines(keepends=True), 1):
        entry = json.loads(line)
        assert (entry["number"], entry["previous"]) == (number, previous)
        previous = hashlib.sha256(line).hexdigest()
    assert check(five) == ([], EvidenceEntry(5, previous))


@pytest.mark.parametrize("secret", ["https://user:hunter2@host/x.snap?sig=hunter2", "s3://key:hunter2@bucket/x"])
def test_credentials_in_addresses_are_removed(log: Path, secret: str) -> None:
    add(log, Report(secret, ()), files=[secret, Path("a")], against=secret, level=None, check=True, more={"at": secret})
    assert "hunter2" not in log.read_text(encoding="ascii")
    [entry] = entries(log)
    assert entry["arguments"]["files"] == [archive.describe(secret), "a"]
    assert entry["sources"][0]["files"] == []


@pytest.mark.runs("ci")
def test_a_raft_directory_is_recorded_with_the_hashes_of_its_files(log: Path) -> None:
    copy = sorted((DATA / "v2.0.5" / "raft-snapshots").iterdir())[-1]
    add(log, report_of(copy), report_of(copy.parent))
    first, second = entries(log)[0]["sources"]
    assert [Path(file["path"]).name for file in first["files"]] == ["meta.json", "state.bin"]
    assert first["files"] == second["files"]
    assert first["files"][1]["sha256"] == first["members"][0]["sha256"]


@pytest.mark.runs("ci")
def test_a_change_to_the_raft_log_of_a_data_directory_is_detected(log: Path, tmp_path: Path) -> None:
    server = Path(shutil.copytree(DATA / "who-did-it" / "server", tmp_path / "copy" / "server"))
    add(log, report_of(server))
    assert kinds(log) == []
    with (server / "raft" / "raft.db").open("ab") as file:
        file.write(b"\0")
    assert kinds(log) == ["file-altered"]


def test_other_files_and_streams_are_recorded_too(log: Path, tmp_path: Path) -> None:
    (tmp_path / "page.html").write_bytes(b"<html>")
    add(log, Report(str(tmp_path / "page.html"), FINDINGS), Report("<stdin>", ()), Report("9 bytes in memory", ()))
    result = check(log)
    assert [problem.place for problem in result.problems] == ["<stdin>", "9 bytes in memory"]
    assert (kinds(log), result.verdict, result.ok, bool(result)) == (
        ["file-unchecked"] * 2,
        "not fully checked",
        False,
        False,
    )


def test_only_a_local_copy_of_the_same_snapshot_confirms_a_url(log: Path, snap: Path, tmp_path: Path) -> None:
    add(log, replace(report_of(snap), source="s3://backups/nomad.snap"))
    add(log, report_of(Path(shutil.copy(path_of("v2.0.5/friday"), tmp_path / "other.snap"))))
    assert kinds(log) == ["file-unchecked"]
    add(log, report_of(snap))
    assert (bool(check(log)), check(log).verdict) == (True, "intact")


@pytest.mark.skipif(sys.platform == "win32", reason="Symbolic links need a privilege on Windows")
def test_a_raft_log_without_a_hash_is_not_intact(log: Path, tmp_path: Path) -> None:
    file = shutil.copytree(DATA / "who-did-it" / "server", tmp_path / "copy" / "server") / "raft" / "raft.db"
    file.symlink_to(file.rename(tmp_path / "elsewhere.db"))
    add(log, verify(tmp_path / "copy"))
    assert [(problem.kind, problem.place) for problem in check(log).problems] == [("file-unchecked", str(file))]


def test_a_url_gets_one_warning_and_is_not_requested_again(log: Path) -> None:
    with listening(http(b"")) as server:
        for number in range(2):
            add(log, Report(f"{server.address}/nomad.snap", ()), number=number)
        [problem], _ = check(log)
        assert server.heard == []
    assert (problem.kind, problem.severity, problem.place) == (
        "file-unchecked",
        "warning",
        f"{server.address}/nomad.snap",
    )
    assert "not checked for changes, because entry 2 has no local file" in problem.message


@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no /dev/fd")
@pytest.mark.parametrize("is_old_entry", [False, True])
def test_redirected_input_is_not_accused(log: Path, snap: Path, is_old_entry: bool) -> None:
    """`verify /dev/stdin < FILE` reads a regular file, but the next process has another one under that name."""
    with snap.open("rb") as file:
        add(log, Report(f"/dev/fd/{file.fileno()}", ()))
    assert entries(log)[0]["sources"][0]["files"] == []
    if is_old_entry:
        as_format_2(log, [{"path": "/dev/fd/63", "sha256": GENESIS}])
    assert kinds(log) == ["file-unchecked"]


def test_a_server_without_a_raft_snapshot_is_recorded(log: Path, tmp_path: Path) -> None:
    server = tmp_path / "copy" / "server"
    shutil.copytree(DATA / "who-did-it" / "server", server, ignore=shutil.ignore_patterns("snapshots"))
    add(log, verify(server))
    assert [Path(file["path"]).name for file in entries(log)[0]["sources"][0]["files"]] == ["raft.db"]
    assert kinds(log) == []
    with (server / "raft" / "raft.db").open("ab") as file:
        file.write(b"\0")
    assert kinds(log) == ["file-altered"]


@pytest.mark.runs("ci")
def test_a_file_that_changed_after_the_check_is_refused(log: Path, snap: Path) -> None:
    report = report_of(snap)
    shutil.copyfile(path_of("v2.0.5/tuesday"), snap)
    with pytest.raises(SourceError, match=r"monday\.snap: The file changed after it was verified"):
        add(log, report)
    assert not log.exists()


@pytest.mark.runs("ci")
@pytest.mark.skipif(sys.platform != "linux", reason="macOS refuses such a name")
def test_a_file_name_that_is_not_utf8_works(log: Path, snap: Path, tmp_path: Path) -> None:
    odd = tmp_path / os.fsdecode(b"gr\xfcn\x1b.snap")
    snap.rename(odd)
    add(log, report_of(odd))
    assert kinds(log) == []
    odd.write_bytes(b"")
    [problem] = check(log)[0]
    assert problem.kind == "file-altered"
    assert str(problem).isprintable()


def test_a_time_without_a_zone_is_refused(log: Path) -> None:
    with pytest.raises(SnapshotError, match="no time zone"):
        record([], log, arguments={}, now=datetime(2026, 11, 24))


# -- altered evidence


def keep(*numbers: int) -> Callable[[Path], object]:
    """Keep only these lines, in this order."""

    def tamper(log: Path) -> None:
        lines = log.read_bytes().splitlines(keepends=True)
        log.write_bytes(b"".join(lines[number - 1] for number in numbers))

    return tamper


def alter(number: int, old: bytes = b'"recorded":"2026', new: bytes = b'"recorded":"2025') -> Callable[[Path], object]:
    def tamper(log: Path) -> None:
        lines = log.read_bytes().splitlines(keepends=True)
        lines[number - 1] = lines[number - 1].replace(old, new)
        log.write_bytes(b"".join(lines))

    return tamper


def write_all_again(log: Path) -> None:
    """Write all entries again with valid hashes, but forget the copy of the newest entry."""
    lines = entries(log)
    log.unlink()
    contents = [{k: v for k, v in line.items() if k not in ("schema", "number", "previous")} for line in lines]
    with ChainWriter(log, EVIDENCE) as writer:
        writer.append(*({**content, "recorded": "2025-01-01T00:00:00Z"} for content in contents))


TAMPERED: dict[str, tuple[Callable[[Path], object], list[str]]] = {
    "the first altered": (alter(1), ["entry-altered"]),
    "one in the middle altered": (alter(3), ["entry-altered"]),
    "the newest altered": (alter(5), ["entry-altered"]),
    "a byte added": (alter(3, b"}\n", b"} \n"), ["entry-altered"]),
    "the first removed": (keep(2, 3, 4, 5), ["entry-missing"]),
    "one in the middle removed": (keep(1, 2, 4, 5), ["entry-altered"]),
    "the newest removed": (keep(1, 2, 3, 4), ["entry-missing"]),
    "two swapped": (keep(1, 3, 2, 4, 5), ["entry-altered"]),
    "one twice": (keep(1, 2, 2, 3, 4, 5), ["entry-altered"]),
    "the copy removed": (lambda log: copy_of_newest(log).unlink(), ["copy-missing"]),
    "the copy is garbage": (lambda log: copy_of_newest(log).write_bytes(b"{"), ["copy-missing"]),
    "all written again": (write_all_again, ["entry-altered"]),
}


@pytest.mark.runs("ci")
@pytest.mark.parametrize("what", TAMPERED)
def test_altered_evidence_is_detected(what: str, five: Path) -> None:
    tamper, expected = TAMPERED[what]
    tamper(five)
    assert kinds(five) == expected
    assert {problem.severity for problem in check(five)[0]} == {"error"}


@pytest.mark.runs("ci")
@pytest.mark.parametrize("what", ["one in the middle altered", "the newest altered", "the newest removed"])
def test_nothing_is_added_to_altered_evidence(what: str, five: Path, snap: Path) -> None:
    TAMPERED[what][0](five)
    before = five.read_bytes()
    # The last entry is valid, so the writer continues. check() finds the alteration.
    if what == "one in the middle altered":
        add(five, report_of(snap), number=9)
        assert kinds(five) == ["entry-altered"]
        return
    with pytest.raises(ChainError):
        add(five, report_of(snap), number=9)
    assert five.read_bytes() == before


def test_only_an_anchor_detects_a_complete_replacement(five: Path, snap: Path) -> None:
    anchor = check(five)[1].sha256
    assert kinds(five, anchor=anchor.upper()) == []
    five.unlink()
    copy_of_newest(five).unlink()
    add(five, report_of(snap))
    assert kinds(five) == []
    assert kinds(five, anchor=anchor) == ["anchor-missing"]
    with pytest.raises(SnapshotError, match="not a SHA-256"):
        check(five, anchor="abc")


@pytest.mark.runs("ci")
def test_a_killed_writer_does_not_break_the_chain(five: Path, snap: Path) -> None:
    copy = copy_of_newest(five)
    before, data = copy.read_bytes(), five.read_bytes()
    add(five, report_of(snap), number=5)
    copy.write_bytes(before)  # The process was killed before it wrote the copy.
    assert kinds(five) == []
    five.write_bytes(data + b'{"arguments":{')  # The process was killed while it wrote a line.
    assert kinds(five) == []
    add(five, report_of(snap), number=6)
    assert (kinds(five), len(entries(five))) == ([], 6)


def test_evidence_can_continue_in_a_new_file(five: Path, snap: Path) -> None:
    older = five.rename(five.with_name("older.jsonl"))
    assert add(five, report_of(snap)).number == 6
    assert kinds(five) == ["entry-missing"]
    five.write_bytes(older.read_bytes() + five.read_bytes())
    assert kinds(five) == []


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("content", [b"", b"hello", b"{}\n", b'{"schema":"snapkit.journal/1"}\n'])
def test_another_file_is_refused_and_not_changed(content: bytes, log: Path, snap: Path) -> None:
    log.write_bytes(content)
    with pytest.raises(SourceError, match="contains no evidence"):
        check(log)
    if content:
        with pytest.raises(ChainError):
            add(log, report_of(snap))
        assert log.read_bytes() == content


def test_a_malformed_entry_is_a_problem(log: Path) -> None:
    line = {"schema": EVIDENCE.schema, "number": 1, "previous": GENESIS}
    strange: list[Any] = [None, 7, [{}], [{"files": [{"path": 1, "sha256": 2}]}]]
    for sources in strange:
        log.write_bytes(canonical(line | {"sources": sources}))
        copy_of_newest(log).write_bytes(log.read_bytes())
        assert kinds(log) == ["entry-altered"]


# -- the recorded files


@pytest.mark.runs("ci")
def test_altered_and_missing_files_are_detected(five: Path, snap: Path) -> None:
    data = snap.read_bytes()
    snap.write_bytes(data[:-1] + b"\1")
    [problem] = check(five)[0]
    assert (problem.kind, problem.severity, problem.place) == ("file-altered", "error", str(snap))
    snap.unlink()
    assert [(p.kind, p.severity) for p in check(five)[0]] == [("file-missing", "error")]
    os.mkfifo(snap)
    assert kinds(five) == ["file-missing"]
    snap.unlink()
    snap.write_bytes(data)
    assert kinds(five) == []


@pytest.mark.runs("ci")
def test_files_are_found_after_they_were_moved_or_copied_with_the_evidence(tmp_path: Path) -> None:
    """The files at the new place count, even if the old ones still exist."""
    folder, moved, copied = (tmp_path / name for name in ("a", "b", "c"))
    (folder / "snaps").mkdir(parents=True)
    shutil.copyfile(path_of("v2.0.5/friday"), folder / "snaps" / "friday.snap")
    add(folder / "evidence.jsonl", report_of(folder / "snaps" / "friday.snap"))
    folder.rename(moved)
    shutil.copytree(moved, copied)
    for place in (moved, copied):
        assert kinds(place / "evidence.jsonl") == []
        file = place / "snaps" / "friday.snap"
        file.write_bytes(file.read_bytes() + b"x")
        [problem] = check(place / "evidence.jsonl")[0]
        assert (problem.kind, problem.severity, problem.place) == ("file-altered", "error", str(file))


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    """A directory with a log, and with backups in two subdirectories. The log has recorded one outside it too."""
    files = [tmp_path / name for name in ("a/tree/one/monday.snap", "a/tree/two/friday.snap", "nas/tuesday.snap")]
    for file in files:
        file.parent.mkdir(parents=True)
        shutil.copyfile(path_of(f"v2.0.5/{file.stem}"), file)
    (tmp_path / "a/tree/logs").mkdir()
    add(tmp_path / "a/tree/logs/evidence.jsonl", *map(report_of, files))
    return tmp_path / "a/tree"


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    ("left_out", "missing"),
    [("nothing", []), ("friday.snap", ["friday"]), ("two", ["friday"]), ("*.snap", ["monday", "friday"])],
)
def test_no_original_stands_in_for_a_file_that_a_copy_lacks(
    tree: Path, tmp_path: Path, left_out: str, missing: list[str]
) -> None:
    copy = shutil.copytree(tree, tmp_path / "b/deeper/copy", ignore=shutil.ignore_patterns(left_out))
    with pytest.warns(SeriesWarning, match="original paths, such as .*tuesday.snap"):
        problems = check(copy / "logs/evidence.jsonl").problems
    assert [(problem.kind, Path(problem.place).stem) for problem in problems] == [
        ("file-missing", each) for each in missing
    ]
    assert all(Path(problem.place).is_relative_to(copy) for problem in problems)


@pytest.mark.runs("ci")
def test_a_log_that_was_moved_alone_says_that_it_checks_the_originals(tree: Path, tmp_path: Path) -> None:
    log = shutil.copytree(tree / "logs", tmp_path / "far/far/away/logs") / "evidence.jsonl"
    with pytest.warns(SeriesWarning, match="original paths"):
        assert kinds(log) == []
    (tree / "one/monday.snap").write_bytes(b"x")
    with pytest.warns(SeriesWarning, match="original paths"):
        assert kinds(log) == ["file-altered"]


@pytest.mark.skipif(sys.platform == "win32", reason="Symbolic links need a privilege on Windows")
@pytest.mark.parametrize("is_format_2", [False, True])
def test_a_link_can_move_on_while_its_earlier_targets_stay(log: Path, snap: Path, is_format_2: bool) -> None:
    link, friday = (
        snap.with_name("latest.snap"),
        Path(shutil.copy(path_of("v2.0.5/friday"), snap.with_name("friday.snap"))),
    )
    for target in (snap, friday):
        link.unlink(missing_ok=True)
        link.symlink_to(target.name)
        add(log, report_of(link))
    if is_format_2:
        hashes = [entry["sources"][0]["files"][0]["sha256"] for entry in entries(log)]
        as_format_2(log, *([{"path": str(link), "relative": "../latest.snap", "sha256": each}] for each in hashes))
    assert kinds(log) == []
    snap.write_bytes(b"x")
    assert kinds(log) == ["file-altered"]


@pytest.mark.runs("ci")
@pytest.mark.skipif(sys.platform == "win32", reason="Symbolic links need a privilege on Windows")
def test_a_file_that_became_a_link_to_another_backup_is_altered(log: Path, snap: Path) -> None:
    add(log, report_of(snap))
    snap.rename(snap.with_name("hidden"))
    snap.symlink_to(shutil.copy(path_of("v2.0.5/friday"), snap.with_name("friday.snap")))
    assert kinds(log) == ["file-altered"]


@pytest.mark.runs("ci")
def test_evidence_of_earlier_versions_finds_a_moved_file_by_its_name(tmp_path: Path, snap: Path, log: Path) -> None:
    """Earlier versions recorded no relative path, and wrote into the folder of the snapshot."""
    add(log, report_of(snap))
    [entry] = entries(log)
    del entry["sources"][0]["files"][0]["relative"]
    (tmp_path / "moved").mkdir()
    old = tmp_path / "moved" / "evidence.jsonl"
    for path in (old, copy_of_newest(old)):
        path.write_bytes(canonical(entry))
    moved = snap.rename(old.with_name(snap.name))
    assert kinds(old) == []
    moved.write_bytes(b"x")
    [problem] = check(old)[0]
    assert (problem.kind, problem.place) == ("file-altered", str(moved))


def test_another_file_in_the_folder_is_no_entry(tmp_path: Path) -> None:
    (tmp_path / "2b-1T1Z.json").write_text("{}")
    with pytest.raises(SourceError, match="contains no evidence"):
        check(tmp_path)


def test_evidence_is_never_written_to_the_folder_of_a_snapshot(snap: Path) -> None:
    with pytest.raises(SnapshotError, match=r"in the directory of monday\.snap\. Specify a path elsewhere"):
        add(snap.with_name("evidence.jsonl"), report_of(snap))
    assert not snap.with_name("evidence.jsonl").exists()


def test_a_file_that_was_replaced_and_verified_again_is_an_error(log: Path, snap: Path) -> None:
    add(log, report_of(snap))
    shutil.copyfile(path_of("v2.0.5/tuesday"), snap)
    assert kinds(log) == ["file-altered"]
    add(log, report_of(snap), number=1)
    [problem] = check(log)[0]
    assert (problem.kind, problem.severity) == ("file-replaced", "error")
    assert "entry 1" in problem.message


# -- several writers


def write_some(job: tuple[str, str, int]) -> list[int]:
    log, snap, writer = job
    return [add(Path(log), report_of(Path(snap)), number=100 * writer + n).number for n in range(4)]


@pytest.mark.runs("ci", cases=1)
@pytest.mark.parametrize("processes", [False, True], ids=["threads", "processes"])
def test_several_writers_create_a_single_chain(log: Path, snap: Path, processes: bool) -> None:
    jobs = [(str(log), str(snap), writer) for writer in range(4)]
    if processes:
        with multiprocessing.get_context("spawn").Pool(4) as pool:
            numbers = [number for written in pool.map(write_some, jobs) for number in written]
    else:
        with ThreadPoolExecutor(4) as pool:
            numbers = [number for written in pool.map(write_some, jobs) for number in written]
    assert sorted(numbers) == list(range(1, 17))
    assert kinds(log) == []


@pytest.mark.runs("ci")
def test_a_writer_waits_only_for_a_limited_time(five: Path, snap: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(evidence, "TIMEOUT", 0.05)
    with ChainWriter(five, EVIDENCE), pytest.raises(ChainError, match="Another process is writing"):
        add(five, report_of(snap), number=9)
    add(five, report_of(snap), number=9)


def test_an_unwritable_file_is_an_error(tmp_path: Path) -> None:
    with pytest.raises(SourceError, match="can't be written"):
        add(tmp_path / "no" / "evidence.jsonl")
