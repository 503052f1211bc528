"""The script's file and the list of saved disks harm no other file, and put no stale data back."""

import os
from dataclasses import replace
from types import SimpleNamespace

import pytest

from snapkit.errors import SnapshotError
from snapkit.restore.journal import Journal
from snapkit.restore.outcome.result import write_commands
from snapkit.restore.sticky_disks import disk_list
from snapkit.restore.sticky_disks.cancel import cancel_command
from snapkit.restore.sticky_disks.disk_commands import write_beside
from snapkit.restore.sticky_disks.disk_list import DiskRecord, SavedDisk, merged, read_list, read_record, write_list
from snapkit.restore.sticky_disks.script import StickyScript

pytestmark = pytest.mark.runs("always")

DISK = SavedDisk("default", "db.g[0]", "n1", "new", "n0", "old")
OTHER = SavedDisk("default", "db.g[1]", "n1", "other")


@pytest.fixture
def script(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return StickyScript("night.snap", "0" * 64, ["n0"], False, tmp_path / "restore.jsonl")


def test_commands_replace_no_link_and_no_directory(tmp_path):
    (tmp_path / "plan.disks.txt").symlink_to("elsewhere")
    (tmp_path / "plan-2.disks.txt").mkdir()
    path = write_beside(tmp_path / "plan.json", ["true"])
    assert (path.name, path.stat().st_mode & 0o777) == ("plan-3.disks.txt", 0o600)


def test_the_edits_of_the_script_stay_in_use(script):
    path = script.write()
    path.write_text(edited := path.read_text().replace("ssh ", "my-ssh "))
    write_commands(SimpleNamespace(journal=script.beside, _screen=SimpleNamespace(commands=["true"])))
    assert (script.write(), path.read_text()) == (path, edited)


def test_a_script_of_another_user_is_never_named(script, monkeypatch):
    planted = script.write()
    monkeypatch.setattr(os, "geteuid", lambda: planted.stat().st_uid + 1)
    assert planted.name not in script.command("save")


def test_the_list_of_another_snapshot_is_not_used(script):
    script.assign([DISK])
    assert (script.listed(), replace(script, sha256="1" * 64).listed()) == ([DISK], [])


def test_the_newest_list_decides_whether_a_save_is_finished(script, tmp_path):
    script.assign([DISK])
    (older,) = script.lists()
    os.utime(older, (0, 0))
    (tmp_path / "plans").mkdir()
    for name in older.name, f"{older.name}.unfinished":
        (tmp_path / "plans" / name).touch()
    assert not replace(script, planned="plans/plan.disks.txt").has_finished_save()


def test_a_retired_list_is_no_finished_save_and_still_names_each_copy(script, tmp_path):
    (tmp_path / "sticky-disks-00000000.tsv").touch()
    for disk in DISK, OTHER:
        script.assign([disk])
        script.retire()
    assert not script.has_finished_save()
    assert read_list(tmp_path / "sticky-disks-00000000.v2.tsv.done") == [DISK, OTHER]


def test_a_target_gets_only_the_preferred_disk():
    rival = DISK._replace(source="rival")
    assert merged([DISK], [DISK.without_target(), rival]) == [DISK, rival.without_target()]


def test_a_name_adds_no_line_and_a_failed_write_keeps_the_list(tmp_path):
    path = tmp_path / "list"
    write_list(path, [DISK._replace(name="a\tb\nc\rd")])
    assert len(read_list(path)) == 1
    with pytest.raises(AttributeError):
        write_list(path, [OTHER, [None]])
    assert [disk.target for disk in read_list(path)] == ["old"]


def test_a_list_that_is_too_large_is_not_read_in_part(tmp_path, monkeypatch):
    write_list(tmp_path / "list", [DISK, OTHER])
    monkeypatch.setattr(disk_list, "MAX_SIZE", len("\t".join(DISK)))
    with pytest.raises(SnapshotError):
        read_list(tmp_path / "list")


def test_a_record_counts_only_for_its_own_upload(script):
    with Journal(script.beside, new=True) as journal:
        journal.write("begin", "done")
        disk_list.write_record(journal, DiskRecord((DISK,)), is_rollback=False)
        assert read_record(journal.entries, is_rollback=True) is None
        journal.write("begin", "done")
        assert read_record(journal.entries, is_rollback=False) is None


@pytest.mark.parametrize("is_rollback", [False, True])
def test_a_cancel_is_advised_only_before_the_upload(script, monkeypatch, is_rollback):
    monkeypatch.setattr(StickyScript, "of_rollback" if is_rollback else "of_restore", lambda *_: script)
    script.assign([DISK])
    plan = None if is_rollback else object()
    with Journal(script.beside, new=True) as journal:
        journal.write("begin", "done", safety="before.snap")
        if is_rollback:
            journal.write("upload", "done")
        assert cancel_command(journal.path, plan)
        journal.write("rollback-upload" if is_rollback else "upload", "begun")
        assert not cancel_command(journal.path, plan)
