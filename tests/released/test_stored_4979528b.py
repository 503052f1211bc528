"""The files that 4979528b stored open, and its runs continue. The README beside them says how they were written."""

import json
import shutil
from pathlib import Path

import duckdb
import pytest

import snapkit
from snapkit.restore.journal import read
from snapkit.restore.restore import Plan, journal_html
from tests.cli import output_of, run

from .stored_files import FRIDAY, MONDAY, RESTORES, plan_in, unpack

HERE = Path(__file__).parent


@pytest.fixture(autouse=True)
def stored(tmp_path, monkeypatch):
    """Work in a copy, because some commands write."""
    monkeypatch.chdir(shutil.copytree(HERE / "0.6.0/stored", tmp_path / "stored"))
    shutil.copytree(HERE / "0.4.0/stored/backups", "backups")
    shutil.copy("shared.snap", "backups")
    unpack("killed.tar.xz")


def test_a_plan_can_be_applied(serve):
    served = serve(FRIDAY, json.loads(Path("plan.json").read_bytes()))
    ran = run("restore", MONDAY, "--apply", "plan.json", "--journal", "applied.jsonl", *served.options)
    assert (ran.status, served.uploads) == (0, 1), ran


def test_a_plan_keeps_its_error_about_sticky_data():
    plan = Plan.load("plan-in-place.json")
    assert not plan.has_new_servers
    assert [error.check for error in plan.errors()] == ["preflight.data-lost"]


def test_the_page_of_a_journal_has_all_steps():
    steps = {entry.step for entry in read("total-loss/restore.jsonl")}
    assert steps >= {"probe", "raise-index", "restart-lost", "ineligible"}
    page = journal_html("total-loss/restore.jsonl")
    assert [step for step in steps if step not in page] == []


@pytest.mark.parametrize("work", RESTORES)
def test_the_runbook_continues_a_restore_without_an_upload(serve, work):
    state, backup = RESTORES[work]
    served = serve(state, plan_in(work))
    assert len(served.ineligible()) == (work == "killed/ineligible")
    runbook = snapkit.RestoreCluster(backup=backup, work=work, **served.parameters)
    for step in (runbook.connect, runbook.choose_backup, runbook.plan, runbook.restore):
        step()
    assert (runbook.outcome.status, served.uploads, served.ineligible()) == ("restored", 0, [])


def test_the_command_continues_a_restore_without_an_upload(serve):
    served = serve("uploaded-cluster.snap", plan_in("uploaded"))
    ran = run("restore", MONDAY, "--resume", "uploaded/restore.jsonl", "--timeout", "0")
    assert (ran.status, served.uploads) == (0, 0), ran


@pytest.mark.parametrize(
    ("work", "state"), [("uploaded", "uploaded-cluster.snap"), ("mixed", "mixed/restore-before-rolled-back.snap")]
)
def test_a_restore_rolls_back(serve, work, state):
    served = serve(state, plan_in(work))
    runbook = snapkit.UndoRestore(work=work, **served.parameters)
    for step in (runbook.connect, runbook.plan, runbook.roll_back):
        step()
    assert (runbook.outcome.status, served.uploads) == ("rolled back", 1)


def test_lost_token_spares_a_new_token_with_the_name_of_the_revoked_one(serve, monkeypatch):
    served = serve("lost-token-cluster.snap")
    monkeypatch.delenv("NOMAD_TOKEN")  # the work directory has one
    before = served.tokens()
    runbook = snapkit.LostToken(work="lost-token", **served.parameters)
    runbook.regain_access()
    runbook.list_secrets("deploy-key")
    runbook.create_token()
    runbook.revoke_token()
    assert served.tokens() >= before


def test_the_store_knows_what_it_reported_and_which_file_is_a_copy():
    unpack("fleet.tar.xz")
    options = ("--store", "fleet", "--only-new", "--max-age", "900000h", "--name", "190742ea=backups")
    assert run("fleet", "check", "backups/*.snap", *options).status == 0
    with duckdb.connect("fleet/fleet.duckdb", read_only=True) as connection:
        assert connection.sql("SELECT max(copy) FROM internal.backups").fetchall() == [("redacted copy",)]


def test_a_migrated_store_has_its_flat_tables():
    unpack("fleet-migrated.tar.xz")
    query = "SELECT count(*) AS tasks, (SELECT count(*) FROM job_counts) AS counts FROM tasks"
    ran = run("fleet", "sql", "backups/[cfm]*.snap", query, "--store", "fleet-migrated", "--json")
    assert json.loads(ran.out) == [{"tasks": 4, "counts": 4}]


def test_the_key_gives_the_same_redacted_copy():
    output_of("redact", FRIDAY, "again.snap", "--key-file", "secret.key")
    assert run("diff", "shared.snap", "again.snap", "--all").status == 0


def test_marked_copies_and_a_safety_snapshot_are_no_backups():
    Path("marks").mkdir()
    for file in (MONDAY, "shared.snap", "salvaged.snap", "uploaded/restore.jsonl", "uploaded/restore-before.snap"):
        shutil.copy(file, "marks")
    backups = snapkit.RestoreDrill(backup="marks").list_backups()
    assert [backup.name for backup in backups] == ["marks/monday.snap"]
