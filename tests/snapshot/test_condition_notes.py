"""The notes on `!=` and `!~`: their counts, their suggestions, and where they appear."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any

import pandas as pd
import pytest

import snapkit
from snapkit.jupyter.grid_columns import apply_filter, columns, matching
from tests.cli import run
from tests.support import samples

EVENTS = pd.DataFrame(
    {
        "Type": ["exit", "exit", "start", "start", "kill"],
        "Code": pd.array([0, 1, None, None, None], dtype="Int64"),
        "Signal": pd.array([0, -1, None, None, 9], dtype="Int64"),
        "Failed": pd.array([False, True, None, False, False], dtype="boolean"),
    }
)
DOCKER = {"Driver": "docker", "Env": {"PASSWORD": "hunter2"}, "Config": {"args": ["-v", "x"], "privileged": True}}
EXEC = {"Driver": "exec", "Env": {"PASSWORD": "other"}, "Lifecycle": {"Hook": "prestart"}}
SERVICES = {"Driver": "exec", "Services": [{"Provider": "nomad"}, {"Provider": "consul"}]}
JOBS: dict[str, list[dict[str, Any]]] = {"docker": [DOCKER], "both": [DOCKER, EXEC], "services": [SERVICES]}


@pytest.fixture(scope="module")
def file(tmp_path_factory: pytest.TempPathFactory) -> Path:
    jobs = [
        {"Namespace": "default", "ID": name, "Datacenters": ["a", "b"], "TaskGroups": [{"Name": "g", "Tasks": tasks}]}
        for name, tasks in JOBS.items()
    ]
    path = tmp_path_factory.mktemp("notes") / "jobs.snap"
    path.write_bytes(samples.archive({"jobs": jobs}))
    return path


def in_grid(frame: pd.DataFrame, filter: str) -> tuple[int, str]:
    """Return the number of rows that a grid shows, and its notes."""
    shown = pd.Series(True, frame.index).to_numpy()
    matches, notes = apply_filter(columns(frame), len(frame), filter, shown)
    return int(matches.sum()), " ".join(notes)


def counts(notes: str) -> list[int]:
    return [int(count) for count in re.findall(r"(\d+) rows? ", notes)]


@pytest.mark.parametrize(
    ("filter", "rows", "lacking"),
    [
        ("Failed != true", 4, 1),
        ("Failed != true and Type != 'start'", 2, 0),
        ("Failed != true or Type = 'start'", 4, 0),
        ("Failed != true Type = start", 2, 1),
        ("start Failed != true", 2, 1),
        ("Code != 0", 1, 0),
        ("Code != 0 or Code = null", 4, 0),
        ("Code != 0 or Signal != 0", 2, 0),
        ("Code != 0 and Code != 137", 1, 0),
        ("not Code != 0", 4, 0),
        ("not Code = 0", 4, 0),
        ("Type != exit", 3, 0),
    ],
)
def test_rows_that_only_lack_a_value_are_counted(filter: str, rows: int, lacking: int) -> None:
    count, notes = in_grid(EVENTS, filter)
    assert (count, counts(notes)) == (rows, [lacking] if lacking else [])
    for new, old in re.findall(r"`([^`]+)` instead of `([^`]+)`", notes):
        filter = filter.replace(old, new)
    assert in_grid(EVENTS, filter) == (rows - lacking, "")


@pytest.mark.parametrize(
    ("table", "where", "expected"),
    [
        ("jobs", "TaskGroups.Tasks.Driver != 'docker'", [1]),
        ("jobs", "TaskGroups.Tasks.Driver != 'docker' and ID = 'docker'", []),
        ("jobs", "TaskGroups.Tasks.Driver != 'docker' or ID = 'both'", []),
        ("jobs", "TaskGroups.Tasks.Driver != 'docker' and TaskGroups.Tasks.Lifecycle != null", [1, 1]),
        ("jobs", "not TaskGroups.Tasks.Driver != 'docker'", []),
        ("jobs", "Datacenters != 'a'", []),
        ("tasks", "Config.args != '-v'", []),
        ("tasks", "Services.Provider != 'nomad'", [1]),
    ],
)
def test_rows_with_some_matching_objects_are_counted(file: Path, table: str, where: str, expected: list[int]) -> None:
    assert counts(run("show", file, table, "--json", "--where", where).err) == expected


@pytest.mark.parametrize(
    ("where", "jobs"),
    [("Lifecycle.Hook != null", ["both"]), ("Driver !~ '^d\\w+'", ["both", "services"])],
)
def test_the_suggested_flat_table_has_the_rejected_rows(file: Path, where: str, jobs: list[str]) -> None:
    notes = run("show", file, "jobs", "--json", "--where", f"TaskGroups.Tasks.{where}").err
    [(table, question)] = re.findall(r"flat table (\w+) with `(.+)`", notes)
    rows = json.loads(run("show", file, table, "--json", "--where", question).out)
    assert sorted(row["JobID"] for row in rows) == jobs


@pytest.mark.parametrize("column", ["TaskGroups", "TaskGroups.Tasks.Driver"])
def test_a_grid_counts_objects_in_both_kinds_of_columns(file: Path, column: str) -> None:
    count, notes = in_grid(snapkit.open(file).table("jobs", [column]), "TaskGroups.Tasks.Driver!=docker")
    assert (count, counts(notes)) == (1, [1])


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    "where",
    [
        "TaskGroups.Tasks.Env.PASSWORD !~ '^h'",
        "TaskGroups.Tasks.Env.PASSWORD ~ '^h' and TaskGroups.Tasks.Driver != 'exec'",
    ],
)
def test_no_count_depends_on_a_masked_value(file: Path, where: str) -> None:
    arguments = ("show", file, "jobs", "--json", "--where", where)
    assert counts(run(*arguments).err) == []
    assert counts(run(*arguments, "--reveal").err) == [1]


@pytest.mark.filterwarnings("error")
def test_python_gets_no_warning() -> None:
    assert matching(columns(EVENTS), len(EVENTS), "Failed != true").sum() == 4
