"""The jump of a raised index is no loss."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

import snapkit
from snapkit._internal.raftlog.continuity import describe_gaps
from snapkit.restore.upload.before.raised_index import raised
from tests._internal.raftlog.disks import states, unpacked
from tests.cli import run

RAISED_TO = 1_798_270_271_795


@pytest.fixture
def disk(tmp_path: Path) -> Path:
    return unpacked("1.11.3-raised", tmp_path / "disk")


def test_the_log_and_the_directory_are_complete(disk: Path) -> None:
    listed = run("log", str(disk))
    assert "created namespace two" in listed.out
    assert (f"raised the index from 51 to {RAISED_TO:,}" in listed.err, "missing" in listed.err) == (True, False)
    status = snapkit.verify(disk).server
    assert (status.starts, status.lost) == ("yes", ())


def test_without_the_state_after_the_jump_no_trillion_entries_are_lost(disk: Path, tmp_path: Path) -> None:
    shutil.rmtree(states(disk)[-1])
    report = snapkit.verify(disk)
    rebuilt = snapkit.rebuild(disk, tmp_path / "rescued.snap")
    assert (report.server.starts, rebuilt.index) == ("no", 51)
    for text in (report.to_text(), rebuilt.loss):
        assert ("raised the index after entry 51" in text, "52 to" in text) == (True, False)


def test_a_second_raise_is_a_jump_too_and_a_gap_after_it_is_a_loss() -> None:
    now = raised(0)
    second, lost = describe_gaps([(now + 30, now + 3_600_000), (now + 10**7, now + 10**7 + 9000)])
    assert ("raised" in second, "missing" in lost) == (True, True)


def test_a_later_raise_of_an_older_backup_outruns_all_earlier_raises(monkeypatch: pytest.MonkeyPatch) -> None:
    def raised_at(minute: int, index: int) -> int:
        with monkeypatch.context() as patch:
            patch.setattr("time.time_ns", lambda: (1_800_000_000 + 60 * minute) * 10**9)
            return raised(index)

    first = raised_at(0, 50)
    second = raised_at(1, first + 200)
    assert first + 200 < second < raised_at(2, 50)
    assert raised_at(-60, second) > second  # with a clock that is slow
