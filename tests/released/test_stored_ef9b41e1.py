"""The files that ef9b41e1 stored open, and its runs continue. The README beside them says how they were written."""

import json
import shutil
from pathlib import Path

import pytest

import snapkit

from .stored_files import cells_of, entries_of, plan_in, restore, unpack

HERE = Path(__file__).parent
JOURNAL = Path("restores/finished/restore.jsonl")
SCHEDULE = "dump/dispatch-1798674856-66b37f8d"  # only the backup has it

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def stored(tmp_path, monkeypatch):
    """Work in a copy, because some commands write."""
    monkeypatch.chdir(shutil.copytree(HERE / "0.13.0/stored", tmp_path / "stored"))
    unpack("unpacked.tar.xz")
    unpack("restores.tar.xz")


def content_of(source):
    with snapkit.open(source) as snapshot:
        return snapshot.meta.id, snapshot.meta.index, b"".join(map(bytes, snapshot.chunks()))


def jobs_of(served):
    return {job["ID"] for job in served.client.get("/v1/jobs").value}


def test_an_unpacked_snapshot_has_the_whole_state():
    assert snapkit.verify("unpacked").ok
    assert content_of("unpacked") == content_of("night.snap")


def test_the_checksum_of_an_unpacked_snapshot_counts():
    state = Path("unpacked/state.bin")
    state.write_bytes(state.read_bytes().replace(b"node-1", b"node-2"))
    result = snapkit.verify("unpacked")
    assert not result.ok
    assert "archive.hash" in set(result.findings["Check"])


def test_a_plan_with_a_dispatched_schedule_can_be_applied(serve):
    served = serve("live.snap", json.loads(Path("plan.json").read_bytes()))
    ran = restore("--apply", "plan.json", "--journal", "new.jsonl", *served.options)
    assert (json.loads(ran.out)["Status"], served.uploads) == ("restored", 1), ran
    assert SCHEDULE in jobs_of(served)


@pytest.mark.parametrize(
    ("last_step", "state", "uploads"), [("safety-save", "live.snap", 1), ("upload", "restores/finished.snap", 0)]
)
def test_an_interrupted_journal_resumes(serve, last_step, state, uploads):
    length = max(entry["number"] for entry in entries_of(JOURNAL) if entry["step"] == last_step)
    lines = JOURNAL.read_bytes().splitlines(keepends=True)
    JOURNAL.write_bytes(b"".join(lines[:length]))
    served = serve(state, plan_in(JOURNAL.parent))
    ran = restore("--resume", JOURNAL, "--timeout", "0")
    assert (json.loads(ran.out)["Status"], served.uploads) == ("restored", uploads), ran
    assert SCHEDULE in jobs_of(served)


def test_a_journal_rolls_back(serve):
    served = serve("restores/finished.snap", plan_in(JOURNAL.parent))
    ran = restore("--rollback", JOURNAL, *served.options)
    assert (json.loads(ran.out)["Status"], served.uploads) == ("rolled back", 1), ran
    assert SCHEDULE not in jobs_of(served)


@pytest.mark.parametrize("name", ["01-open-and-verify", "03-compare-snapshots", "04-restore", "08-why-is-it-down"])
def test_the_copied_notebooks_are_those_that_test_notebooks_runs(name):
    recorded = json.loads((HERE / "0.13.0/notebooks.json").read_bytes())
    assert cells_of(name) == recorded[name]
