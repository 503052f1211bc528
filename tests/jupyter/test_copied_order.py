"""Copied code returns the rows in the order of the grid, also for a live or a salvaged snapshot."""

from datetime import date
from decimal import Decimal

import pandas as pd
import pytest

import snapkit
from snapkit._internal.display.masked import masked
from snapkit.jupyter.grid_code import sorting_code
from snapkit.jupyter.grid_columns import columns
from tests.conftest import path_of
from tests.jupyter.controls import run_code, sort_by

pytest.importorskip("ipywidgets")


@pytest.mark.runs("ci", cases=2)
@pytest.mark.parametrize(
    ("table", "filter", "names"),
    [
        ("jobs", "", ("Health", "Priority")),
        ("jobs", "Type=service", ("ID", "Status", "Why")),
        ("nodes", "", ("Health", "Name")),
        ("allocs", "ModifyTime>2020-01-01", ("ClientStatus", "ModifyTime")),
        ("acl_tokens", "", ("Policies",)),
        ("acl_tokens", "Hash!=null", ("Hash",)),
        ("jobs", "TaskGroups.Count>0", ("TaskGroups.Count",)),
        ("Permissions", "", ("Name", "May")),
    ],
)
def test_the_code_keeps_the_sort_order(opened, table, filter, names):
    browser = snapkit.browse(opened("larger/larger"))
    browser.show(table, filter)
    for name in names:
        for _ in range(2):  # The second click reverses the order.
            sort_by(browser.grid, name)
            rows = run_code(browser.grid.text("code"))
            assert len(rows) > 1
            assert list(rows.index) == list(browser.grid.frame.index[browser.grid.positions]), name


def test_the_code_of_jobs_by_node_keeps_the_blanks_last(opened):
    browser = snapkit.browse(opened("v1.4.14/monday"))
    browser.show("Jobs by node")
    node = next(name for name, counts in browser.grid.frame.items() if counts.hasnans)
    for filter in ("", f"{node}<5"):
        browser.filter(filter)
        sort_by(browser.grid, node)
        rows = run_code(browser.grid.text("code"))
        assert list(rows.index) == list(browser.grid.frame.index[browser.grid.positions]) != []


def test_other_columns_keep_the_sort_order_and_another_table_does_not(opened):
    browser = snapkit.browse(opened("larger/larger"), at="jobs")
    for _ in range(2):
        sort_by(browser.grid, "Status")
    order = list(browser.grid.positions)
    assert "CreateIndex" not in browser.grid.columns
    browser.filter("CreateIndex>0")
    assert "CreateIndex" in browser.grid.columns
    assert list(browser.grid.positions) == order
    browser.everything.value = True
    assert list(browser.grid.positions) == order
    browser.show("evals")
    assert browser.grid.sorting is None


def test_the_code_of_a_timeline_keeps_the_sort_order():
    browser = snapkit.browse([path_of("v2.0.5/monday"), path_of("v2.0.5/tuesday")])
    for name in reversed(browser.grid.columns):
        for _ in range(2):
            sort_by(browser.grid, name)
            rows = run_code(browser.grid.text("code"))
            assert list(rows.index) == list(browser.grid.positions), name
    assert rows["TimeEarliest"].dropna().is_monotonic_decreasing


@pytest.mark.parametrize(
    "values",
    [
        [b"\xff\0", b"a", None, b"\x01\xfe", b"", b"'"],
        [[10], [9, 1], [], ["a"], [True], [{"b": None}], [9]],
        [[pd.Timestamp("2026-01-02")], [pd.Timestamp("2026-01-01", tz="UTC")]],
        [[[2], 1], [[1]], [3]],
        ["b", ["a", "z"], 10, None, True, {"a": 1}, ("c", "d"), "A\nB", "A B"],
    ],
)
def test_the_code_sorts_objects_as_the_grid_does(values):
    frame = pd.DataFrame({"Value": pd.Series(values, dtype=object)})
    [column] = columns(frame)
    for descending in (False, True):
        names = {"rows": frame}
        exec(sorting_code(column, descending), names)
        assert list(names["rows"].index) == list(column.order(descending))


def mask(digit: int, real: str):
    return masked(f"masked:{digit:012}", real, is_str=False)


@pytest.mark.parametrize(
    "ascending",
    [
        [[-1], [0], [2.5], [768], [768, 128], [8192], [65536]],
        [[None, 9], [10, None], [10, 1], [None, None, 100]],
        [[[9], [2]], [None, [], [9, None, 10]], [[10]]],
        [["a", "z"], ["a b"], [None, "b"]],
        [[False], [False, True], [True]],
        [[pd.Timedelta(days=2)], [pd.Timedelta(days=10)]],
        [[pd.Timestamp("2026-01-01T09:00+09:00")], [pd.Timestamp("2026-01-01T01:00Z")]],
        [[mask(3, "a")], [mask(1, "a"), "b"], ["b"], [None, mask(2, "c")]],
        [[[mask(2, "a")]], [[mask(1, "b")]]],
        [0, Decimal("9.5"), 10],
        [date(2026, 1, 2), date(2026, 1, 10)],
    ],
)
def test_the_grid_and_its_code_sort_by_values_and_not_by_their_text(ascending):
    blanks = [None, [], [None]] if isinstance(ascending[0], list) else [None]
    frame = pd.DataFrame({"Value": pd.Series([*blanks, *reversed(ascending)], dtype=object)})
    [column] = columns(frame)
    largest_first = list(range(len(blanks), len(frame)))
    for descending in (False, True):
        expected = [*(largest_first if descending else reversed(largest_first)), *range(len(blanks))]
        names = {"rows": frame}
        exec(sorting_code(column, descending), names)
        assert list(column.order(descending)) == list(names["rows"].index) == expected


@pytest.mark.parametrize("missing", [float("nan"), pd.NA, pd.NaT])
def test_the_missing_values_of_pandas_do_not_count_in_a_list(missing):
    [column] = columns(pd.DataFrame({"Value": [[missing], [10], [missing, 9]]}))
    assert list(column.order(descending=False)) == [2, 1, 0]


@pytest.mark.parametrize(
    ("table", "path", "comparison"),
    [("jobs", "TaskGroups.Tasks.Resources.MemoryMB", ">0"), ("allocs", "Job.TaskGroups.Tasks.Env.EXIT", "~.")],
)
def test_a_path_into_tasks_sorts_by_its_real_values(opened, table, path, comparison):
    snap = opened("larger/larger")
    real = snap.table(table, [path], reveal=True)[path]
    browser = snapkit.browse(snap)
    browser.show(table, f"{path}{comparison}")
    for descending in (False, True):
        sort_by(browser.grid, path)
        keys = list(browser.grid.frame.index[browser.grid.positions])
        values = list(real.loc[keys])
        assert values == sorted(values, reverse=descending)
        assert values[0] != values[-1]
        assert list(run_code(browser.grid.text("code")).index) == keys


def test_the_code_fetches_a_live_cluster_and_has_no_token(monkeypatch):
    with snapkit.serve(path_of("v2.0.5/monday")) as cluster:
        browser = snapkit.browse(snapkit.Client(cluster.address, token=cluster.token), at="jobs/shop/web")
        monkeypatch.setenv("NOMAD_TOKEN", cluster.token)
        code = browser.grid.text("code")
        assert cluster.token not in code
        assert len(run_code(code)) == len(browser.grid.frame)
        assert run_code(browser.mark().code)["ID"] == "web"


def test_the_code_salvages_a_damaged_file(tmp_path):
    content = path_of("larger/larger").read_bytes()
    (tmp_path / "cut.snap").write_bytes(content[: len(content) // 2])
    browser = snapkit.browse(snapkit.open(tmp_path / "cut.snap", salvage=True), at="nodes")
    assert len(run_code(browser.grid.text("code"))) == len(browser.grid.frame) > 0
