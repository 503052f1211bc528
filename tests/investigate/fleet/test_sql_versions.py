"""SQL compares a value with a version as a condition does."""

import itertools
import json

import pytest

from snapkit import Catalog, SnapshotError
from tests.cli import output_of
from tests.conftest import DATA

LARGER = DATA / "larger" / "larger.snap"
VERSIONS = ["1.9.0", "1.9.10", "1.10.0-rc.1", "1.10.0", "v1.11.3+ent"]
VALUES = ", ".join(f"({position}, '{version}')" for position, version in enumerate(VERSIONS))


@pytest.fixture(scope="module")
def catalog():
    return Catalog(LARGER, workers=1)


@pytest.mark.essential
def test_nodes_of_1_11_are_newer_than_1_9(catalog):
    query = "SELECT Attributes->>'nomad.version' AS v, v < '1.9.0' AS Old, count(*) AS n FROM nodes GROUP BY ALL"
    assert catalog.sql(query).to_dict("records") == [{"v": "1.11.3", "Old": False, "n": 10}]


@pytest.mark.parametrize(
    ("condition", "expected"),
    [
        ("v < '1.10.0'", VERSIONS[:3]),
        ("v <= '1.9.9'", VERSIONS[:1]),
        ("v > '1.9.9'", VERSIONS[1:]),
        ("v >= '1.10'", VERSIONS[3:]),
        ("v < '1.10.0'::VARCHAR", VERSIONS[:3]),
        ("'1.10.0' > v", VERSIONS[:3]),
        ("v BETWEEN '1.9.2' AND '1.10.0'", VERSIONS[1:4]),
        ("v NOT BETWEEN '1.9.2' AND '1.10.0'", [VERSIONS[0], VERSIONS[4]]),
        ("(SELECT v WHERE v > '1.9.9') < '1.10.0'", VERSIONS[1:3]),
    ],
)
def test_a_comparison_with_a_version_is_by_value(catalog, condition, expected):
    rows = catalog.sql(f"SELECT v FROM (VALUES {VALUES}) AS t(position, v) WHERE {condition} ORDER BY position")
    assert list(rows["v"]) == expected


@pytest.mark.parametrize("sign", ["<", "<=", ">", ">="])
def test_sql_selects_the_nodes_that_a_condition_selects(catalog, sign):
    fields, literals = ("os.version", "kernel.version", "nomad.version"), ("9", "9.1", "12.2", "12.11", "1.9", "7.10.0")
    for field, literal in itertools.product(fields, literals):
        shown = output_of("show", LARGER, "nodes", "--where", f"Attributes.{field} {sign} '{literal}'", "--json")
        rows = catalog.sql(f"SELECT ID FROM nodes WHERE Attributes->>'{field}' {sign} '{literal}'")
        assert sorted(rows["ID"]) == sorted(node["ID"] for node in json.loads(shown)), (field, literal)


@pytest.mark.essential
def test_numbers_other_text_and_null_compare_as_in_duckdb(catalog):
    rows = catalog.sql("SELECT 1.25 < '1.5', '1.25' < '1.5', 'latest' > '1.9.0', (NULL::VARCHAR < '1.9.0') IS NULL")
    assert list(rows.iloc[0]) == [True] * 4


@pytest.mark.essential
def test_a_column_without_an_alias_is_named_after_the_comparison(catalog):
    assert list(catalog.sql("SELECT v < '1.9.0' FROM (SELECT '1.10.0' AS v)")) == ["(v < '1.9.0')"]


def test_a_masked_version_is_refused(catalog):
    with pytest.raises(SnapshotError, match=r"Meta\.rack is masked"):
        catalog.sql("SELECT ID FROM nodes WHERE Meta->>'rack' < '1.9.0'")
