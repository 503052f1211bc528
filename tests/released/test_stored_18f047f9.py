"""The files that 18f047f9 stored open, and its runs continue. The README beside them says how they were written."""

import csv
import json
import shutil
import sys
from pathlib import Path

import pytest

import snapkit
from tests.cli import run

from .stored_files import cells_of, entries_of, plan_in, restore, script_calls, unpack

HERE = Path(__file__).parent
ACCEPT_LOSS = ("--accept", "preflight.data-lost")  # No served node confirms that its disk is saved.

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def stored(tmp_path, monkeypatch):
    """Work in a copy, because some commands write."""
    monkeypatch.chdir(shutil.copytree(HERE / "0.11.0/stored", tmp_path / "stored"))


def test_a_restore_takes_over_the_list_of_saved_disks(serve):
    unpack("restores.tar.xz")
    plan, journal = Path("restores/saved/plan.json"), Path("restores/saved/new.jsonl")
    served = serve("restores/saved.snap", json.loads(plan.read_bytes()))
    ran = restore("--apply", plan, "--journal", journal, *ACCEPT_LOSS, *served.options)
    assert (script_calls(ran), served.uploads) == ({"plan.disks.txt put-back"}, 1), ran
    *_, saved = (entry["about"] for entry in entries_of(journal) if entry["step"] == "saved-disks")
    disks = [(name, source[:8], target[:8]) for _, name, _, source, _, target in saved["disks"]]
    assert disks == [("db.db[0]", "2ebb5568", "72ec4c70")]


def test_the_script_for_sticky_data_finds_the_keys_that_it_reads():
    allocations = json.loads(run("show", "night.snap", "allocs", "--json").out)
    running = [alloc for alloc in allocations if (alloc["DesiredStatus"], alloc["ClientStatus"]) == ("run", "running")]
    assert sorted(alloc["Name"] for alloc in running) == ["db.db[0]", "steady.steady[0]"]
    for key in ("ID", "Namespace", "NodeID", "NodeName", "CreateIndex"):
        assert all(alloc[key] for alloc in running), key


@pytest.mark.parametrize(
    ("name", "status", "script", "uploads"),
    [
        ("uploading", "restored", "plan.disks.txt", 1),
        ("uploaded", "restored", "plan.disks.txt", 0),
        ("undone", "rolled back", "restore-rollback.disks.txt", 0),
    ],
)
def test_a_journal_of_format_3_resumes_and_waits_for_the_saved_disk(serve, name, status, script, uploads):
    unpack("restores.tar.xz")
    journal = f"restores/{name}/restore.jsonl"
    assert {entry["schema"] for entry in entries_of(journal)} == {"snapkit.journal/3"}
    served = serve(f"restores/{name}.snap", plan_in(f"restores/{name}"))
    ran = restore("--resume", journal, *(ACCEPT_LOSS if uploads else ()), "--timeout", "0")
    assert (json.loads(ran.out)["Status"], served.uploads) == (status, uploads), ran
    assert script_calls(ran) == {f"{script} put-back"}


def test_a_rollback_needs_another_save_of_a_disk_that_was_saved_once(serve):
    unpack("restores.tar.xz")
    served = serve("restores/finished.snap", plan_in("restores/finished"))
    ran = restore("--rollback", "restores/finished/restore.jsonl", *served.options)
    assert (script_calls(ran), served.uploads) == ({"restore-rollback.disks.txt save"}, 0), ran


def test_a_journal_with_formats_2_and_3_rolls_back(serve):
    unpack("restores.tar.xz")
    journal = "restores/mixed/restore.jsonl"
    assert {entry["schema"] for entry in entries_of(journal)} == {"snapkit.journal/2", "snapkit.journal/3"}
    served = serve("restores/mixed.snap", plan_in("restores/mixed"))
    ran = restore("--rollback", journal, *served.options)
    assert (json.loads(ran.out)["Status"], served.uploads) == ("rolled back", 1), ran


def test_a_prompted_rollback_needs_a_save_of_a_disk_that_was_never_saved(serve):
    unpack("restores.tar.xz")
    served = serve("restores/prompted.snap", plan_in("restores/prompted"))
    ran = restore("--rollback", "restores/prompted/restore.jsonl", "--timeout", "0")
    assert (script_calls(ran), served.uploads) == ({"restore-rollback.disks.txt save"}, 0), ran


def test_a_plan_for_new_servers_can_be_applied(serve):
    served = serve("new-server.snap", json.loads(Path("plan-new-servers.json").read_bytes()))
    ran = restore("--apply", "plan-new-servers.json", "--journal", "new.jsonl", *served.options)
    assert (json.loads(ran.out)["Status"], served.uploads) == ("restored", 1), ran


def test_the_runbook_continues_a_restore_without_an_upload(serve):
    unpack("restores.tar.xz")
    served = serve("restores/runbook.snap", plan_in("restores/runbook"))
    ineligible, tokens = served.ineligible(), served.tokens()
    runbook = snapkit.RestoreCluster(backup="night.snap", work="restores/runbook", **served.parameters)
    for step in (runbook.connect, runbook.choose_backup, runbook.plan, runbook.restore, runbook.finish):
        step()
    assert (runbook.outcome.status, served.uploads) == ("restored", 0)
    assert (served.ineligible(), served.tokens()) == (ineligible, tokens)


@pytest.mark.parametrize(("name", "created"), [("interrupted", 1), ("finished", 0)])
def test_the_way_back_creates_each_token_once(monkeypatch, name, created):
    unpack("lock-outs.tar.xz")
    work = Path("lock-outs", name).absolute()
    record = json.loads((work / "lock-out.json").read_bytes())
    monkeypatch.setattr(sys.stdin, "isatty", lambda: True)
    monkeypatch.setattr("builtins.input", lambda prompt: "same leak")
    parameters, *steps = cells_of("runbooks/lost-token")

    with snapkit.serve(f"{work}.snap", version="1.11.3") as cluster:
        client = snapkit.Client(cluster.address, token=(work / "management-token").read_text().strip())
        before = {token["AccessorID"] for token in client.get("/v1/acl/tokens").value}
        values = {"display": repr}
        exec(parameters, values)
        values.update(address=cluster.address, confirm=record["cluster_id"][:8], work=str(work))
        values.update(leaked="management", baseline="night.snap")
        for step in steps:
            exec(step, values)
        after = {token["AccessorID"] for token in client.get("/v1/acl/tokens").value}
        rows = csv.DictReader((work / "new-tokens.tsv").read_text().splitlines(), delimiter="\t")
        clients = [snapkit.Client(cluster.address, token=row["SecretID"]) for row in rows]
        working = sorted(each.get("/v1/acl/token/self").value["Name"] for each in clients)

    continued = json.loads((work / "lock-out.json").read_bytes())
    assert continued["run"] == record["run"]
    assert (len(before - after), len(after - before)) == (0, created)
    assert working == ["Bootstrap Token", "ci"]
    if name == "finished":
        assert continued["writes"][:1] == [169]


def test_the_copy_of_notebook_08_is_the_one_that_test_notebooks_runs():
    recorded = json.loads((HERE / "0.11.0/notebooks.json").read_bytes())
    assert cells_of("08-why-is-it-down") == recorded["08-why-is-it-down"]
