"""Reading a server's data directory: its newest writes are only in the Raft log, and its files can be anything."""

from __future__ import annotations

import json
import os
import shutil
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

import snapkit
from snapkit import archive
from snapkit.archive.data_directory import MAX_SMALL_FILE, DataDirectory, SavedState, loaded_state, read_small_file
from snapkit.errors import SourceError
from tests._internal.raftlog.servers import data_directory
from tests.cli import failed, output_of, run
from tests.conftest import DATA, RAFT_DIRECTORIES

pytestmark = pytest.mark.runs("always")


@pytest.fixture
def no_hang() -> Iterator[None]:
    def interrupt(*_: object) -> None:
        raise TimeoutError("it hangs")

    before = signal.signal(signal.SIGALRM, interrupt)
    signal.alarm(20)
    yield
    signal.alarm(0)
    signal.signal(signal.SIGALRM, before)


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    return Path(shutil.copytree(DATA / RAFT_DIRECTORIES[0], tmp_path / "copy"))


@pytest.mark.runs("always", cases=1)
@pytest.mark.usefixtures("no_hang")
@pytest.mark.parametrize("name", [archive.META, archive.STATE])
@pytest.mark.parametrize("kind", ["pipe", "device", "link"])
def test_a_pipe_or_link_in_a_raft_folder_is_an_error(kind: str, name: str, folder: Path) -> None:
    (folder / name).rename(folder / "real")
    if kind == "pipe":
        os.mkfifo(folder / name)
    else:
        (folder / name).symlink_to("/dev/zero" if kind == "device" else "real")
    with pytest.raises(SourceError, match=r"link|pipe") as caught:
        snapkit.open(folder)
    assert caught.value.advice == "Copy the directory again, with regular files only."
    assert "regular files" in failed(run("verify", folder))


@pytest.mark.runs("ci")
def test_the_name_of_a_raft_folder_can_have_any_characters(folder: Path) -> None:
    folder.rename(folder.with_name("1-²-3"))
    with snapkit.open(folder.parent) as snapshot:
        assert snapshot.archive.kind == "raft directory"


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(("server", "log", "later"), [("v2.0.5", "raft.db", 11), ("v2.0.5-wal", "wal", 26)])
def test_a_note_counts_the_writes_that_are_only_in_the_log(server: str, log: str, later: int, tmp_path: Path) -> None:
    whole = data_directory(server)
    assert run("inspect", whole).err == ""  # Its newest snapshot has all writes.
    newest = max((whole / "server/raft/snapshots").iterdir(), key=lambda path: int(path.name.split("-")[1]))
    folder = Path(shutil.copytree(whole, tmp_path / "server", ignore=shutil.ignore_patterns(newest.name)))
    message = f"{folder}/server/raft/{log}: {later} newer entries are only in this Raft log, after index "
    assert run("inspect", folder).err.startswith(f"snapkit: note: {message}")
    assert f"warning: archive.raft-log: {message}" in output_of("verify", folder)
    assert "snapkit rebuild DIR OUT.snap" in output_of("verify", folder)
    text = output_of("verify", folder, "--salvage", tmp_path / "out.snap")
    assert "nothing was lost" not in text
    assert text.endswith("writes that are only in the Raft log are missing\n")


def test_a_server_without_a_snapshot_has_its_state_only_in_the_log(tmp_path: Path) -> None:
    shutil.copytree(data_directory("v2.0.5"), tmp_path / "young", ignore=shutil.ignore_patterns("snapshots"))
    with pytest.raises(
        SourceError, match=r"The whole state is in .*/server/raft/raft\.db\. To extract it, run `snapkit rebuild "
    ):
        snapkit.open(tmp_path / "young")


@pytest.mark.runs("ci")
@pytest.mark.parametrize("command", ["inspect", "verify", "save"])
def test_errors_do_not_show_credentials_in_a_url(command: str) -> None:
    pytest.importorskip("s3fs")
    text = failed(run(command, "s3://ACCESSKEY:SECRETWORD@bucket/x.snap"))
    assert "ACCESSKEY" not in text
    assert "SECRETWORD" not in text


@pytest.mark.parametrize(
    "change", [{"CRC": "AAAAAAAAAAA="}, {"CRC": None}, {"Version": 2}, {"ID": "1-1-1"}, {"Index": 1}], ids=str
)
def test_a_server_loads_no_damaged_state(change: dict[str, object], tmp_path: Path) -> None:
    copy = Path(shutil.copytree(DATA / RAFT_DIRECTORIES[0], tmp_path / "snapshots" / Path(RAFT_DIRECTORIES[0]).name))
    assert loaded_state(DataDirectory(tmp_path).saved_states()) is not None
    meta = json.loads((copy / archive.META).read_text()) | change
    (copy / archive.META).write_text(json.dumps({name: value for name, value in meta.items() if value is not None}))
    assert loaded_state(DataDirectory(tmp_path).saved_states()) is None


def test_a_link_in_place_of_a_small_file_is_not_followed(tmp_path: Path) -> None:
    (tmp_path / "secret").write_text("hunter2")
    (tmp_path / "node-id").symlink_to("secret")
    with pytest.raises(SourceError):
        read_small_file(tmp_path / "node-id")


def test_a_server_tries_only_two_states() -> None:
    damaged, intact = (SavedState(Path("1-1-1"), {"Index": 1}, damage) for damage in ("damaged", ""))
    assert loaded_state([damaged, intact]) is intact
    assert loaded_state([damaged, damaged, intact]) is None


def test_neither_an_unfinished_nor_an_unreadable_state_is_called_damaged(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def deny(*_: object) -> None:
        raise PermissionError(13, "Permission denied", "meta.json")

    monkeypatch.setattr("snapkit.archive.data_directory.read_copy_meta", deny)
    (tmp_path / "snapshots/1-1-1.tmp").mkdir(parents=True)
    assert DataDirectory(tmp_path).saved_states() == []
    (tmp_path / "snapshots/1-1-1").mkdir()
    with pytest.raises(SourceError, match="Permission denied"):
        DataDirectory(tmp_path).saved_states()


def test_a_small_file_is_read_up_to_a_limit(tmp_path: Path) -> None:
    (tmp_path / "node-id").write_bytes(bytes(MAX_SMALL_FILE + 1))
    assert len(read_small_file(tmp_path / "node-id") or "") == MAX_SMALL_FILE
