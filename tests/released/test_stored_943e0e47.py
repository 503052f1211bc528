"""The files that 943e0e47 stored open, and its runs continue. The README beside them says how they were written."""

import json
import os
import shutil
from pathlib import Path

import duckdb
import pytest

import snapkit
from snapkit.restore.journal import read
from snapkit.restore.restore import Plan, journal_html
from tests.cli import failed, output_of, run

from .stored_files import FRIDAY, MONDAY, RESTORES, plan_in, unpack

HERE = Path(__file__).parent


@pytest.fixture(autouse=True)
def stored(tmp_path, monkeypatch):
    """Work in a copy, because some commands write."""
    monkeypatch.chdir(shutil.copytree(HERE / "0.5.0/stored", tmp_path / "stored"))
    shutil.copytree(HERE / "0.4.0/stored/backups", "backups")
    unpack("killed.tar.xz")
    for name in list(os.environ):
        if name.startswith(("NOMAD_", "SNAPKIT_")):
            monkeypatch.delenv(name)


def test_a_plan_can_be_applied(serve):
    served = serve(FRIDAY, json.loads(Path("plan.json").read_bytes()))
    ran = run("restore", MONDAY, "--apply", "plan.json", "--journal", "applied.jsonl", *served.options)
    assert (ran.status, served.uploads) == (0, 1), ran


def test_a_plan_for_new_servers_loads():
    plan = Plan.load("plan-new-servers.json")
    assert (plan.has_new_servers, len(plan.table)) == (True, 11)


def test_the_page_of_a_journal_has_all_steps():
    steps = {entry.step for entry in read("total-loss/restore.jsonl")}
    assert steps >= {"probe", "raise-index", "delete-addresses", "restart-lost", "ineligible", "compare-servers"}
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
    if work == "total-loss":
        rows = [row for table in runbook.finish().details for row in table.rows]
        assert "Restarted: 2. Dead service addresses that were deleted: 1." in str(rows)  # from the stored timeline


@pytest.mark.parametrize("work", RESTORES)
def test_the_command_continues_a_restore_without_an_upload(serve, work):
    state, backup = RESTORES[work]
    served = serve(state, plan_in(work))
    journal = Path(work, "restore.jsonl")
    before = journal.read_bytes()
    ran = run("restore", backup, "--resume", journal, "--timeout", "0", "--json")
    assert (json.loads(ran.out)["Status"], served.uploads, served.ineligible()) == ("restored", 0, []), ran
    assert journal.read_bytes().startswith(before)


@pytest.mark.parametrize(
    ("work", "state"),
    [("uploaded", "uploaded-cluster.snap"), ("rolling-back", "rolling-back/restore-before-rolled-back.snap")],
)
def test_a_restore_rolls_back(serve, work, state):
    served = serve(state, plan_in(work))
    runbook = snapkit.UndoRestore(work=work, **served.parameters)
    for step in (runbook.connect, runbook.plan, runbook.roll_back):
        step()
    assert (runbook.outcome.status, served.uploads) == ("rolled back", 1)


def test_a_journal_is_refused_on_other_servers(serve):
    served = serve("uploaded-cluster.snap")
    assert "other servers" in failed(run("restore", "--rollback", "uploaded/restore.jsonl", *served.options))
    assert served.uploads == 0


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


def test_the_store_knows_what_it_reported():
    unpack("fleet.tar.xz")
    options = ("--store", "fleet", "--only-new", "--max-age", "900000h", "--name", "190742ea=backups")
    assert run("fleet", "check", "backups/*.snap", *options).status == 0


@pytest.mark.parametrize("store", ["fleet", "fleet-migrated"])
def test_a_store_has_its_flat_tables(store):
    unpack(f"{store}.tar.xz")
    query = "SELECT count(*) AS tasks, (SELECT count(*) FROM job_counts) AS counts FROM tasks"
    with duckdb.connect(f"{store}/fleet.duckdb", read_only=True) as connection:
        assert connection.sql(query).fetchall() == [(4, 4)]
    ran = run("fleet", "sql", "backups/*.snap", query, "--store", store, "--json")
    assert json.loads(ran.out) == [{"tasks": 4, "counts": 4}]


def test_the_evidence_is_intact_and_covers_the_raft_log():
    unpack(HERE / "0.4.0/stored/server.tar.xz")
    check = ("verify", "--check-evidence", "evidence/evidence.jsonl")
    assert "intact; newest entry 1" in output_of(*check)
    with Path("server/raft/raft.db").open("ab") as log:
        log.write(b"\n")
    assert "file-altered" in run(*check).out


def test_the_key_gives_the_same_redacted_copy():
    output_of("redact", "original.snap", "again.snap", "--key-file", "secret.key")
    assert run("diff", "redacted.snap", "again.snap", "--all").status == 0
