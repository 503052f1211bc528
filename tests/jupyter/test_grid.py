"""The grid widget: the text in its cells, filters, sorting, and its messages to the browser."""

from __future__ import annotations

from typing import Any

import numpy as np
import pandas as pd
import pytest
from hypothesis import example, given
from hypothesis import strategies as st

import snapkit

from ..conftest import path_of

pytest.importorskip("anywidget")

from snapkit._internal.display.dataframe import STR
from snapkit.jupyter.grid import FIRST, MAX_ROWS, Grid
from snapkit.jupyter.grid_columns import MAX_CELL, MAX_TOOLTIP, filter_for, terms, text_of

HOSTILE = "<img src=x onerror=alert(1)>"


def frame() -> pd.DataFrame:
    return pd.DataFrame(
        {
            "Name": pd.array(["web", "Web api", None, HOSTILE, "x" * 5000, "line\nbreak\u202e"], dtype=STR),
            "Count": pd.array([3, 20, None, 1000, 5, 6], dtype="Int64"),
            "Bytes": pd.array([0, 999, 1000, 147_867, None, 2 * 10**9], dtype="Int64"),
            "Time": pd.DatetimeIndex(
                ["2026-11-23T22:08:21.682512345", "NaT", *["2026-01-01T00:00:00.0"] * 4]
            ).tz_localize("UTC"),
            "Took": pd.to_timedelta(["8h", None, "1500ms", "0s", "1min", "2min"]),
            "Stop": pd.array([True, False, None, True, True, True], dtype="boolean"),
            "Key": [("shop", "web", 1), ("shop", "api"), (), ("a",), ("b",), ("c",)],
            "Roles": [[{"ID": "r1", "Name": "ops"}], ["read", "write"], None, [], {}, float("nan")],
            "Raw": pd.Series([b"masked:ab", b"\0" * 40, None, b"", b"\xff", b"x"], dtype="object"),
        }
    )


def texts(grid: Grid, column: str) -> list[str]:
    names = [each.name for each in grid._columns]
    cells = [row[names.index(column)] for row in grid.rows(0, MAX_ROWS)]
    return [cell if isinstance(cell, str) else cell[0] for cell in cells]


def left(grid: Grid, filter: str) -> list[int]:
    grid.filter = filter
    return list(grid.positions)


def hear(grid: Grid, **message: Any) -> None:
    grid._receive(grid.widget, message, [])


def click_title(grid: Grid, column: str) -> None:
    """Sort by a column. A second click sorts the other way."""
    hear(grid, ask="sort", column=grid.columns.index(column))


def sent_messages(grid: Grid, monkeypatch: pytest.MonkeyPatch) -> list[dict[str, Any]]:
    """Return the list that collects messages to the browser from now on."""
    messages: list[dict[str, Any]] = []
    monkeypatch.setattr(type(grid.widget), "send", lambda _, message, buffers=None: messages.append(message))
    return messages


def test_cells_contain_formatted_text() -> None:
    grid = Grid(frame())
    assert texts(grid, "Name")[:4] == ["web", "Web api", "", HOSTILE]
    assert texts(grid, "Name")[4] == "x" * MAX_CELL + "… (5,000 characters)"
    assert texts(grid, "Name")[5] == "line break\N{REPLACEMENT CHARACTER}"
    assert texts(grid, "Count") == ["3", "20", "", "1,000", "5", "6"]
    assert texts(grid, "Bytes") == ["0 B", "999 B", "1.0 kB", "148 kB", "", "2.0 GB"]
    assert texts(grid, "Time")[:2] == ["2026-11-23T22:08:21Z", ""]
    assert texts(grid, "Took") == ["8h0m0s", "", "1.5s", "0s", "1m0s", "2m0s"]
    assert texts(grid, "Stop")[:3] == ["true", "false", ""]
    assert texts(grid, "Key")[:3] == ["shop/web/1", "shop/api", ""]
    assert texts(grid, "Roles") == ['[{"ID": "r1", "Name": "ops"}]', "read, write", "", "", "{}", ""]
    assert texts(grid, "Raw") == ["masked:ab", "0" * 32 + "… (40 bytes)", "", "", "ff (1 bytes)", "x"]


def test_tooltips_have_the_exact_values() -> None:
    first, *_, long, _last = Grid(frame()).rows(0, 6)
    assert first[2] == ("0 B", None, "0 bytes")
    moment = pd.Timestamp("2026-11-23T22:08:21.682512345Z").timestamp() * 1000
    assert first[3] == ("2026-11-23T22:08:21Z", moment, "2026-11-23T22:08:21.682512345Z")
    assert isinstance(long[0], tuple)
    assert long[0][2] == "x" * MAX_TOOLTIP + "… (5,000 characters)"


def test_only_the_visible_part_of_a_long_text_is_processed(monkeypatch: pytest.MonkeyPatch) -> None:
    looked: list[int] = []

    def plain(text: str) -> str:
        looked.append(len(text))
        return text

    monkeypatch.setattr("snapkit.jupyter.grid_columns.plain_line", plain)
    [[cell]] = Grid(pd.DataFrame({"Name": pd.array(["x" * 3_000_000], dtype=STR)})).rows(0, 1)
    told = "… (3,000,000 characters)"
    assert cell == ("x" * MAX_CELL + told, None, "x" * MAX_TOOLTIP + told)
    assert max(looked) <= MAX_TOOLTIP


def test_a_filter_finds_words_in_any_column() -> None:
    grid = Grid(frame())
    assert left(grid, "") == [0, 1, 2, 3, 4, 5]
    assert left(grid, "WEB") == [0, 1]
    assert left(grid, "web API") == [1]
    assert left(grid, '"web api"') == [1]
    assert left(grid, '"api web"') == []
    assert left(grid, "22:08") == [0]
    assert left(grid, "2026-11-23T22:08:21z") == [0]
    assert left(grid, "1,000") == [2, 3]  # bytes and a count
    assert left(grid, "8h") == [0]
    assert left(grid, "false") == [1]
    assert left(grid, "shop/") == [0, 1]
    assert left(grid, '"onerror=alert"') == [3]
    assert left(grid, "ops") == [0]
    assert left(grid, "nothing-of-it") == []
    assert left(grid, ".*[(") == []


def test_a_filter_can_name_a_column() -> None:
    grid = Grid(frame())
    assert left(grid, "Name=web") == [0]
    assert left(grid, "Name=Web") == []
    assert left(grid, 'Name="Web api"') == [1]
    assert left(grid, "Count=3") == [0]
    assert left(grid, "Count=1,000") == [3]
    assert left(grid, "Roles=ops") == [0]
    assert left(grid, "Roles=write") == [1]
    assert left(grid, "Stop=false") == [1]
    assert left(grid, "Key=shop/web/1 web") == [0]
    assert left(grid, "name=web") == [0], "the case of a column does not matter"
    assert left(grid, "Count != 3") == [1, 3, 4, 5]
    assert left(grid, "Count>=20 Name!=web") == [1, 3]
    assert left(grid, "Count < 6 web") == [0]
    assert left(grid, "Name ~ ^web") == [0]
    assert left(grid, "Time>2026-06-01") == [0]
    assert left(grid, "Time=2026-11-23") == left(grid, "Time=2026-11") == [0]
    assert left(grid, "Time=2026-11-23T22:08:21.682512345Z") == [0]
    assert left(grid, "Took=8h0m0s") == left(grid, "Took>1h") == left(grid, "Took>3600000000000") == [0]
    assert left(grid, "Name=null") == left(grid, "Name=''") == [2]
    assert left(grid, "'write' in Roles") == [1]


@pytest.mark.parametrize("filter", ["Time=23.11.2026", "Time!=11/23/2026", "Time=23-11-2026", "Time=2026-23-11"])
def test_a_mistyped_date_is_an_error(filter: str) -> None:
    grid = Grid(pd.DataFrame({"Time": [pd.Timestamp("2026-11-23T22:08:21Z")]}))
    assert left(grid, "Time=22:08") == [0]
    left(grid, filter)
    assert "2026-11-23 22:00" in grid.error


@pytest.mark.parametrize("part", ["22:08:21Z", '"11-23 22:08"', "11-23t22"])
def test_a_part_of_a_time_is_found_as_the_cell_shows_it(part: str) -> None:
    grid = Grid(pd.DataFrame({"Time": pd.to_datetime(["2026-11-23T22:08:21.5Z", "2026-01-01T00:00:00.5Z"])}))
    assert (left(grid, f"Time={part}"), left(grid, f"Time!={part}"), grid.error) == ([0], [1], "")


def test_masks_among_plain_values_get_a_note_and_have_no_order(monkeypatch: pytest.MonkeyPatch) -> None:
    grid = Grid(pd.DataFrame({"After": ["masked:0123456789ab", "3"]}))
    messages = sent_messages(grid, monkeypatch)
    for filter, rows in {"After=3": [1], "After=9": []}.items():
        assert (left(grid, filter), grid.error) == (rows, "")
        assert "masked" in messages[-1]["note"]
    assert left(grid, "After>2") == []
    assert "masked" in grid.error


def test_a_comparison_that_can_not_work_has_a_note_or_an_error(monkeypatch: pytest.MonkeyPatch) -> None:
    grid = Grid(pd.DataFrame({"Meta": [{"rack": "r1"}], "Meta.owner": ["masked:0123456789ab"]}))
    messages = sent_messages(grid, monkeypatch)
    assert left(grid, "Meta.rak=r1") == []
    assert "Meta.rak" in messages[-1]["note"]
    assert left(grid, "Meta.rack=r1") == [0]
    assert messages[-1]["note"] == ""
    assert left(grid, "Meta.owner=shop") == []
    assert "masked" in grid.error


def test_a_filter_with_an_operator_is_a_condition() -> None:
    grid = Grid(pd.DataFrame({"Name": ["web", "do-not-delete", "this or that", "it's"], "Count": [1, 2, 3, 4]}))
    for condition, rows in {
        "Name = 'web' or Count > 2": [0, 2, 3],
        "(Name='web')or(Count>2)": [0, 2, 3],
        "Name='web'or Count>2": [0, 2, 3],
        "not(Count > 1)": [0],
        "Name in ('web', 'it\\'s')": [0, 3],
        "Count in[1, 2]and Name != 'web'": [1],
        "Name = 'it\\'s' or Name = 'web'": [0, 3],
    }.items():
        assert left(grid, condition) == rows, grid.error
    for words, rows in {
        "Name=do-not-delete": [1],
        "not-delete Count>1": [1],
        "Name='this or that'": [2],
        '"or that" Count=3': [2],
        "this or that": [2],
    }.items():
        assert left(grid, words) == rows, grid.error


def test_an_error_in_a_filter_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    grid = Grid(frame())
    messages = sent_messages(grid, monkeypatch)
    for filter, error in {
        "Nonsense=1": "There is no column 'Nonsense'.",
        "Nmae=web": "There is no column 'Nmae'. Did you mean Name?",
        "Count > many": "Compare Count with a number.",
        "Name = 'web' or Nmae = 'x'": "Did you mean Name?",
    }.items():
        assert left(grid, filter) == []
        assert error in grid.error
        assert messages[-1]["error"] == grid.error
    assert left(grid, "web") == [0, 1]
    assert grid.error == ""


@example("=0")
@example("null")
@example("1.10")
@example("'a'")
@example("do-not-delete")
@example("(this) or (that)")
@given(st.text(max_size=20))
def test_generated_filter_words_are_parsed_again(value: str) -> None:
    assert [term[:3] for term in terms(filter_for({"Column": value}))] == [("Column", "=", value)]
    grid = Grid(pd.DataFrame({"Column": pd.array([value, f"{value}."], dtype=STR)}))
    assert left(grid, filter_for({"Column": value})) == [0]


@given(st.lists(st.sampled_from(["web", "WEB-1", "a.b", "ab", "", None]), max_size=30), st.sampled_from("awbAB1.-e"))
def test_a_filter_gives_the_same_rows_as_python(values: list[str | None], wanted: str) -> None:
    grid = Grid(pd.DataFrame({"Name": pd.array(values, dtype=STR)}))
    expected = [i for i, value in enumerate(values) if value and wanted.lower() in value.lower()]
    assert left(grid, wanted) == expected


def test_missing_values_are_sorted_last() -> None:
    grid = Grid(frame())
    click_title(grid, "Count")
    assert list(grid.positions) == [0, 4, 5, 1, 3, 2]
    click_title(grid, "Count")
    assert list(grid.positions) == [3, 1, 5, 4, 0, 2]
    click_title(grid, "Key")
    assert list(grid.positions) == [3, 4, 5, 1, 0, 2]
    grid.filter = "web"
    assert list(grid.positions) == [1, 0]


def test_the_index_is_shown_unless_it_only_counts() -> None:
    assert Grid(frame())._columns[0].name == "Name"
    jobs = snapkit.open(path_of("v2.0.5/friday")).jobs
    grid = Grid(jobs)
    assert [column.name for column in grid._columns[:2]] == ["Namespace", "ID"]
    assert left(grid, "Namespace=shop ID=web") == [jobs.index.get_loc(("shop", "web"))]


@pytest.mark.parametrize("empty", [pd.DataFrame(), frame().head(0), frame()[[]]])
def test_an_empty_table_works(empty: pd.DataFrame) -> None:
    grid = Grid(empty)
    assert left(grid, "web") == []
    assert grid.rows(0, 10) == []


def test_a_selected_row_is_reported_by_its_position_in_the_dataframe() -> None:
    chosen: list[int] = []
    grid = Grid(frame(), on_select=chosen.append)
    for _ in range(2):
        click_title(grid, "Count")
    hear(grid, ask="choose", version=grid._version, place=1)
    assert chosen == [1]
    assert grid.selected == 1
    hear(grid, ask="choose", version=grid._version, place=4)
    assert chosen == [1, 0]
    for nonsense in ({"place": 6}, {"place": -1}, {"place": "0"}, {"version": 0, "place": 0}, {}):
        hear(grid, **{"ask": "choose", "version": grid._version, **nonsense})
    assert chosen == [1, 0]


def test_the_browser_gets_only_the_visible_rows(monkeypatch: pytest.MonkeyPatch) -> None:
    many = pd.DataFrame({"Number": np.arange(5000)})
    grid = Grid(many)
    messages = sent_messages(grid, monkeypatch)
    hear(grid, ask="view")
    assert messages[-1]["total"] == messages[-1]["count"] == 5000
    assert len(messages[-1]["rows"]) == FIRST
    hear(grid, ask="rows", version=grid._version, start=4900, count=10**9)
    assert [row[0] for row in messages[-1]["rows"]] == [str(n) for n in range(4900, 5000)]
    hear(grid, ask="rows", version=grid._version, start=0, count=10**9)
    assert len(messages[-1]["rows"]) == MAX_ROWS
    hear(grid, ask="sort", column=0)
    hear(grid, ask="sort", column=0)
    assert messages[-1]["sort"] == (0, True)
    assert messages[-1]["rows"][0] == ["4999"]
    hear(grid, ask="filter", text="499")
    assert messages[-1]["count"] == 15
    before = len(messages)
    for nonsense in ({"ask": "sort", "column": 9}, {"ask": "filter", "text": 1}, {"ask": "?"}, {"ask": "rows"}):
        hear(grid, **nonsense)
    assert len(messages) == before
    grid.select(4990)
    assert messages[-1]["place"] == 9
    grid.show(frame())
    assert messages[-1]["filter"] == ""
    assert messages[-1]["sort"] is None
    assert messages[-1]["total"] == 6


def test_the_stored_widget_state_contains_no_rows() -> None:
    grid = Grid(frame())
    hear(grid, ask="view")
    state = repr(grid.widget.get_state())
    assert HOSTILE not in state
    assert "Web api" not in state
    assert len(state) < 60_000


def test_every_column_of_every_table_can_be_shown() -> None:
    with snapkit.open(path_of("every-table/every-table")) as snapshot:
        for table in snapshot.tables.index:
            rows = snapshot.table(table, snapshot.columns(table))
            grid = Grid(rows)
            assert len(grid.rows(0, MAX_ROWS)) == len(rows)
            click_title(grid, grid._columns[-1].name)
            grid.filter = "a"


def test_values_of_unknown_types_are_shown_as_text() -> None:
    assert text_of(object) == "<class 'object'>"
    assert text_of(pd.NA) == text_of(pd.NaT) == text_of(None) == ""


def test_a_filter_offers_the_values_that_exist() -> None:
    frame = pd.DataFrame({"State": ["failed", "running", "running", "Falling back"], "Count": [1, 2, 2, 3]})
    grid = Grid(frame)
    assert grid.values("state", "") == ["running", "failed", '"Falling back"']
    assert grid.values("State", "fa") == ["failed", '"Falling back"']
    assert grid.values("Count", "") == ["2", "1", "3"]
    assert grid.values("Nothing", "") == []


def test_copied_rows_run_no_formula() -> None:
    values = ["=1+1", ["=1+1", "b"], ("@SUM(1)", "b"), b"=1+1", -5]
    shown = Grid(pd.DataFrame({"Value": pd.Series(values, dtype="object")}))
    assert shown.text("tsv").splitlines()[1:] == ["'=1+1", "'=1+1, b", "'@SUM(1)/b", "'=1+1", "-5"]


def test_a_static_table_counts_the_rows_and_columns_that_it_omits() -> None:
    html = snapkit.browse(pd.DataFrame(0, index=range(25), columns=list("abcdefghijk"))).to_html()
    assert "and 15 more</p>" in html
    assert "and 3 more columns" in html


def test_a_number_keeps_its_digits_on_the_screen_and_in_csv() -> None:
    numbers = {"Mean": [1234567.0, 99.96], "Epoch": [1767225600.25, 12_000_000_000.0], "Share": [37.5, 0.5]}
    grid = Grid(pd.DataFrame(numbers))
    expected = [["1234567", "1767225600.25", "37.5"], ["99.96", "12000000000", "0.5"]]
    assert grid.rows(0, 2) == expected
    assert [line.split(",") for line in grid.text("csv").splitlines()[1:]] == expected
