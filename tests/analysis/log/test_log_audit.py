"""The permanent audit log: each run continues it, gaps are reported, and alterations are detected."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

import snapkit
from snapkit._internal.hash_chain import ChainError
from snapkit._internal.raftlog.entries import Entries, read_entries
from snapkit.analysis.log import Log
from snapkit.analysis.log.audit import append, is_audit_log, read
from snapkit.errors import SnapshotError
from tests._internal.raftlog.servers import data_directory, tokens


def log(first: int, last: int) -> Log:
    """Return a log with only these entries."""
    whole = read_entries(data_directory("v2.0.5"))
    return Log(Entries(whole.source, tuple(e for e in whole.entries if first <= e.index <= last)), [])


def test_several_runs_give_the_complete_log(tmp_path: Path) -> None:
    path = tmp_path / "audit.jsonl"
    runs = [(1, 50), (1, 50), (20, 130), (100, 207)]
    assert [append(log(*run), path).missing for run in runs] == [None] * 4
    rows, gaps = read(path)
    with snapkit.open_log(data_directory("v2.0.5")) as whole:
        assert list(rows.index) == list(whole.writes.index)
        assert list(rows["Time"]) == list(whole.writes["Time"])
    assert gaps == []
    assert path.stat().st_mode & 0o777 == 0o600
    assert [secret for secret in tokens("v2.0.5") if secret in path.read_text()] == []


def test_a_copy_in_utf_16_is_read(tmp_path: Path) -> None:
    path = tmp_path / "audit.jsonl"
    append(log(1, 50), path)
    expected = read(path)[0]
    path.write_text(path.read_text("utf-8"), "utf-16")
    assert is_audit_log(path)
    assert read(path)[0].equals(expected)


def test_entries_that_nomad_deleted_between_two_runs_are_reported(tmp_path: Path) -> None:
    path = tmp_path / "audit.jsonl"
    append(log(1, 50), path)
    assert append(log(80, 100), path).missing == (51, 79)
    assert read(path)[1] == [(51, 79)]


def test_the_hash_chain_continues_after_log_rotation(tmp_path: Path) -> None:
    path, rotated = tmp_path / "audit.jsonl", tmp_path / "audit.jsonl.1"
    append(log(1, 50), path)
    path.rename(rotated)
    append(log(1, 130), path)
    last, first = rotated.read_text().splitlines()[-1], path.read_text().splitlines()[0]
    assert json.loads(first)["number"] == json.loads(last)["number"] + 1
    assert read(path)[0].index.min() > 50
    joined = tmp_path / "whole.jsonl"
    joined.write_bytes(rotated.read_bytes() + path.read_bytes())
    assert read(joined)[0].index.min() == 8


def test_an_interrupted_run_is_repeated(tmp_path: Path) -> None:
    path = tmp_path / "audit.jsonl"
    append(log(1, 50), path)
    before = path.read_bytes()
    append(log(1, 207), path)
    whole = path.read_bytes()
    (tmp_path / "audit.jsonl.head").write_bytes(before.splitlines(keepends=True)[-1])
    path.write_bytes(whole[: len(before) + 700])  # The last line is incomplete.
    append(log(1, 207), path)
    assert path.read_bytes() == whole


def test_an_altered_or_truncated_audit_log_is_refused(tmp_path: Path) -> None:
    path = tmp_path / "audit.jsonl"
    append(log(1, 100), path)
    append(log(1, 207), path)
    whole = path.read_bytes()
    path.write_bytes(whole.replace(b"svc-backup", b"svc-backop"))
    with pytest.raises(ChainError, match=r"This line or the one before it was altered"):
        read(path)
    path.write_bytes(b"".join(whole.splitlines(keepends=True)[:-5]))
    with pytest.raises(ChainError, match=r"The file is truncated, or its end was altered"):
        append(log(1, 207), path)
    with pytest.raises(ChainError, match=r"The file is truncated, or its end was altered"):
        read(path)


def test_a_server_with_older_entries_is_an_error(tmp_path: Path) -> None:
    append(log(1, 100), tmp_path / "audit.jsonl")
    with pytest.raises(SnapshotError, match=r"ends at entry 50, and the audit log already covers 100.*another run"):
        append(log(1, 50), tmp_path / "audit.jsonl")
