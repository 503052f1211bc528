"""Copies of released notebooks and runbooks still run. `VERSION/notebooks.json` has their code cells."""

import ast
import json
import os
import re
from contextlib import nullcontext
from pathlib import Path

import pytest

from tests.conftest import DATA

#: Add a new release at the end. An unchanged notebook then keeps its name in `RESULTS` and in the IDs of the tests.
RELEASES = [
    "0.6.0", "0.5.0", "0.7.0", "0.9.0", "0.8.0", "0.10.0", "0.11.0", "0.12.0", "0.13.0",
    "0.14.0", "0.15.0", "0.16.0", "0.17.0",
]  # fmt: skip
FILES = {file.parent.name: file for file in Path(__file__).parent.glob("*/notebooks.json")}


def released_notebooks():
    """Return the cells of each notebook by `VERSION/NAME`. One that several releases have unchanged occurs once."""
    notebooks = {}
    for release in RELEASES:
        for name, cells in json.loads(FILES[release].read_bytes()).items():
            if cells not in notebooks.values():
                notebooks[f"{release}/{name}"] = cells
    return notebooks


NOTEBOOKS = released_notebooks()
RUNBOOKS = [name for name in NOTEBOOKS if "/runbooks/" in name]
EXERCISES = [name for name in NOTEBOOKS if re.search("/training/0[1-6]", name)]
#: A notebook -> expressions, and their values after its last cell.
RESULTS = {
    "0.5.0/01-open-and-verify": {"len(snap.jobs) > 0": True},
    "0.5.0/02-explore-state": {"len(snap.jobs) > 0": True},
    "0.5.0/03-compare-snapshots": {"len(changes.objects)": 48},
    "0.5.0/04-restore-runbook": {"outcome.status": "restored", "back.status": "rolled back"},
    "0.5.0/05-forensics": {"len(snaps)": 5, "len(rotate) > 0": True, "os.path.exists(report)": True},
    "0.5.0/06-fleet": {"len(catalog.backups)": 3, "len(periods)": 1},
    "0.5.0/07-who-did-it": {"len(by_suspect) > 0": True},
    "0.5.0/08-why-is-it-down": {"len(changes) > 0": True},
    "0.6.0/01-open-and-verify": {"len(snap.jobs) > 0": True},
    "0.6.0/02-explore-state": {"len(snap.jobs) > 0": True},
    "0.6.0/03-compare-snapshots": {"len(changes.objects) > 0": True, "len(memory) > 0": True},
    "0.6.0/04-restore-runbook": {"outcome.status": "restored"},
    "0.6.0/05-forensics": {"len(snaps)": 5, "len(focus.places) > 0": True, "os.path.exists(report)": True},
    "0.6.0/06-fleet": {"len(catalog.backups)": 3, "check.errors": []},
    "0.6.0/07-who-did-it": {"len(suspect.places) > 0": True, "len(rotate) > 0": True},
    "0.6.0/08-why-is-it-down": {"len(health) > 0": True, "len(answer.changes) > 0": True},
    "0.7.0/02-explore-state": {"len(snap.jobs) > 0": True, "len(unhealthy) > 0": True},
    "0.7.0/03-compare-snapshots": {"len(changes.objects) > 0": True, "len(candidates) > 0": True},
    "0.7.0/04-restore-runbook": {"outcome.status": "restored"},
    "0.7.0/05-forensics": {"len(snaps)": 5, "len(focus.places) > 0": True, "os.path.exists(report)": True},
    "0.7.0/08-why-is-it-down": {"len(health) > 0": True, "len(answer.changes) > 0": True},
    "0.8.0/02-explore-state": {"len(answer)": 2},
    "0.8.0/04-restore": {"outcome.status": "restored"},
    "0.8.0/05-forensics": {"len(focus.places) > 0": True, "len(rotate) > 0": True},
    "0.8.0/07-who-did-it": {"len(suspect.places) > 0": True, "len(rotate) > 0": True},
    "0.8.0/08-why-is-it-down": {"len(answer.changes) > 0": True},
    "0.9.0/01-open-and-verify": {"len(jobs) > 0": True},
    "0.9.0/02-explore-state": {"len(at_risk) > 0": True},
    "0.9.0/03-compare-snapshots": {"len(states) > 0": True, "len(fields) > 0": True},
    "0.9.0/04-restore": {"outcome.status": "restored"},
    "0.9.0/05-forensics": {"len(focus.places) > 0": True, "len(objects) > 0": True},
    "0.9.0/06-fleet": {"len(catalog.backups)": 3},
    "0.9.0/07-who-did-it": {"len(by_token) > 0": True},
    "0.9.0/08-why-is-it-down": {"len(down) > 0": True, "len(answer.changes) > 0": True},
    "0.10.0/00-start-here": {"len(snap.jobs) > 0": True},
    "0.10.0/01-open-and-verify": {"len(snap.jobs) > 0": True},
    "0.10.0/02-explore-state": {"len(running) > 0": True, "len(images) > 0": True},
    "0.10.0/03-compare-snapshots": {"len(changes.objects) > 0": True},
    "0.10.0/05-forensics": {"len(focus.places) > 0": True},
    "0.10.0/06-fleet": {"len(catalog.backups)": 3},
    "0.10.0/07-who-did-it": {"len(log.writes) > 0": True},
    "0.11.0/08-why-is-it-down": {"len(down) > 0 < len(was_down)": True, "answer.earlier_outages is not None": True},
    "0.12.0/02-explore-state": {"'Datacenters' in answer": True, "len(elsewhere) > 0": True},
    "0.12.0/04-restore": {"outcome.status": "restored"},
    "0.13.0/01-open-and-verify": {"original.ok": True, "folder.exists()": False},
    "0.13.0/03-compare-snapshots": {"len(jobs) > 0": True},
    "0.13.0/04-restore": {"outcome.status": "restored", "stage": "undone"},
    "0.13.0/08-why-is-it-down": {"len(down) > 0": True, "bool(answer.place)": True},
    "0.14.0/01-open-and-verify": {"len(snap.jobs) > 0": True, "folder.exists()": False},
    "0.14.0/02-explore-state": {"len(answer) > 0": True},
    "0.14.0/04-restore": {"outcome.status": "restored", "journal.exists()": False},
    "0.14.0/05-forensics": {"len(hits) > 0": True, "len(rotate) > 0": True},
    "0.14.0/07-who-did-it": {"len(followed) > 0": True},
    "0.15.0/01-open-and-verify": {"len(snap.jobs) > 0": True, "folder.exists()": False},
    "0.15.0/02-explore-state": {"len(answer) > 0": True, "len(settings) > 0": True},
    "0.15.0/03-compare-snapshots": {"len(changes.objects) > 0": True},
    "0.15.0/04-restore": {"outcome.status": "restored", "journal.exists()": False},
    "0.16.0/05-forensics": {"len(hits) > 0": True, "len(rotate) > 0": True},
}
WITH_TRUTH_TEST = {"0.5.0/07-who-did-it"}  # It has `if found`, which still works, with a warning.
PARAMETERS = {"06-fleet": {"backups": "../data/v2.0.5/[tw]*.snap"}}  # its sample takes long to write


@pytest.fixture(autouse=True)
def lab(tmp_path, monkeypatch):
    """An empty home directory, with the samples where the notebooks expect them."""
    (tmp_path / "data").symlink_to(DATA)
    (tmp_path / "notebooks").mkdir()
    monkeypatch.chdir(tmp_path / "notebooks")
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("MPLBACKEND", "agg")
    for name in list(os.environ):
        if name.startswith(("NOMAD_", "SNAPKIT_")):
            monkeypatch.delenv(name)


def execute(name):
    """Run the cells of a notebook, and return its variables."""
    values = {"display": repr}
    first, *others = NOTEBOOKS[name]
    exec(first, values)
    values.update(PARAMETERS.get(name.partition("/")[2], {}))
    for cell in others:
        exec(cell, values)
    return values


def test_every_recorded_release_is_listed():
    assert sorted(RELEASES) == sorted(FILES)
    assert RESULTS.keys() <= NOTEBOOKS.keys()


@pytest.mark.parametrize("name", NOTEBOOKS)
def test_every_imported_name_exists(name):
    """This includes the attributes of imported names, also in branches that the samples don't take."""
    nodes = list(ast.walk(ast.parse("\n".join(NOTEBOOKS[name]))))
    imports = [node for node in nodes if isinstance(node, ast.Import | ast.ImportFrom)]
    imported = {}
    exec("\n".join(map(ast.unparse, imports)), imported)
    missing = []
    for node in nodes:
        is_of_import = isinstance(node, ast.Attribute) and getattr(node.value, "id", None) in imported
        if is_of_import and not hasattr(imported[node.value.id], node.attr):
            missing.append(ast.unparse(node))
    assert missing == []


@pytest.mark.slow
@pytest.mark.parametrize("name", RESULTS)
def test_a_notebook_runs(name):
    with pytest.warns(RuntimeWarning, match="This Triage") if name in WITH_TRUTH_TEST else nullcontext():
        values = execute(name) | {"os": os}
    assert {line: eval(line, values) for line in RESULTS[name]} == RESULTS[name]


@pytest.mark.slow
@pytest.mark.parametrize("name", RUNBOOKS)
def test_a_runbook_practices_with_its_defaults(name):
    run = execute(name)["run"]
    assert run.practice
    assert run.finish().status != "failed"


@pytest.mark.slow
@pytest.mark.parametrize("name", EXERCISES)
def test_an_exercise_runs_without_answers(name):
    values = execute(name)
    exercise = values.get("exercise") or values["drill"]
    assert list(exercise.folder.glob("*.snap"))
    if hasattr(exercise, "close"):
        exercise.close()
