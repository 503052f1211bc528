"""Each type that DuckDB returns can be printed, as text and as JSON, with its exact value."""

import json

import duckdb
import pytest

from tests.cli import failed, run
from tests.conftest import path_of

FILE = path_of("v2.0.5/friday")


@pytest.mark.runs("always")
def test_json_has_the_exact_values():
    values = {
        "DATE '2026-11-23'": "2026-11-23",
        "TIME '01:02:03'": "01:02:03",
        "3 * 1.5": 4.5,
        "123456789012345678.91": "123456789012345678.91",
        "(2::HUGEINT << 100)": 2 << 100,
        "0.1::FLOAT": 0.1,
        "'inf'::DOUBLE": "inf",
        "INTERVAL 1 SECOND": 10**9,
        "NULL::INTERVAL": None,
        "[9007199254740993, NULL]": [9007199254740993, None],
        "[TIMESTAMPTZ '2026-11-23 01:00:00+00']": ["2026-11-23T01:00:00Z"],
        "{'day': DATE '2026-11-23', 'spans': [INTERVAL 1 SECOND]}": {"day": "2026-11-23", "spans": [10**9]},
        "histogram('a')": {"a": 1},
        "histogram(DATE '2026-11-23')": {"2026-11-23": 1},
        "union_value(age := 7)": 7,
    }
    query = f"SELECT {', '.join(f'{value} AS c{number}' for number, value in enumerate(values))}"
    [row] = json.loads(run("fleet", "sql", FILE, query, "--json").out)
    assert dict(zip(values, row.values(), strict=True)) == values


def test_the_extremes_of_each_type_give_a_result_or_one_error():
    for name, type_, *_ in duckdb.sql("DESCRIBE FROM test_all_types()").fetchall():
        ran = run("fleet", "sql", FILE, f'SELECT "{name}" FROM test_all_types()', "--json")
        if ran.status:
            assert "TIME" in type_ or "DATE" in type_
            assert "::VARCHAR" in failed(ran)
        else:
            assert len(json.loads(ran.out)) == 3


@pytest.mark.parametrize("key", ["[1]", "{'a': 1}"])
def test_a_map_with_nested_keys_is_refused_with_advice_that_works(key):
    assert "::VARCHAR" in failed(run("fleet", "sql", FILE, f"SELECT histogram({key})"))
    [row] = json.loads(run("fleet", "sql", FILE, f"SELECT histogram({key})::VARCHAR AS counts", "--json").out)
    assert row["counts"].endswith("=1}")


def test_the_name_of_a_column_changes_no_value():
    query = "SELECT 37.5 AS Share, 49500 AS LastIndex, [1, 2] AS Key, 'x' AS KeyText, 1 AS a, 2 AS a"
    assert run("fleet", "sql", FILE, query).out.splitlines()[3].split() == ["37.5", "49500", "[1,", "2]", "x", "1", "2"]
