"""A second attempt at the drill: its files, its clock, and what its checks read."""

import itertools
import re
import shutil
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

import snapkit
from snapkit import training
from snapkit.client.cluster_errors import ClusterError
from snapkit.errors import TargetExistsError
from snapkit.training import live
from tests.conftest import path_of
from tests.training.course_checks import listening


@pytest.fixture
def drill(tmp_path, monkeypatch):
    """The drill in a private copy. Each reading of its clock is a minute later."""
    (tmp_path / "files").mkdir()
    (tmp_path / "progress.json").write_text('{"exercises": {}}')
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(live, "LEADERLESS", 0.0)
    minutes = itertools.count()
    monkeypatch.setattr(live, "now", lambda: datetime(2026, 1, 1, tzinfo=UTC) + timedelta(minutes=next(minutes)))
    with listening():
        yield training.exercise("the-drill")


def restore(drill, day, journal):
    """Restore the backup of a day, and restart its jobs."""
    client, backup = drill.client, drill.folder / f"{day}.snap"
    envelope = (drill.folder / "envelope.txt").read_text().strip()
    with suppress(ClusterError):  # The first download is truncated.
        client.snapshot().close()
    plan = snapkit.plan_restore(client, backup, token_after=envelope)
    snapkit.apply_restore(client, plan, backup, journal=journal, confirm=plan.confirmation, token_after=envelope)
    snapkit.resume_restore(client, journal, restart_lost=True, token_after=envelope)


def answer(drill):
    assert drill.check("a", "thursday")
    reply = drill.check("c", "drill, contractor")
    assert reply
    return reply


def stored_clock(drill):
    return drill.place.progress()["the-drill"].get("clock")


@pytest.mark.parametrize("journal", ["files/the-drill/restore.jsonl", "mine.journal"])
def test_the_advice_after_a_wrong_backup_leads_to_a_correct_restore(drill, journal):
    restore(drill, "wednesday", journal)
    files = {path: path.read_bytes() for path in Path(journal).parent.glob(f"{Path(journal).stem}*")}
    assert {path.suffix for path in files} >= {".snap", Path(journal).suffix}
    reply = drill.check("b")
    assert not reply
    exec(re.findall("`(.+?)`", reply.message)[0], {"drill": drill})
    restore(drill, "thursday", journal)
    assert drill.check("b")
    [old] = Path("old").iterdir()
    assert {path: (old / path).read_bytes() for path in files} == files


def test_a_restore_that_was_interrupted_does_not_block_the_next_attempt(drill, monkeypatch):
    def interrupt(*_, **__):
        raise KeyboardInterrupt

    journal = drill.folder / "restore.jsonl"
    with monkeypatch.context() as patch:
        patch.setattr(snapkit.Client, "restore", interrupt)
        with pytest.raises(KeyboardInterrupt):
            restore(drill, "thursday", journal)
    with journal.open("a") as file:
        file.write('{"about":')  # The kernel was killed within a line.
    drill.stop()
    reopened = training.exercise("the-drill")
    restore(reopened, "thursday", journal)
    assert reopened.check("b")


def test_the_clock_keeps_only_the_times_of_finished_attempts(drill):
    journal = drill.folder / "restore.jsonl"
    restore(drill, "thursday", journal)
    assert drill.check("b")
    assert stored_clock(drill) is None
    assert answer(drill).links
    first = stored_clock(drill)
    assert repr(drill.clock) == "The clock stopped at 1 min 00 s of 30 min."

    drill.start()  # The cells run again, without a restore.
    assert not answer(drill).links
    assert not drill.check("b")
    assert drill.clock.ended is None
    drill.stop()
    reopened = training.exercise("the-drill")
    assert stored_clock(reopened) == first
    assert repr(reopened.clock) == repr(drill.clock) == "The clock stopped at 1 min 00 s of 30 min."

    restore(reopened, "thursday", journal)
    assert reopened.check("b")
    assert answer(reopened).links
    assert stored_clock(reopened)["begun"] > first["ended"]


def test_a_stored_clock_without_an_end_does_not_run(drill):
    with drill.place.entry("the-drill") as entry:
        entry["clock"] = {"begun": "2026-01-01T00:00:00+00:00", "ended": None}
    assert drill.clock.begun is None
    assert drill.check("a", "thursday")
    assert stored_clock(drill)["ended"] is None


@pytest.mark.runs("always")
def test_the_files_of_another_cluster_stay_and_keep_their_guard(drill):
    journal, backup = drill.folder / "restore.jsonl", path_of("v2.0.5/thursday")
    with snapkit.serve(path_of("v2.0.5/friday")) as other:
        client = snapkit.Client(other.address, token=other.token)
        plan = snapkit.plan_restore(client, backup)
        snapkit.apply_restore(client, plan, backup, journal=journal, confirm=plan.confirmation)
    files = {path: path.read_bytes() for path in drill.folder.iterdir()}
    with pytest.raises(TargetExistsError):
        restore(drill, "thursday", journal)
    assert {path: path.read_bytes() for path in drill.folder.iterdir()} == files
    assert not Path("old").exists()


def test_the_check_reads_only_the_saves_of_this_attempt(drill, monkeypatch):
    with pytest.raises(ClusterError):
        drill.client.save("earlier.snap")
    drill.client.save("earlier.snap")
    drill.start()
    shutil.copy("earlier.snap", training.exercise("broken-backups").folder)
    with suppress(ClusterError):  # It is restored despite the error.
        drill.client.restore(drill.backup)
    read = []
    monkeypatch.setattr(live, "_contains", lambda _, path: read.append(path))
    assert "was not saved" in drill.check("b").message
    assert read == []
