"""The layout of tables: the most important columns first, at any width, and complete values in pipes."""

from __future__ import annotations

import uuid
from collections.abc import Callable

import pandas as pd
import pytest

from snapkit._internal.display.text import counted
from snapkit.cli.tables import show_frame

IDS = [str(uuid.UUID(int=n * 2**100)) for n in range(1, 4)]
Show = Callable[..., list[str]]


@pytest.fixture
def show(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> Show:
    """Return the printed lines of a table on a terminal with this width, or in a pipe if it is 0."""

    def lines(frame: pd.DataFrame, room: int = 0, **options: object) -> list[str]:
        monkeypatch.setattr("sys.stdout.isatty", lambda: room > 0, raising=False)
        monkeypatch.delenv("COLUMNS", raising=False)
        if room:
            monkeypatch.setenv("COLUMNS", str(room))
        monkeypatch.setenv("TERM", "dumb")
        show_frame(frame, False, None, **options)  # type: ignore[arg-type]
        return [line for line in capsys.readouterr().out.splitlines() if line and "─" not in line]

    return lines


def allocs() -> pd.DataFrame:
    columns = {"Namespace": ["a", "a", "b"], "Note": ["x" * 40] * 3, "JobID": ["web", "web", "db"], "NodeID": IDS}
    return pd.DataFrame(columns, index=pd.Index(IDS, name="ID"))


def test_a_terminal_shows_the_main_columns_and_short_ids(show: Show) -> None:
    head, first, _, _, count, more = show(allocs(), 60, main=["JobID"], is_data=True, others="for --columns")
    assert head.split() == ["ID", "Namespace", "JobID", "NodeID"]
    assert first.split() == [IDS[0][:8], "a", "web", IDS[0][:8]]
    assert count == "3 rows. IDs are shortened; --json has them whole"
    assert more == "More columns, for --columns: Note"


def test_an_empty_column_needs_no_room(show: Show) -> None:
    frame = pd.DataFrame(
        {"Type": ["service"], "E" * 40: [None], "Roles": [[]], "Status": ["dead"]}, index=pd.Index(["web"], name="ID")
    )
    assert show(frame, 30)[0].split() == ["ID", "Type", "Status"]


def test_rows_without_any_value_are_a_table_too(show: Show) -> None:
    frame = pd.DataFrame({"Status": ["", ""], "Why": [None, None]})
    assert show(frame, 80) == [" Status", "2 rows", "Empty columns: Why"]
    assert show(frame) == ["Status  Why", "-       -", "-       -"]


def test_ambiguous_ids_are_not_shortened(show: Show) -> None:
    frame = allocs().set_index(pd.Index([str(uuid.UUID(int=n)) for n in range(3)], name="ID"))
    _, first, _, _, last, *_ = show(frame, 60, main=["JobID"])
    assert first.split()[0] == str(uuid.UUID(int=0))
    assert last == "3 rows"


def test_a_pipe_gets_complete_lines_and_ids(show: Show) -> None:
    _, first, *others = show(allocs().assign(Note=["x" * 3_000, "y", "z"]), main=["JobID"])
    assert first.split() == [IDS[0], "a", "x" * 3_000, "web", IDS[0]]
    assert [line.split()[0] for line in others] == IDS[1:]
    assert max(map(len, others)) < 400, "one long cell does not widen the other rows"


def test_a_pipe_gets_the_heading_of_an_empty_table(show: Show) -> None:
    assert show(allocs().head(0)) == ["ID  Namespace  Note  JobID  NodeID"]


def test_a_long_text_wraps_to_make_room_for_the_main_columns(show: Show) -> None:
    frame = allocs().assign(Note="word " * 100)
    lines = show(frame, 70, main=["Note", "JobID"], is_data=True)
    assert {"ID", "Note", "JobID"} <= set(lines[0].split())
    assert max(map(len, lines)) <= 70
    assert "Long values of Note are cut" in " ".join(lines)


@pytest.mark.runs("always")
@pytest.mark.parametrize("room", [20, 45, 80, 200])
def test_a_terminal_hides_nothing_that_the_user_has_named(show: Show, room: int) -> None:
    frame = pd.DataFrame({"Other": ["o"], "Args": [["Z" * 9] * 300], "Node": IDS[:1], "Quota": [None], "Tag": ":100:"})
    lines = show(frame, room, named=["Args", "Node", "Quota", "Tag"], main=[], is_data=True)
    text = "".join("".join(lines).split())
    assert text.count("Z") == 2_700
    assert [name for name in ("Args", "Node", "Quota", IDS[0][-8:], ":100:") if name not in text] == []
    assert max(map(len, lines)) <= room


def test_a_very_narrow_terminal_shows_each_row_as_a_list(show: Show) -> None:
    lines = show(allocs().assign(JobID="j" * 20), 25, main=["JobID", "Namespace"])
    assert lines[:4] == [f"ID        {IDS[0][:8]}", "Namespace a", "JobID     jjjjjjjjjjjjjjj", "          jjjjj"]
    assert max(map(len, lines)) <= 25


def test_long_column_titles_use_two_lines(show: Show) -> None:
    frame = pd.DataFrame(
        {"CountBefore": [1], "CountAfter": [2], "BytesBefore": [1000], "Growth": [-5000]},
        index=pd.Index(["allocs"], name="Table"),
    )
    above, below, row, last = show(frame, 45)
    assert above.split() == ["Count", "Count", "Bytes"]
    assert below.split() == ["Table", "Before", "After", "Before", "Growth"]
    assert row.split() == ["allocs", "1", "2", "1,000", "-5,000"]
    assert last == "1 row"
    assert show(frame, 30)[0].split() == ["Table", "allocs"]


def test_numbers_are_formatted_for_people(show: Show) -> None:
    frame = pd.DataFrame(
        {"Bytes": [1234567], "Share": [0.5149], "Index": [1234567]}, index=pd.Index([None], name="Namespace")
    )
    assert show(frame, 80)[1].split() == ["(none)", "1,234,567", "51.5%", "1234567"]
    assert [counted(0, "row"), counted(1, "row"), counted(1024, "row")] == ["0 rows", "1 row", "1,024 rows"]


@pytest.mark.runs("always")
@pytest.mark.parametrize("room", [0, 200])
def test_a_number_keeps_its_digits_and_its_unit(show: Show, room: int) -> None:
    values = {"Share": 37.5, "LastIndex": 49500, "a": 4362.25, "b": 1799544403.395123, "c": 1e20, "d": 1.5e-7}
    frame = pd.DataFrame([values | {"e": pd.Timedelta(minutes=30), "f": [pd.Timedelta(seconds=1.5)]}])
    expected = ["37.5", "49500", "4362.25", "1799544403.395123", f"1{'0' * 20}", "0.00000015", "30m0s", '["1.5s"]']
    assert show(frame, room, is_data=True)[1].split() == expected
