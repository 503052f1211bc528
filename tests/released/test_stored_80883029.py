"""The files that 80883029 stored open, and its runs continue. The README beside them says how they were written."""

import json
import shutil
from pathlib import Path
from unittest.mock import Mock

import pytest

from .stored_files import cells_of, entries_of, plan_in, restore, script_calls, unpack

HERE = Path(__file__).parent

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def stored(tmp_path, monkeypatch):
    """Work in a copy, because some commands write."""
    monkeypatch.chdir(shutil.copytree(HERE / "0.12.0/stored", tmp_path / "stored"))
    unpack("restores.tar.xz")


@pytest.fixture
def apply_at_a_prompt(serve, monkeypatch):
    def apply(name, *options):
        plan = Path("restores", name, "plan.json")
        served = serve(f"restores/{name}.snap", json.loads(plan.read_bytes()))
        terminal = Mock(**{"stdin.isatty.return_value": True, "stderr.isatty.return_value": False})
        monkeypatch.setattr("snapkit.cli.restore.sys", terminal)
        monkeypatch.setattr("typer.prompt", lambda *_, **__: served.parameters["confirm"])
        journal = plan.with_name("new.jsonl")
        return restore("--apply", plan, "--journal", journal, "--timeout", "0", *options), served

    return apply


def test_the_id_alone_uploads_nothing_after_an_unfinished_save(apply_at_a_prompt):
    ran, served = apply_at_a_prompt("unfinished")
    assert (ran.status, served.uploads) == (1, 0), ran
    assert "preflight.data-lost" in ran.out + ran.err


@pytest.mark.parametrize(("name", "options"), [("unfinished", ["--accept", "preflight.data-lost"]), ("saved", [])])
def test_a_restore_takes_over_the_saved_disk(apply_at_a_prompt, name, options):
    ran, served = apply_at_a_prompt(name, *options)
    assert served.uploads == 1, ran
    entries = entries_of(f"restores/{name}/new.jsonl")
    *_, saved = (entry["about"] for entry in entries if entry["step"] == "saved-disks")
    disks = [(replica, source[:8], target[:8]) for _, replica, _, source, _, target in saved["disks"]]
    assert disks == [("db.db[0]", "8225882a", "4338fd5f")]


@pytest.mark.parametrize(("name", "calls"), [("mixed", {"plan.disks.txt put-back"}), ("given-up", set())])
def test_a_journal_resumes_and_waits_only_for_a_saved_disk(serve, name, calls):
    served = serve(f"restores/{name}.snap", plan_in(f"restores/{name}"))
    ran = restore("--resume", f"restores/{name}/restore.jsonl", "--timeout", "0")
    assert (json.loads(ran.out)["Status"], served.uploads) == ("restored", 0), ran
    assert script_calls(ran) == calls


@pytest.mark.parametrize(
    "name", ["02-explore-state", "04-restore", "training/05-one-job-back", "training/06-the-drill"]
)
def test_the_copied_notebooks_are_those_that_test_notebooks_runs(name):
    recorded = json.loads((HERE / "0.12.0/notebooks.json").read_bytes())
    assert cells_of(name) == recorded[name]
