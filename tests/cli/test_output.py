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


def test_a_terminal_shows_important_columns_first_and_short_ids(show: Show) -> None:
    head, first, _, _, last, more = show(allocs(), 50, first=["JobID", "NodeID"], others="for --columns")
    assert head.split() == ["ID", "JobID", "NodeID", "Namespace"]
    assert first.split() == [IDS[0][:8], "web", IDS[0][:8], "a"]
    assert more == "More columns, for --columns: Note"
    assert last == "3 rows. Short IDs work as arguments; --json has the full ones"


def test_an_empty_column_needs_no_room(show: Show) -> None:
    frame = pd.DataFrame(
        {"Type": ["service"], "E" * 40: [None], "Status": ["dead"]}, index=pd.Index(["web"], name="ID")
    )
    assert show(frame, 30)[0].split() == ["ID", "Type", "Status"]


def test_rows_without_any_value_are_a_table_too(show: Show) -> None:
    lines = show(pd.DataFrame({"Status": ["", ""], "Why": [None, None]}))
    assert lines == [" Status", "2 rows", "More columns, in --json: Why"]


def test_ambiguous_ids_are_not_shortened(show: Show) -> None:
    frame = allocs().set_index(pd.Index([str(uuid.UUID(int=n)) for n in range(3)], name="ID"))
    _, first, *_, last, _ = show(frame, 60, first=["JobID"])
    assert first.split()[0] == str(uuid.UUID(int=0))
    assert last == "3 rows"


def test_a_pipe_gets_complete_lines_and_ids(show: Show) -> None:
    frame = allocs().assign(Note="x" * 300)
    _, first, *_, last = show(frame, columns="filled")
    assert first.split() == [IDS[0], "a", "x" * 300, "web", IDS[0]]
    assert last == "3 rows"
    assert [line.split()[0] for line in show(frame)[1:4]] == IDS


def test_a_very_narrow_terminal_shows_each_row_as_a_list(show: Show) -> None:
    lines = show(allocs().assign(JobID="j" * 20), 25, first=["JobID", "Namespace"])
    assert lines[:3] == [f"ID        {IDS[0][:8]}", "JobID     jjjjjjjjjjjjjjj", "          jjjjj"]
    assert max(len(line) for line in lines if " rows" not in line) <= 25


def test_long_column_titles_use_two_lines(show: Show) -> None:
    frame = pd.DataFrame(
        {"CountBefore": [1], "CountAfter": [2], "BytesBefore": [1000], "Growth": [-5000]},
        index=pd.Index(["allocs"], name="Table"),
    )
    above, below, row, last = show(frame, 45, columns="filled")
    assert above.split() == ["Count", "Count", "Bytes"]
    assert below.split() == ["Table", "Before", "After", "Before", "Growth"]
    assert row.split() == ["allocs", "1", "2", "1,000", "-5,000"]
    assert last == "1 row"
    assert show(frame, 30, columns="filled")[0].split() == ["Table", "allocs"]


def test_numbers_are_formatted_for_people(show: Show) -> None:
    frame = pd.DataFrame(
        {"Bytes": [1234567], "Share": [0.5149], "Index": [1234567]}, index=pd.Index([None], name="Namespace")
    )
    assert show(frame, 80, columns="filled")[1].split() == ["(none)", "1,234,567", "51.5%", "1234567"]
    assert [counted(0, "row"), counted(1, "row"), counted(1024, "row")] == ["0 rows", "1 row", "1,024 rows"]
