"""No function overwrites its own input, even with `overwrite=True`, or writes plaintext as `*.age`."""

import shutil
from pathlib import Path

import pytest

import snapkit
from snapkit.analysis import timeline
from snapkit.snapshot.from_raft_directory import write_raft_snapshot
from snapkit.snapshot.salvage import write_salvaged
from tests.conftest import DATA

pytestmark = pytest.mark.runs("always")

SERVER = DATA / "who-did-it/server"
WITH_A_SNAPSHOT = {
    "export": lambda snap, out: snapkit.export(snap, out, format="sqlite", overwrite=True),
    "redact_snapshot": lambda snap, out: snapkit.redact_snapshot(snap, out, overwrite=True),
    "write_salvaged": lambda snap, out: write_salvaged(snap, out, overwrite=True),
    "write_raft_snapshot": lambda snap, out: write_raft_snapshot(snap, out, overwrite=True),
}
WITH_A_PATH = {
    "rebuild": lambda file: snapkit.rebuild(SERVER, file, base=file, overwrite=True),
    "Chart.save": lambda file: snapkit.capacity_chart(file).save(file, overwrite=True),
    "Handout.save": lambda file: snapkit.handout(file).save(file, overwrite=True),
    "timeline.write": lambda file: timeline.write(snapkit.timeline(file), file, format="csv", overwrite=True),
    "write_prometheus": lambda file: snapkit.check_backups(file).write_prometheus(file, overwrite=True),
}


def assert_refused(file, write):
    content = file.read_bytes()
    with pytest.raises(snapkit.SnapshotError, match="would overwrite"):
        write()
    assert file.read_bytes() == content


@pytest.fixture
def backup(tmp_path):
    return Path(shutil.copy(DATA / "who-did-it/friday.snap", tmp_path / "friday.svg"))


@pytest.mark.runs("always", cases=2)
@pytest.mark.parametrize("name", WITH_A_PATH)
def test_a_result_does_not_replace_its_backup(backup, name):
    assert_refused(backup, lambda: WITH_A_PATH[name](backup))


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("name", WITH_A_SNAPSHOT)
@pytest.mark.parametrize("form", ["path", "symlink", "url", "stream", "unpacked"])
def test_an_open_snapshot_keeps_its_file(backup, tmp_path, name, form):
    (tmp_path / "latest.snap").symlink_to(backup)
    with backup.open("rb") as stream:
        source = {"symlink": tmp_path / "latest.snap", "url": backup.as_uri(), "stream": stream}.get(form, backup)
        if form == "unpacked":
            source = snapkit.unpack(backup, tmp_path / "unpacked")
            backup = source / "state.bin"
        with snapkit.open(source) as snap:
            assert_refused(backup, lambda: WITH_A_SNAPSHOT[name](snap, backup))


@pytest.mark.parametrize("name", WITH_A_SNAPSHOT)
def test_plaintext_gets_no_name_of_an_encrypted_file(backup, tmp_path, name):
    with snapkit.open(backup) as snap, pytest.raises(snapkit.SnapshotError, match="not encrypted"):
        WITH_A_SNAPSHOT[name](snap, tmp_path / "copy.snap.age")
    assert list(tmp_path.iterdir()) == [backup]


def test_a_rebuild_keeps_its_raft_log(tmp_path):
    server = shutil.copytree(SERVER, tmp_path / "server")
    assert_refused(server / "raft/raft.db", lambda: snapkit.rebuild(server, server / "raft/raft.db", overwrite=True))


def test_an_earlier_output_beside_the_input_is_replaced(backup, tmp_path):
    folder = snapkit.unpack(backup, tmp_path / "unpacked")
    with snapkit.open(folder) as snap:
        chart = snapkit.capacity_chart(snap)
        for _ in range(2):
            write_raft_snapshot(snap, folder / "copy.snap", overwrite=True)
            chart.save(folder / "chart.png", overwrite=True)
    assert snapkit.verify(folder / "copy.snap", level="archive")
    assert (folder / "chart.png").read_bytes().startswith(b"\x89PNG")
