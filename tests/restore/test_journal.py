"""The journal of a restore: its entries are chained and written to disk, and alterations are detected."""

from __future__ import annotations

import os
import stat
import subprocess
import sys
import time
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from snapkit._internal.formats import JOURNAL
from snapkit._internal.hash_chain import GENESIS, ChainError, ChainWriter, digest, whoami
from snapkit.errors import SnapshotError, SourceError, TargetExistsError
from snapkit.restore.journal import Event, Journal, changed_nothing, journal_html, moved_with, not_seen_running, read
from tests.conftest import ROOT

pytestmark = pytest.mark.runs("always")


def written(path: Path) -> Journal:
    with Journal(path, who="ann@desk", new=True) as journal:
        journal.write("begin", "done", archive="a.snap")
        with journal.step("upload", size=7) as told:
            told["status"] = 200
    return journal


@pytest.mark.runs("ci")
def test_entries_are_chained_and_can_be_read_again(tmp_path: Path) -> None:
    path = tmp_path / "j.jsonl"
    journal = written(path)
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    lines = path.read_bytes().splitlines(keepends=True)
    entries = read(path)
    assert entries == journal.entries
    assert [(e.number, e.step, e.event) for e in entries] == [
        (1, "begin", "done"),
        (2, "upload", "begun"),
        (3, "upload", "done"),
    ]
    assert [e.previous for e in entries] == [GENESIS, digest(lines[0]), digest(lines[1])]
    assert journal.head == digest(lines[2])
    assert {e.who for e in entries} == {"ann@desk"}
    assert abs(datetime.now(UTC) - datetime.fromisoformat(entries[0].time)) < timedelta(minutes=1)
    assert entries[2].about["status"] == 200
    assert entries[2].about["seconds"] >= 0
    assert str(entries[0]) == f"1: {entries[0].time} ann@desk: begin done: archive a.snap"


def test_a_failed_step_is_recorded(tmp_path: Path) -> None:
    with Journal(tmp_path / "j", who="a@b", new=True) as journal:
        with pytest.raises(SnapshotError), journal.step("read-back") as told:  # noqa: PT012 - the step is what raises
            told["sent"] = 3
            raise SnapshotError("broke", "here")
        with pytest.raises(KeyboardInterrupt), journal.step("upload"):
            raise KeyboardInterrupt  # Nothing more is written. The journal shows the step as begun.
    assert [e.event for e in read(tmp_path / "j")] == ["begun", "failed", "begun"]
    failed = read(tmp_path / "j")[1]
    assert (failed.about["error"], failed.about["words"], failed.about["sent"]) == ("SnapshotError", "here: broke.", 3)


def test_an_existing_journal_is_continued_and_never_overwritten(tmp_path: Path) -> None:
    path = tmp_path / "j"
    written(path)
    with pytest.raises(TargetExistsError, match="resume_restore"):
        Journal(path, new=True)
    with Journal(path, who="bob@desk", new=False) as journal:
        journal.end("unchanged", "Nothing was sent.")
    assert [e.who for e in read(path)] == ["ann@desk"] * 3 + ["bob@desk"]


def test_a_discarded_journal_is_deleted(tmp_path: Path) -> None:
    path = tmp_path / "j"
    written(path)
    with Journal(path, new=False) as journal:
        journal.discard()
    assert list(tmp_path.iterdir()) == []
    Journal(path, new=True).close()


def test_an_incomplete_last_line_is_removed(tmp_path: Path) -> None:
    path = tmp_path / "j"
    written(path)
    whole = path.read_bytes()
    for cut in (1, 40):
        path.write_bytes(whole + whole[:-1][-cut:])
        assert len(read(path)) == 3
    with Journal(path, new=False) as journal:
        journal.end("unchanged", "Nothing was sent.")
    assert [e.step for e in read(path)] == ["begin", "upload", "upload", "end"]


def test_two_processes_can_not_write_at_once(tmp_path: Path) -> None:
    path = tmp_path / "j"
    written(path)
    with Journal(path, new=False), pytest.raises(ChainError, match="Another process is writing"):
        Journal(path, new=False)
    Journal(path, new=False).close()


@pytest.mark.runs("ci")
def test_a_killed_process_leaves_no_lock(tmp_path: Path) -> None:
    script = (
        "import os, signal, sys\nfrom snapkit.restore.journal import Journal\n"
        "journal = Journal(sys.argv[1], who='a@b', new=True)\njournal.write('begin', 'done')\n"
        "os.kill(os.getpid(), signal.SIGKILL)\n"
    )
    done = subprocess.run(
        [sys.executable, "-c", script, str(tmp_path / "j")], cwd=ROOT, capture_output=True, timeout=60, check=False
    )
    assert done.returncode == -9, done.stderr
    with Journal(tmp_path / "j", new=False) as journal:
        assert [e.step for e in journal.entries] == ["begin"]


@pytest.fixture(scope="module")
def finished(tmp_path_factory: pytest.TempPathFactory) -> tuple[bytes, str]:
    """Return a finished journal and its last hash."""
    path = tmp_path_factory.mktemp("journal") / "j"
    journal = written(path)
    return path.read_bytes(), journal.head


@pytest.mark.runs("ci")
@given(data=st.data())
def test_any_altered_byte_is_detected(
    data: st.DataObject, finished: tuple[bytes, str], tmp_path_factory: pytest.TempPathFactory
) -> None:
    whole, head = finished
    path = tmp_path_factory.mktemp("altered") / "j"
    place = data.draw(st.integers(0, len(whole) - 1))
    byte = data.draw(st.integers(0, 255).filter(lambda b: b != whole[place]))
    path.write_bytes(whole[:place] + bytes([byte]) + whole[place + 1 :])
    last = whole[:-1].rindex(b"\n") + 1
    if place < last:
        with pytest.raises(ChainError):
            read(path)
    else:  # Nothing follows the last line, so only its hash from elsewhere reveals the change.
        with pytest.raises(ChainError):
            read(path, anchor=head)


def test_missing_lines_are_detected(tmp_path: Path) -> None:
    path = tmp_path / "j"
    journal = written(path)
    lines = path.read_bytes().splitlines(keepends=True)
    for left in (lines[1:], lines[:1] + lines[2:], [lines[0], lines[0]], lines[::-1]):
        path.write_bytes(b"".join(left))
        with pytest.raises(ChainError):
            read(path)
    path.write_bytes(b"".join(lines[:2]))
    assert len(read(path)) == 2
    with pytest.raises(ChainError, match="truncated"):
        read(path, anchor=journal.head)


@pytest.mark.parametrize("content", [b"", b"{", b"{}\n", b"\n", b"\xff\n", b'{"schema":"snapkit.journal/1"}\n'])
def test_another_file_is_not_a_journal(content: bytes, tmp_path: Path) -> None:
    (tmp_path / "j").write_bytes(content)
    with pytest.raises(ChainError):
        read(tmp_path / "j")
    with pytest.raises(ChainError):
        Journal(tmp_path / "j", new=False)
    assert (tmp_path / "j").read_bytes() == content
    for missing in (tmp_path / "none", tmp_path):
        with pytest.raises(SourceError):
            read(missing)
        with pytest.raises(SourceError):
            Journal(missing, new=False)
    with pytest.raises(SourceError):
        Journal(tmp_path / "no" / "folder", new=True)


@pytest.mark.parametrize(
    "about",
    [
        {},
        {"status": "restored"},
        {"status": "restored", "refused": "yes"},
        {"status": "over", "message": "."},
        {"status": []},
    ],
)
def test_a_result_with_other_details_is_refused(about: dict[str, object], tmp_path: Path) -> None:
    path = tmp_path / "j"
    written(path)
    with Journal(path, new=False) as journal:
        journal.write("end", "done", **about)
    with pytest.raises(ChainError, match=r"line 4: The line was altered, or the file is not a journal\."):
        read(path)
    with pytest.raises(ChainError, match="line 4"):
        Journal(path, new=False)
    assert not changed_nothing(path)


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    ("step", "event", "about"),
    [
        ("safety-save", "begun", {}),
        ("safety-save", "begun", {"refused": "yes"}),
        ("safety-save", "done", {"sha256": "00"}),
        ("rollback-save", "done", {"index": 7}),
        ("rollback-save", "done", {"refused": "yes"}),
        ("upload", "failed", {"words": "."}),
        ("upload", "failed", {"status": 500}),
        ("upload", "begun", {"clients": ["node"]}),
        ("upload", "done", {"unsaved": "two"}),
        ("check", "done", {"lost": 3}),
        ("end", "done", {"status": 200, "message": "."}),
    ],
)
def test_a_step_with_other_details_is_refused(
    step: str, event: Event, about: dict[str, object], tmp_path: Path
) -> None:
    path = tmp_path / "j"
    written(path)
    with Journal(path, new=False) as journal:
        journal.write(step, event, **about)
    with pytest.raises(ChainError, match=r"line 4: The line was altered, or the file is not a journal\."):
        read(path)


@pytest.mark.parametrize("time", ["yesterday", "2026-11-26T08:00:00"])
def test_a_line_without_a_time_in_utc_is_refused(time: str, tmp_path: Path) -> None:
    path = tmp_path / "j"
    written(path)
    log = ChainWriter(path, JOURNAL, new=False)
    log.append({"time": time, "who": "ann@desk", "step": "check", "event": "begun", "about": {}})
    log.close()
    with pytest.raises(ChainError, match="line 4"):
        read(path)


def test_the_newest_check_of_several_restores_counts(tmp_path: Path) -> None:
    for number in (1, 3, 2):
        with Journal(tmp_path / f"{number}.jsonl", new=True) as journal:
            journal.write("check", "done", lost=["both", f"only {number}"], unknown=[])
        time.sleep(0.002)  # their times have milliseconds
    found = not_seen_running(tmp_path / "2.jsonl")
    assert found["both"] == found["only 2"] > found["only 3"] > found["only 1"]


def test_the_html_page_is_ascii_and_runs_no_scripts(tmp_path: Path) -> None:
    evil = '<script>alert(1)</script>\x1b[2J"é'
    with Journal(tmp_path / "j", who=f"{evil}@host", new=True) as journal:
        journal.write(evil, "failed", words=evil, findings=[evil, "two"])
    html = journal_html(tmp_path / "j")
    assert html.isascii()
    assert "<script" not in html
    assert "\x1b" not in html
    assert "hash chain is intact" in html
    (tmp_path / "empty").touch()
    with pytest.raises(ChainError, match="The journal is empty"):
        journal_html(tmp_path / "empty")


def test_whoami_always_names_somebody(monkeypatch: pytest.MonkeyPatch) -> None:
    assert "@" in whoami()
    monkeypatch.setattr("getpass.getuser", lambda: (_ for _ in ()).throw(KeyError("uid")))
    assert whoami().startswith(f"{os.getuid()}@")


def test_only_the_newest_restore_of_a_journal_tells_its_state(tmp_path: Path) -> None:
    with Journal(tmp_path / "j", new=True) as journal:
        journal.write("check", "done")
        assert not changed_nothing(journal.path), "it records no restore"
        journal.write("begin", "done")
        journal.write("upload", "begun")
        assert (journal.state, changed_nothing(journal.path)) == ("uploading", False)
        journal.end("unchanged", "It was rejected.")
        journal.write("begin", "done")
        assert (journal.state, journal.last("upload"), changed_nothing(journal.path)) == ("preparing", None, True)


def test_a_namesake_beside_the_journal_counts_only_if_the_file_is_gone(tmp_path: Path) -> None:
    saved = tmp_path / "saves" / "before.snap"
    saved.parent.mkdir()
    saved.touch()
    (tmp_path / saved.name).touch()
    assert moved_with(tmp_path / "j", str(saved)) == str(saved)


def test_a_line_with_another_number_is_refused(tmp_path: Path) -> None:
    path = tmp_path / "j"
    written(path)
    *lines, last = path.read_bytes().splitlines(keepends=True)
    path.write_bytes(b"".join(lines) + last.replace(b'"number":3', b'"number":9'))
    with pytest.raises(ChainError):
        read(path)
