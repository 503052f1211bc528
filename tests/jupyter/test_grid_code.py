"""The pandas code for a filter selects the rows that the grid shows."""

import pytest

from snapkit.jupyter.grid import filter_rows
from snapkit.jupyter.grid_code import selection_code


@pytest.mark.parametrize(
    ("table", "text"),
    [
        ("allocs", "ClientStatus=failed"),
        ("allocs", "clientstatus!=running SHOP"),
        ("jobs", "Namespace=shop ID~^c Priority>=50"),
        ("task_states", "Failed=true LastExitCode!=137"),
        ("task_states", "LastExitCode > 0 or not (AllocCommand = '/app/worker' or Restarts in (0, 1))"),
        ("task_states", "AllocCommand!~etl"),
        ("ports", "5432"),
    ],
)
def test_the_code_gives_the_rows_of_the_filter(table, text, opened):
    rows = opened("larger/larger")[table]
    found = eval(selection_code(rows, text), {"rows": rows})
    assert 0 < len(found) < len(rows)
    assert found.index.equals(filter_rows(rows, text).index)


@pytest.mark.parametrize("text", ["CreateTime>2026-01-01", "Nothing=1", "(JobID = or"])
def test_some_filters_have_no_code(text, opened):
    assert selection_code(opened("larger/larger").allocs, text) is None
