"""No answer from a Raft log that has lost entries passes for a complete one."""

from __future__ import annotations

import shutil
from contextlib import suppress
from pathlib import Path

import pytest

import snapkit
from snapkit._internal.raftlog.entries import find_log, read_entries
from snapkit._internal.source_notes import SeriesWarning
from snapkit.errors import IncompleteError
from tests._internal.raftlog.disks import PAGE, Pages, damaged_disk, overwrite, raft_db, unpacked, zeroed
from tests._internal.raftlog.servers import data_directory
from tests.cli import run
from tests.conftest import DATA

BACKUPS = [DATA / "who-did-it/monday.snap", DATA / "who-did-it/friday.snap"]
LOST = "Entries 33 to 36 are lost."


@pytest.fixture(scope="module")
def damaged(tmp_path_factory) -> Path:
    server = tmp_path_factory.mktemp("damaged") / "server"
    shutil.copytree(DATA / "who-did-it/server", server)
    overwrite(server / "raft/raft.db", 19 * PAGE, bytes(2 * PAGE))
    return server


@pytest.mark.parametrize(
    "call",
    [
        lambda log: snapkit.open_log(log).close(),
        lambda log: snapkit.actions(BACKUPS, log=log),
        lambda log: snapkit.timeline(BACKUPS, log=log),
        lambda log: snapkit.why("shop/web", BACKUPS, log=log),
        lambda log: snapkit.history("acl_policies/anonymous", log=log),
    ],
)
def test_python_gets_one_warning_that_names_them(damaged, call):
    with pytest.warns(SeriesWarning) as caught, suppress(IncompleteError):
        call(damaged)
    assert sum(f"the answer is incomplete. {LOST}" in str(each.message) for each in caught) == 1


def test_a_log_that_is_open_already_warns_again(damaged):
    with pytest.warns(SeriesWarning):
        log = snapkit.open_log(damaged, allow_incomplete=True)
    with log, pytest.warns(SeriesWarning) as caught:
        snapkit.actions(BACKUPS, log=log)
    assert (log.lost_entries, "damaged" in repr(log)) == (LOST, True)
    assert any(LOST in str(each.message) for each in caught)


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("options", [[], ["--json"]])
@pytest.mark.parametrize(
    "command",
    [
        ["log"],
        ["history", "acl_policies/anonymous", "--log"],
        ["timeline", *BACKUPS, "--log"],
        ["diff", *BACKUPS, "--log"],
    ],
)
def test_a_command_prints_what_is_left_and_fails(damaged, command, options):
    ran = run(*command, damaged, *options)
    assert (ran.status, "anonymous" in ran.out, ran.err.count(LOST)) == (2, True, 1)
    if command[0] in ("log", "diff") and not options:
        assert LOST in ran.out


@pytest.mark.runs("always")
@pytest.mark.parametrize("damage", ["intact", "freelist", "branch"])
def test_damage_that_destroys_no_entry_does_not_count(tmp_path, damage):
    assert read_entries(damaged_disk("1.9.7-restored", damage, tmp_path)).loss == ""


@pytest.mark.parametrize("disk", ["1.9.7-restored", "1.11.3", "1.11.3-raised"])
def test_the_loss_of_any_page_with_entries_counts(tmp_path, disk):
    """This includes the first page, and those beside the gap of a restore."""
    file = raft_db(unpacked(disk, tmp_path))
    intact, count = file.read_bytes(), len(read_entries(file).entries)
    for page in Pages(file).leaves:
        file.write_bytes(intact)
        zeroed(lambda _, page=page: page)(tmp_path)
        log = read_entries(file)
        assert (len(log.entries) < count, "lost" in log.loss) == (True, True), page


@pytest.mark.parametrize("offset", [40, 20_000])
def test_damage_at_the_beginning_or_in_the_middle_of_a_wal_counts(tmp_path, offset):
    wal = shutil.copytree(find_log(data_directory("v2.0.5-wal")), tmp_path / "wal")
    assert read_entries(wal).loss == ""
    overwrite(min(wal.glob("*.wal")), offset, b"damage")
    assert "lost" in read_entries(wal).loss
