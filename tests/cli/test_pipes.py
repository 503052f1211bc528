"""A command whose reader has ended finishes with its own exit status, and takes nothing for read."""

import shutil
from pathlib import Path
from unittest import mock

import pytest

from snapkit._internal.bundled import shared
from tests.cli import run, spawn
from tests.conftest import path_of

THURSDAY = path_of("v2.0.5/thursday")


@pytest.fixture(autouse=True)
def _backups(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("backups").mkdir()
    shutil.copy(THURSDAY, "backups/good.snap")
    Path("backups/cut.snap").write_bytes(THURSDAY.read_bytes()[:12_000])


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(("name", "status"), [("cut", 1), ("good", 0), ("missing", 2)])
def test_verify_keeps_its_status(closed_pipe, name, status):
    assert run("verify", f"backups/{name}.snap", stdout=closed_pipe).status == status


@pytest.mark.parametrize("words", [["verify", "missing.snap"], ["verify", "--no-such-option"]])
def test_an_error_that_can_not_be_printed_keeps_its_status(closed_pipe, words):
    assert spawn(*words, stdout=closed_pipe, stderr=closed_pipe).status == 2


@pytest.mark.usefixtures("friday")
def test_a_save_without_a_reader_fails(closed_pipe):
    ran = spawn("save", "-", stdout=closed_pipe)
    (line,) = ran.err.splitlines()
    assert (ran.status, "there is no backup" in line) == (2, True)


def test_an_alarm_that_nobody_has_read_is_repeated(closed_pipe):
    check = ("fleet", "check", "backups", "--store", "store", "--only-new", "--now", "2026-11-24T06:00Z")
    assert run(*check, "--metrics", "m.prom", stdout=closed_pipe).status == 1
    assert Path("m.prom").exists()
    assert [run(*check).status for _ in range(2)] == [1, 0]


def test_following_a_log_ends(closed_pipe):
    with mock.patch("snapkit.cli.commands.log.paused", side_effect=AssertionError("it waits for new entries")):
        assert run("log", shared("data") / "who-did-it/server", "--follow", stdout=closed_pipe).status == 0


def test_a_plan_that_nobody_has_read_can_not_be_confirmed(friday, closed_pipe):
    words = ("recover", THURSDAY, "jobs/payments/payments")
    typed = f"{friday.address}\n".encode()
    changes = friday.changes
    assert run(*words, stdin=typed, is_terminal=True, stdout=closed_pipe).status == 2
    assert friday.changes == changes
    assert run(*words, stdin=typed, is_terminal=True).status == 0


def test_a_server_whose_address_nobody_has_read_ends(closed_pipe):
    with mock.patch("snapkit.emulator.server.ServedCluster.wait", side_effect=AssertionError("it goes on serving")):
        assert run("serve", THURSDAY, stdout=closed_pipe).status == 0
