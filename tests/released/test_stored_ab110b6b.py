"""The files that ab110b6b stored open, and its runs continue. The README beside them says how they were written."""

import json
import shutil
from pathlib import Path

import pytest

from snapkit.restore.restore import Plan, journal_html
from tests.cli import output_of, run

from .stored_files import plan_in, unpack

HERE = Path(__file__).parent


@pytest.fixture(autouse=True)
def stored(tmp_path, monkeypatch):
    """Work in a copy, because some commands write."""
    monkeypatch.chdir(shutil.copytree(HERE / "0.7.0/stored", tmp_path / "stored"))
    unpack("restores.tar.xz")


def test_an_audit_log_names_the_task_that_wrote():
    assert "task of default/clerk" in output_of("log", "audit.jsonl", "--json")


def test_a_plan_for_new_servers_opens():
    plan = Plan.load("plan.json")
    assert plan.has_new_servers
    assert plan.errors() == []
    assert "night.snap" in str(plan)


def test_a_plan_for_new_servers_can_be_applied(serve):
    served = serve("new-servers.snap", json.loads(Path("plan.json").read_bytes()))
    ran = run("restore", "night.snap", "--apply", "plan.json", "--journal", "applied.jsonl", *served.options)
    assert served.uploads == 1, ran


def test_the_page_of_a_journal_names_the_check_that_a_resume_accepted():
    assert "preflight.data-lost" in journal_html("restores/accepted/restore.jsonl")


@pytest.mark.parametrize("work", ["restores/held", "restores/repaired"])
def test_the_command_continues_a_restore_without_an_upload(serve, work):
    served = serve(f"{work}.snap", plan_in(work))
    ran = run("restore", "night.snap", "--resume", f"{work}/restore.jsonl", "--timeout", "0")
    assert (ran.status, served.uploads) == (0, 0), ran
