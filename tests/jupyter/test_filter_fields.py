"""A filter can name any field of a snapshot's table, and the filters in the manual work as they are typed."""

import json
import re

import pytest

import snapkit
from tests.cli import run
from tests.conftest import path_of
from tests.jupyter.controls import run_code
from tests.support.recipes import read_page

pytest.importorskip("ipywidgets")


@pytest.fixture
def viewer(opened):
    return snapkit.browse(opened("larger/larger"))


def filtered_keys(viewer, table, filter):
    """Type a filter, and return the keys of the rows, which the copied code must return too."""
    viewer.show(table)
    viewer.grid._receive(None, {"ask": "filter", "text": filter}, None)
    assert viewer.grid.error == ""
    keys = list(viewer.grid.frame.index[viewer.grid.positions])
    assert list(run_code(viewer.grid.text("code")).index) == keys
    return keys


def test_each_filter_of_the_manual_finds_the_rows_that_it_promises(viewer):
    page = read_page("jupyter")
    examples = re.findall(r"(?m)^\| `(\w+)` \| `([^`]+)` \| (\d+) ", page)
    comparisons = re.findall(r"`([A-Z][\w.]* ?(?:!?[=~]|[<>])[^`]*)`", page)
    assert comparisons == [filter for _, filter, _ in examples] != [], "each filter needs its table and its count"
    for table, filter, count in examples:
        assert len(filtered_keys(viewer, table, filter)) == int(count), filter


@pytest.mark.parametrize(
    ("table", "condition"),
    [
        ("nodes", "meta.rack != 'west-3'"),
        ("nodes", "Drain in (true) or Meta[\"rack\"] = 'west-3'"),
        ("nodes", "'rack' in Meta"),
        ("allocs", "Job.Priority>49"),
        ("jobs", "TaskGroups.Tasks.Config.image ~ 'redis'"),
        ("jobs", "TaskGroups.Tasks.Config.args != null"),
        ("tasks", "Config.command ~ 'etl'"),
        ("tasks", "KillTimeout > '1s'"),
    ],
)
@pytest.mark.filterwarnings("ignore:.*must hold for all items")
def test_a_hidden_field_finds_as_many_rows_as_the_command(viewer, table, condition):
    output = run("show", str(path_of("larger/larger")), table, "--where", condition, "--json").out
    assert len(filtered_keys(viewer, table, condition)) == len(json.loads(output)) > 0


def test_a_path_is_a_column_while_the_filter_has_it(viewer):
    viewer.show("nodes")
    viewer.everything.value = True
    usual = viewer.grid.columns
    viewer.filter("Meta.rac=west-3")
    viewer.filter("Meta.rack=west-3")
    assert (viewer.grid.columns, len(viewer.shown)) == ([*usual, "Meta.rack"], 2)
    assert "west-3" not in viewer.to_html() + viewer.mark().code + viewer.grid.text("csv")
    viewer.filter("")
    assert viewer.grid.columns == usual


def test_the_error_names_the_wrong_part_of_a_path(viewer):
    viewer.show("allocs")
    viewer.filter("Job.Prio>50")
    viewer.show("jobs")
    viewer.back()
    assert "Job has no field 'Prio'. Did you mean Priority?" in viewer.grid.error
