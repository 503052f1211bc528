"""The files that e38eedcf stored open, and its runs continue. The README beside them says how they were written."""

import json
import shutil
from pathlib import Path

import pytest

import snapkit
from tests.cli import run

from .stored_files import cells_of, entries_of, plan_in, restore, unpack

HERE = Path(__file__).parent
NOTEBOOKS = ["01-open-and-verify", "02-explore-state", "04-restore", "05-forensics", "07-who-did-it"]

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def stored(tmp_path, monkeypatch):
    """Work in a copy, because some commands write."""
    monkeypatch.chdir(shutil.copytree(HERE / "0.14.0/stored", tmp_path / "stored"))
    unpack("copies.tar.xz")
    unpack("restores.tar.xz")


def state_of(source):
    with snapkit.open(source) as snapshot:
        return b"".join(map(bytes, snapshot.chunks()))


def test_a_plan_that_warns_about_node_identities_can_be_applied(serve):
    plan = Path("restores/planned/plan.json")
    assert "preflight.node-identity" in plan.read_text()
    served = serve("restores/planned.snap", json.loads(plan.read_bytes()))
    ran = restore("--apply", plan, "--journal", "new.jsonl", *served.options)
    assert (json.loads(ran.out)["Status"], served.uploads) == ("restored", 1), ran


@pytest.mark.parametrize("work", ["restores/asked", "restores/mixed"])
def test_a_journal_with_a_renewal_resumes_without_an_upload(serve, work):
    served = serve(f"{work}.snap", plan_in(work))
    ran = restore("--resume", f"{work}/restore.jsonl", "--timeout", "0")
    assert (json.loads(ran.out)["Status"], served.uploads) == ("restored", 0), ran


def test_a_resumed_journal_gets_a_format_that_releases_without_the_renewal_refuse(serve):
    journal = "restores/asked/restore.jsonl"
    serve("restores/asked.snap", plan_in("restores/asked"))
    assert restore("--resume", journal, "--timeout", "0").status == 0
    first, *_, last = entries_of(journal)
    assert (first["schema"], last["schema"]) == ("snapkit.journal/3", "snapkit.journal/4")


def test_a_journal_of_format_4_resumes_and_rolls_back(serve):
    journal = shutil.copy(HERE / "0.15.0/stored/restore.jsonl", "restores/asked")
    served = serve("restores/asked.snap", plan_in("restores/asked"))
    ran = restore("--resume", journal, "--timeout", "0")
    assert (json.loads(ran.out)["Status"], served.uploads) == ("restored", 0), ran
    ran = run("restore", "--rollback", journal, *served.options, "--json")
    assert (json.loads(ran.out)["Status"], served.uploads) == ("rolled back", 1), ran


def test_a_journal_with_a_renewal_rolls_back(serve):
    served = serve("restores/renewed.snap", plan_in("restores/renewed"))
    ran = run("restore", "--rollback", "restores/renewed/restore.jsonl", *served.options, "--json")
    assert (json.loads(ran.out)["Status"], served.uploads) == ("rolled back", 1), ran


@pytest.mark.parametrize(("name", "is_marked"), [("lacking", True), ("lacking-redacted", True), ("complete", False)])
def test_only_the_export_of_a_copy_that_lacks_records_is_marked(name, is_marked):
    ran = run("export", f"copies/{name}.snap", "exported", "--format", "csv")
    assert list(Path("exported").glob("*.csv")), ran
    assert Path("exported/SALVAGED.txt").exists() == is_marked


def test_the_same_key_gives_the_same_copy_for_training():
    ran = run(
        "redact", "copies/original.snap", "again.snap", "--key-file", "copies/secret.key", "--profile", "training"
    )
    assert ran.status == 0, ran
    assert state_of("again.snap") == state_of("copies/training.snap")


@pytest.mark.parametrize("name", NOTEBOOKS)
def test_the_copied_notebooks_are_those_that_test_notebooks_runs(name):
    recorded = json.loads((HERE / "0.14.0/notebooks.json").read_bytes())
    assert cells_of(name) == recorded[name]
