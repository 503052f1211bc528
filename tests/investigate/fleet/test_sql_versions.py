"""SQL orders versions by value."""

import itertools
import json

import pytest

from snapkit import Catalog, SnapshotError
from tests.cli import output_of
from tests.conftest import DATA
from tests.support import samples

LARGER = DATA / "larger" / "larger.snap"
VERSIONS = ["1.9.0", "1.9.10", "1.10.0-rc.1", "1.10.0", "v1.11.3+ent"]
VALUES = ", ".join(f"({position}, '{version}')" for position, version in enumerate(VERSIONS))


@pytest.fixture(scope="module")
def catalog():
    return Catalog(LARGER, workers=1)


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


def test_numbers_other_text_and_null_compare_as_in_duckdb(catalog):
    rows = catalog.sql("SELECT 1.25 < '1.5', '1.25' < '1.5', 'latest' > '1.9.0', (NULL::VARCHAR < '1.9.0') IS NULL")
    assert list(rows.iloc[0]) == [True] * 4


def test_a_column_without_an_alias_is_named_after_the_comparison(catalog):
    assert list(catalog.sql("SELECT v < '1.9.0' FROM (SELECT '1.10.0' AS v)")) == ["(v < '1.9.0')"]


@pytest.fixture(scope="module")
def upgrading(tmp_path_factory):
    """A cluster with a node of each version, and one without any."""
    attributes = [*({"nomad.version": version} for version in VERSIONS), {}]
    nodes = [{"ID": f"n{number}", "CreateIndex": number, "Attributes": each} for number, each in enumerate(attributes)]
    path = tmp_path_factory.mktemp("backups") / "0.snap"
    path.write_bytes(samples.archive({"nodes": nodes}))
    return Catalog(path, workers=1)


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("SELECT v FROM mixed WHERE v NOT NULL ORDER BY v", VERSIONS),
        ("SELECT DISTINCT v FROM mixed ORDER BY 1 DESC LIMIT 2", VERSIONS[:2:-1]),
        ("SELECT v, count(*) FROM mixed WHERE v NOT NULL GROUP BY ALL ORDER BY ALL", VERSIONS),
        ("SELECT Attributes->>'nomad.version' AS w, count(*) FROM nodes GROUP BY 1 ORDER BY w LIMIT 5", VERSIONS),
        ("SELECT Attributes->>'nomad.version', count(*) FROM nodes GROUP BY ALL ORDER BY 1 LIMIT 5", VERSIONS),
        ("SELECT v AS w, count(*) AS n FROM mixed GROUP BY ALL ORDER BY n, 1 LIMIT 5", VERSIONS),
        ("SELECT max(v), position // 2 FROM mixed GROUP BY ALL ORDER BY ALL LIMIT 2", VERSIONS[1:4:2]),
        ("SELECT min(v) FROM mixed", VERSIONS[:1]),
        ("SELECT max(v) FILTER (position < 4) FROM mixed", VERSIONS[3:4]),
        ("SELECT max(v) AS newest FROM mixed GROUP BY position // 2 ORDER BY newest LIMIT 2", VERSIONS[1:4:2]),
        ("SELECT v FROM mixed QUALIFY v = min(v) OVER ()", VERSIONS[:1]),
        ("SELECT v FROM mixed QUALIFY rank() OVER (ORDER BY v) = 2", VERSIONS[1:2]),
        ("SELECT v FROM mixed WHERE v < (SELECT max(v) FROM mixed WHERE position < 3) ORDER BY 1", VERSIONS[:2]),
        ("SELECT v FROM mixed ORDER BY v DESC LIMIT 1 -- for our jobs", VERSIONS[4:]),
        ("SELECT v FROM mixed WHERE v NOT IN (SELECT ID FROM jobs) ORDER BY v LIMIT 2", VERSIONS[:2]),
        ("SELECT arg_max(position, v) FILTER (position < 4) FROM mixed", [3]),
        ("SELECT string_agg(v, ' ' ORDER BY v) FROM mixed", [" ".join(VERSIONS)]),
        ("SELECT greatest(a.v, b.v) FROM mixed a, mixed b WHERE a.position = 1 AND b.position = 3", VERSIONS[3:4]),
        (
            "SELECT v FROM mixed WHERE position = 1 UNION SELECT v FROM mixed WHERE position = 3 ORDER BY 1",
            VERSIONS[1:4:2],
        ),
        ("SELECT v FROM mixed WHERE v > ALL (SELECT v FROM mixed WHERE position < 3) ORDER BY 1", VERSIONS[3:]),
        ("""SELECT min(json_extract_string(Attributes, '$."nomad.version"')) FROM nodes""", VERSIONS[:1]),
        ("SELECT split_part(v, '.', 2) FROM mixed WHERE v LIKE '1.9%' AND v != '7.7.7'", ["9", "9"]),
        ("SELECT coalesce(v, 'unknown') FROM mixed WHERE position = 5", ["unknown"]),
        ("SELECT coalesce(v, 'unknown') FROM mixed GROUP BY 1 ORDER BY 1", ["unknown", *VERSIONS]),
        ("SELECT ifnull(v, '0.1.0') AS w FROM mixed GROUP BY ifnull(v, '0.1.0') ORDER BY w", ["0.1.0", *VERSIONS]),
        ("SELECT max(coalesce(Attributes->>'nomad.version', '')) FROM nodes WHERE CreateIndex < 4", VERSIONS[3:4]),
        ("SELECT coalesce(position, '7') + 1 FROM mixed WHERE v = '1.10.0'", [4]),
    ],
)
def test_an_attribute_with_a_version_is_ordered_by_value(upgrading, query, expected):
    mixed = "WITH mixed AS (SELECT CreateIndex AS position, Attributes->>'nomad.version' AS v FROM nodes)"
    assert list(upgrading.sql(f"{mixed} {query}").iloc[:, 0]) == expected


@pytest.mark.parametrize("values", ["ANY (['1.9.0', '1.10.0'])", "ALL (SELECT '1.10.0')", "ANY (VALUES ('1.10.0'))"])
def test_a_comparison_with_several_quoted_versions_is_refused(upgrading, values):
    with pytest.raises(SnapshotError, match="one version at a time"):
        upgrading.sql(f"SELECT ID FROM nodes WHERE (Attributes->>'nomad.version') < {values}")


def test_a_default_for_a_masked_value_works_beside_a_version(catalog):
    query = "SELECT coalesce(Meta->>'rack', 'none') AS rack, count(*) {} FROM nodes GROUP BY 1 ORDER BY 1"
    with_version = catalog.sql(query.format(", max(Attributes->>'nomad.version')"))
    assert with_version.iloc[:, :2].equals(catalog.sql(query.format("")))


def test_a_masked_version_is_refused(catalog):
    with pytest.raises(SnapshotError, match=r"Meta\.rack is masked"):
        catalog.sql("SELECT ID FROM nodes WHERE Meta->>'rack' < '1.9.0'")
