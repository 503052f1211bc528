"""The runbook server-will-not-start, on real data directories."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

import snapkit
from snapkit import Client
from snapkit.emulator.cluster import Faults
from snapkit.runbooks.verdict import StepFailedError
from tests._internal.raftlog.disks import DAMAGES, damaged_disk, unpacked
from tests.cli import run as run_command
from tests.conftest import path_of
from tests.runbooks.running import run_cells
from tests.support.ports import closed_address

NAME = "server-will-not-start"


@pytest.fixture(autouse=True)
def _no_binary(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("NOMAD_BIN", str(tmp_path / "missing"))


def cluster_id(disk: Path) -> str:
    return snapkit.verify(disk).server.cluster_id


def files_of(folder: Path) -> dict[Path, bytes]:
    return {path.relative_to(folder): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def test_practice_rescues_the_sample_and_leaves_no_file(tmp_path: Path) -> None:
    run = run_cells(NAME, times=2, data_dir=tmp_path / "unread", practice=True, work=tmp_path / "work")
    assert run.verdicts["Check the directory"].text.startswith("Nomad will not start")
    assert "the state at entry 48" in run.verdicts["Rescue the state"].text
    assert run.verdicts["Check the result"].status == "not tried"
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("message", ["invalid database", "invalid freelist page: 0", "invalid page type"])
def test_an_error_of_boltdb_is_not_blamed_on_a_file_that_a_wal_lacks(message: str) -> None:
    verdict = snapkit.ServerWillNotStart(practice=True).read_error(message)
    assert (verdict.status, "raft.db" in verdict.text) == ("ok", False)


def test_a_new_directory_needs_a_confirmation_and_is_one_that_starts(tmp_path: Path) -> None:
    disk, work = damaged_disk("1.11.3", "state-cut", tmp_path / "disk"), tmp_path / "work"
    (disk / "server" / "serf.keyring").write_text('["rotated"]')
    before, parameters = files_of(disk), {"data_dir": disk, "work": work, "address": closed_address(), "timeout": 0}
    with pytest.raises(StepFailedError, match="nothing was written"):
        run_cells(NAME, **parameters)
    assert not (work / "server").exists()
    with pytest.raises(StepFailedError, match="unknown whether there is a leader"):
        run_cells(NAME, **parameters, confirm=cluster_id(disk))
    status = snapkit.verify(work).server
    assert (status.starts, status.index, status.loss) == ("yes", 89, "")
    assert (work / "server" / "serf.keyring").read_text() == '["rotated"]'
    assert files_of(disk) == before


def test_the_step_that_waits_does_not_repeat_the_instructions(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    shown = []
    monkeypatch.setattr("snapkit.runbooks.server_will_not_start.show", shown.append)
    disk = damaged_disk("1.11.3", "state-cut", tmp_path / "disk")
    with pytest.raises(StepFailedError, match="unknown whether there is a leader"):
        run_cells(NAME, data_dir=disk, address=closed_address(), timeout=0, confirm=cluster_id(disk))
    (waiting,) = shown
    assert (waiting.label, waiting.details) == ("ACTION NEEDED", ())
    assert "Prepare a new directory" in waiting.text


def test_the_run_stops_where_a_rescue_is_the_wrong_remedy(tmp_path: Path) -> None:
    with pytest.raises(StepFailedError, match="#bring-keys-to-a-server"):
        run_cells(NAME, data_dir=damaged_disk("1.4.9", "key-cut", tmp_path / "key"))
    three = unpacked("three-moved", tmp_path / "three")
    DAMAGES["freelist"](three / "data2")
    with pytest.raises(StepFailedError, match="data0 is at least as up to date"):
        run_cells(NAME, data_dir=three / "data2", others=str(three / "data0"))
    with pytest.raises(StepFailedError, match="not the data directory of a server"):
        run_cells(NAME, data_dir=tmp_path)


def test_a_server_that_responds_without_a_leader_prevents_the_rescue(tmp_path: Path) -> None:
    disk = unpacked("three-moved", tmp_path / "three") / "data2"
    DAMAGES["freelist"](disk)
    with snapkit.serve(path_of("v2.0.5/friday")) as survivor:
        survivor.faults = Faults(no_leader=True)
        run = snapkit.ServerWillNotStart(data_dir=disk, address=survivor.address)
        run.check_directory()
        with pytest.raises(StepFailedError, match="lost-quorum"):
            run.check_others()
        with pytest.raises(StepFailedError, match="Check the other servers"):
            run.rescue()
    assert run.check_others().status == "warning"


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("doubt", ["", "no token", "another ID", "it can start", "no leader"])
def test_a_copy_of_a_repaired_server_is_not_rescued_in_silence(doubt, tmp_path, monkeypatch):
    disk = damaged_disk("1.11.3", "log-gone" if doubt == "it can start" else "freelist", tmp_path / "disk")
    with snapkit.serve(path_of("v2.0.5/friday")) as running:
        monkeypatch.setenv("NOMAD_TOKEN", "" if doubt == "no token" else running.token)
        run = snapkit.ServerWillNotStart(data_dir=disk, address=running.address)
        run.check_directory()
        running.faults = Faults(no_leader=doubt == "no leader")
        member = {"Tags": {"id": "new" if doubt == "another ID" else run.status.node_id}}
        monkeypatch.setattr(Client, "members", lambda _: [member])
        verdict = run.check_others()
        if not doubt:
            assert run.rescue().text == "No rescue is needed, because this server is running again."
        else:
            assert (verdict.status, "undo every later write" in repr(verdict)) == ("warning", True)


def test_an_intact_directory_with_a_kms_is_not_rescued(tmp_path: Path) -> None:
    run = snapkit.ServerWillNotStart(data_dir=unpacked("1.11.3-transit", tmp_path / "disk"))
    assert "`keyring` block" in repr(run.check_directory())
    run.check_others()
    assert run.rescue().text.startswith("No rescue is needed")


def test_a_skipped_backup_turns_the_check_of_the_directory_into_a_warning(tmp_path: Path) -> None:
    backups = tmp_path / "backups"
    backups.mkdir()
    disk = unpacked("1.11.3", tmp_path / "disk")
    run_command("export", disk, backups / "1.snap", "--archive")
    assert snapkit.ServerWillNotStart(data_dir=disk, backup=backups).check_directory().status == "ok"
    (backups / "2.snap").touch()
    os.utime(backups / "2.snap", (4_000_000_000, 4_000_000_000))
    verdict = snapkit.ServerWillNotStart(data_dir=disk, backup=backups).check_directory()
    assert (verdict.status, "2.snap` was skipped" in repr(verdict)) == ("warning", True)


def test_a_backup_that_is_newer_than_the_disk_is_rescued_instead(tmp_path: Path) -> None:
    backup = tmp_path / "backups" / "night.snap"
    backup.parent.mkdir()
    run_command("export", unpacked("1.11.3", tmp_path / "intact"), backup, "--archive")
    disk = damaged_disk("1.11.3", "state-gone", tmp_path / "disk")
    DAMAGES["log-gone"](disk)
    run = snapkit.ServerWillNotStart(data_dir=disk, backup=backup.parent)
    assert "is newer" in repr(run.check_directory())
    run.check_others()
    assert "the state at entry 170" in run.rescue().text


@pytest.mark.runs("always")
def test_no_directory_is_prepared_without_a_confirmation(tmp_path: Path) -> None:
    disk, work = damaged_disk("1.11.3", "state-cut", tmp_path / "disk"), tmp_path / "work"
    with pytest.raises(StepFailedError, match="nothing was written"):
        run_cells(NAME, data_dir=disk, work=work, address=closed_address(), timeout=0)
    assert not (work / "server").exists()
