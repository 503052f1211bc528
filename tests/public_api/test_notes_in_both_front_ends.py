"""A command prints the notes that Python issues as warnings, whatever filter the user has set."""

import gzip
import json
import shutil
import warnings

import pytest

import snapkit
from tests._internal.raftlog.servers import data_directory
from tests.cli import run
from tests.conftest import path_of

FRIDAY = path_of("v2.0.5/friday")
NO_CHECKSUM = "SHA256SUMS: There is no checksum for state.bin"
FUNCTIONS = {
    "open": lambda source: snapkit.open(source).close(),
    "compare": lambda source: snapkit.compare(FRIDAY, source),
    "health": snapkit.health,
    "permissions": snapkit.permissions,
    "timeline": snapkit.timeline,
    "triage": snapkit.triage,
}


def without_checksums(folder):
    snapkit.unpack(FRIDAY, folder)
    (folder / "SHA256SUMS").unlink()
    return folder


@pytest.fixture
def unpacked(tmp_path):
    return without_checksums(tmp_path / "unpacked")


def warnings_of(function, *arguments):
    with warnings.catch_warnings(record=True, action="always") as caught:
        function(*arguments)
    return [str(warning.message) for warning in caught]


def notes_of(*arguments):
    return [line.removeprefix("snapkit: note: ") for line in run(*arguments).err.splitlines()]


@pytest.mark.parametrize("name", FUNCTIONS)
def test_a_function_notes_a_missing_checksum_once(name, unpacked):
    [note] = warnings_of(FUNCTIONS[name], unpacked)
    assert note.startswith(str(unpacked))
    assert NO_CHECKSUM in note


@pytest.mark.parametrize("command", ["inspect", "overview", "timeline"])
def test_a_command_has_the_notes_of_the_function(command, unpacked, tmp_path):
    in_http = tmp_path / "response.snap"
    in_http.write_bytes(b"HTTP/1.1 200 OK\r\n\r\n" + FRIDAY.read_bytes())
    for source in (unpacked, in_http):
        expected = warnings_of(FUNCTIONS["open"], source)
        assert len(expected) == 1
        assert [note for note in notes_of(command, source) if str(source) in note] == expected


def test_python_notes_the_writes_that_are_only_in_the_log(tmp_path):
    server = shutil.copytree(data_directory("v2.0.5"), tmp_path / "data")
    shutil.rmtree(max(server.glob("server/raft/snapshots/*"), key=lambda path: int(path.name.split("-")[1])))
    [note] = [note for note in warnings_of(FUNCTIONS["open"], server) if "only in this Raft log" in note]
    assert note in notes_of("inspect", server)


def test_backups_has_the_notes_of_open(tmp_path):
    file = tmp_path / "response.snap"
    file.write_bytes(b"HTTP/1.1 200 OK\r\n\r\n" + FRIDAY.read_bytes())
    [note] = warnings_of(lambda: snapkit.Backups(tmp_path).close())
    assert warnings_of(FUNCTIONS["open"], file) == [note]


def test_files_with_the_same_flaw_share_a_note(unpacked, tmp_path):
    other = without_checksums(tmp_path / "other")
    [note] = warnings_of(snapkit.compare, unpacked, other)
    assert note.startswith(f"{unpacked}, {other}: {NO_CHECKSUM}")


def test_only_inspect_mentions_compression(tmp_path):
    file = tmp_path / "friday.snap.gz"
    file.write_bytes(gzip.compress(FRIDAY.read_bytes()))
    assert warnings_of(FUNCTIONS["open"], file) == notes_of("overview", file) == []
    assert notes_of("inspect", file) == ["byte 0: The snapshot is wrapped in: gzip; a server rejects this archive"]


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("action", ["error", "ignore", "once"])
def test_no_filter_hides_a_note_or_breaks_the_command(action, unpacked):
    with warnings.catch_warnings(action=action):
        ran = run("inspect", unpacked, "--json")
    assert (ran.status, ran.err.count(NO_CHECKSUM)) == (0, 1)
    assert json.loads(ran.out)["Meta"]["Index"] > 0
