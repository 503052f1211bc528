"""An error about a relative path names the directory in which snapkit looked."""

import io
import pickle
import shlex
from pathlib import Path

import pytest

import snapkit
from snapkit.errors import SnapshotError
from tests.cli import run
from tests.conftest import DATA, path_of

SNAPSHOT = path_of("v2.0.5/monday")
#: Each command names something that is missing, at `{path}`.
COMMANDS = [
    "verify {path}",
    "verify {path}/*.snap",
    "verify {snapshot} --keystore {path}",
    "verify {snapshot} --evidence {path}/evidence.jsonl",
    "verify --check-evidence {path}",
    "timeline {path}/*.snap",
    "why web {path}/",
    "log {path}",
    "case {path}",
    "restore --resume {path}",
    "redact {snapshot} out.snap --key-file {path}",
    "export {snapshot} {path}/jobs.csv --table jobs",
    "export {snapshot} {path}/tables --table jobs",
    "fleet list {path}",
]


@pytest.fixture
def here(tmp_path, monkeypatch):
    """An empty working directory."""
    directory = tmp_path.resolve() / "desk"
    directory.mkdir()
    monkeypatch.chdir(directory)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    return directory


def error_line(command, path):
    ran = run(*(word.format(path=path, snapshot=SNAPSHOT) for word in shlex.split(command)))
    assert ran.status == 2
    return ran.err


@pytest.mark.parametrize("command", COMMANDS)
def test_a_command_names_the_directory_only_for_a_relative_path(here, command):
    assert error_line(command, "missing").count(str(here)) == 1
    assert str(here) not in error_line(command, here.parent / "missing")


def test_missing_rules_are_named_with_their_directory(here):
    assert str(here / "missing") in error_line("triage {snapshot} --rules {path}", "missing")


@pytest.mark.parametrize(
    "call",
    [
        lambda: snapkit.open("missing.snap"),
        lambda: snapkit.open(Path("../missing.snap")),
        lambda: snapkit.open("."),
        lambda: snapkit.open(b"age-encryption.org/v1\n" * 9, identity="missing.key"),
        lambda: snapkit.Client.from_env({"NOMAD_ADDR": "https://127.0.0.1:1", "NOMAD_CACERT": "missing.pem"}),
    ],
)
def test_an_error_keeps_the_directory_in_which_it_was_raised(here, monkeypatch, call):
    with pytest.raises(SnapshotError) as raised:
        call()
    error = raised.value
    monkeypatch.chdir(DATA)
    assert str(error).count(str(here)) == 1
    assert str(pickle.loads(pickle.dumps(error))) == str(error)


def test_a_url_and_a_stream_have_no_directory(here):
    class Failing(io.BytesIO):
        def read(self, size=-1):
            raise OSError(5, "Input/output error")

    for source in ("memory://missing.snap", Failing()):
        with pytest.raises(SnapshotError) as raised:
            snapkit.open(source)
        assert str(here) not in str(raised.value)


@pytest.mark.parametrize("command", ["verify {path}", "verify {snapshot} --evidence {path}"])
def test_a_deleted_working_directory_is_named_as_the_cause(here, command):
    here.rmdir()
    assert "no longer exists" in error_line(command, "missing")
