"""Each dispatch of a job that is also periodic creates a schedule. Unlike a run, it does not end by itself.

`schedules/` was staged on Nomad 1.11.3. One of the two schedules of `dump` was purged between the snapshots.
"""

from __future__ import annotations

import json
from pathlib import Path

import pytest

import snapkit
from tests.cli import run
from tests.diff.scheduled_jobs import AFTER, BEFORE, BLOCKS, ORDERS, PARENT, PURGED, RUN, job, saved
from tests.support.merged_actions import BY_ADMIN, merged

NOTEBOOKS = Path(__file__).parents[2] / "notebooks"


STOCK = job("dump/dispatch-1-b", 5, Dispatched=True, **BLOCKS)


@pytest.fixture
def failing(tmp_path):
    """Two snapshots. In the second, one of two schedules has a failed run."""
    alloc = {"ID": "a1", "Namespace": "default", "JobID": RUN["ID"], "Job": RUN, "TaskGroup": "main"}
    alloc |= {"Name": f"{RUN['ID']}.main[0]", "DesiredStatus": "run", "ClientStatus": "failed", "CreateIndex": 15}
    jobs = [PARENT, ORDERS, STOCK]
    return saved(tmp_path, 10, jobs), saved(tmp_path, 20, [*jobs, RUN], [alloc])


def cell(notebook, text):
    """Return the lines of the cell that contains a text."""
    cells = json.loads((NOTEBOOKS / notebook).read_text(encoding="utf-8"))["cells"]
    return next(each["source"] for each in cells if text in "".join(each["source"]))


def test_a_purged_schedule_is_a_change():
    ran = run("diff", BEFORE, AFTER)
    assert ran.status == 1
    assert PURGED in ran.out
    managed = snapkit.compare(BEFORE, AFTER).managed
    assert managed[["Key", "Change"]].to_numpy().tolist() == [[("default", PURGED), "removed"]]
    assert snapkit.why(PURGED, BEFORE, AFTER).to_frame().Key.tolist() == [("default", PURGED)]


def test_a_collected_run_of_a_schedule_is_no_change(tmp_path):
    files = saved(tmp_path, 10, [PARENT, ORDERS, RUN]), saved(tmp_path, 20, [PARENT, ORDERS])
    assert run("diff", *files).status == 0
    assert snapkit.compare(*files).managed.empty


def test_a_dispatch_explains_a_new_schedule(tmp_path):
    new = job("dump/dispatch-1-c", 15, Dispatched=True, **BLOCKS)
    files = saved(tmp_path, 10, [PARENT]), saved(tmp_path, 20, [PARENT, new])
    assert list(snapkit.compare(*files).managed.Change) == ["added"]
    text = run("diff", *files).out
    assert "was dispatched" in text
    assert new["ID"] not in text  # as a difference without an action


def test_the_log_adds_the_author_to_the_purge_of_a_schedule():
    request = BY_ADMIN | {"Namespace": "default", "JobID": ORDERS["ID"], "Purge": True}
    actions = merged({"jobs": [PARENT, ORDERS]}, {"jobs": [PARENT]}, {15: ("JobDeregister", request)})
    assert actions == [("purged", 15, "admin")]


def test_why_finds_one_failing_schedule_among_several(failing):
    ran = run("why", *failing)
    assert ran.status == 1
    assert f"Job default/{ORDERS['ID']} " in ran.out


def test_the_report_has_a_failing_schedule(failing, tmp_path):
    run("report", *failing, "-o", tmp_path / "report.html")
    assert f"Job default/{ORDERS['ID']} " in (tmp_path / "report.html").read_text(encoding="utf-8")


def test_the_notebooks_list_a_failing_schedule_without_its_run(failing):
    names = {"snapkit": snapkit, "before": failing[0], "after": failing[1], "chosen": failing, "log": None}
    *lines, last = cell("03-compare-snapshots.ipynb", "snapkit.health(before)")
    exec("".join([*lines, "changed = ", last]), names)
    assert list(names["changed"].index) == [("default", ORDERS["ID"])]
    assert list(names["changed"].LabelBefore) == ["scheduled"]
    exec("".join(cell("08-why-is-it-down.ipynb", "is_down =")), names)
    assert list(names["down"].index) == [("default", ORDERS["ID"])]
