"""A query that mixes backups says so, and an error names the way on."""

import warnings

import pytest

from snapkit import Catalog, SnapshotError
from snapkit.investigate.fleet.sql_advice import AllBackupsWarning
from tests.cli import run

from .series import THERE, hourly

TABLE = "cluster_metadata"  # Each backup has one row.


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    folder = tmp_path_factory.mktemp("backups")
    hourly(folder / "here", 3)
    hourly(folder / "there", 2, THERE)
    return folder


@pytest.fixture(scope="module")
def catalog(folder):
    return Catalog(folder)


def notes(catalog, query):
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        catalog.sql(query)
    return [str(each.message) for each in caught if each.category is AllBackupsWarning]


@pytest.mark.runs("always")
def test_the_condition_of_the_note_selects_the_newest_backup_of_each_cluster(catalog, folder):
    [note] = notes(catalog, f"SELECT count(*) FROM {TABLE}")
    assert "all 5 backups" in note
    condition = note[note.index("WHERE") :]
    files = catalog.sql(f"SELECT File FROM {TABLE} {condition} ORDER BY 1")["File"].tolist()
    assert files == [str(folder / "here/0002.snap"), str(folder / "there/0001.snap")]
    assert notes(catalog, f"SELECT count(*) FROM {TABLE} {condition}") == []


@pytest.mark.parametrize(
    ("query", "is_noted"),
    [
        (f"SELECT Cluster, count(*) FROM {TABLE} GROUP BY 1", True),
        (f"SELECT count(*) FROM (FROM {TABLE}) WHERE 'File' != ''", True),
        (f"SELECT count(*) FROM {TABLE} JOIN snapshots USING (File)", True),
        (f"SELECT count(*) FROM {TABLE} a JOIN {TABLE} b ON a.File = b.File", True),
        (f"SELECT count(*) FROM {TABLE} GROUP BY created", False),
        (f"SELECT count(*) FROM {TABLE} WHERE Index = 100", False),
        (f"FROM {TABLE}", False),
        (f"DESCRIBE {TABLE}", False),
        ("SELECT count(*) AS jobs FROM snapshots", False),
    ],
)
def test_only_a_query_that_mixes_backups_is_noted(catalog, query, is_noted):
    assert len(notes(catalog, query)) == is_noted


def test_one_backup_of_each_cluster_needs_no_note(folder):
    assert notes(Catalog(f"{folder}/*/0000.snap"), f"SELECT count(*) FROM {TABLE}") == []


def test_the_command_prints_the_note_beside_its_result(folder):
    ran = run("fleet", "sql", str(folder), f"SELECT count(*) AS n FROM {TABLE}", "--json")
    assert (ran.status, "arg_max" in ran.err, "arg_max" in ran.out) == (0, True, False)
    assert "arg_max" not in run("fleet", "growth", str(folder), "--by", "job").err


@pytest.mark.parametrize(
    ("query", "advice"),
    [
        ("SELECT Nope, Config FROM tasks", r"\)\. To list the columns, run `DESCRIBE tasks`$"),
        ("SELECT snapshot FROM jobs", "`File`.*`Created`"),
        ("SELECT j.taken_at FROM jobs j", "`File`.*`Created`"),
        ("FROM jobs JOIN nodes USING (backup)", "`File`.*`DESCRIBE nodes` or `DESCRIBE jobs`"),
        ("SELECT unnest(Tags) FROM services", r"::JSON::VARCHAR\[\]"),
        ("FROM jobs WHERE list_contains(Datacenters, 'dc1')", r"::JSON::VARCHAR\[\]"),
        ("SELECT Meta.owner FROM jobs", "Meta->>'owner'"),
        (f"SELECT ClusterID['rack'] FROM {TABLE}", "Meta->>'owner'"),
        ("SELEC 1 FROM tasks", "DuckDB can't run"),
        ("PRAGMA version", "single SELECT"),
    ],
)
def test_an_error_names_the_way_on(catalog, query, advice):
    with pytest.raises(SnapshotError, match=advice):
        catalog.sql(query)
