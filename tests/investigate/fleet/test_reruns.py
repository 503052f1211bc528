"""A query that a notebook runs again gives the same answer, or an error."""

import gc
import shutil
import sys
import tempfile
import warnings

import pytest

from snapkit import Catalog
from snapkit.errors import SourceError
from snapkit.investigate.fleet.catalog import LeftOutWarning
from snapkit.investigate.fleet.store import FILE
from tests.conftest import path_of

MONDAY, FRIDAY = path_of("v2.0.5/monday"), path_of("v2.0.5/friday")
QUERIES = {
    "sql": lambda catalog: catalog.sql("SELECT ID FROM jobs"),
    "sql without a table": lambda catalog: catalog.sql("FROM snapshots"),
    "history": lambda catalog: catalog.history("jobs", "shop", "web"),
    "when": lambda catalog: catalog.when("jobs", "shop", "web", "Version >= 0"),
    "sizes": lambda catalog: catalog.sizes("job"),
    "growth": lambda catalog: catalog.growth("job"),
}


@pytest.mark.runs("ci", cases=2)
@pytest.mark.parametrize("query", QUERIES.values(), ids=QUERIES)
def test_a_deleted_store_is_an_error(query):
    catalog = Catalog(MONDAY)
    assert len(query(catalog)) > 0
    (catalog.folder / FILE).unlink()
    with pytest.raises(SourceError, match="deleted"):
        query(catalog)
    shutil.rmtree(catalog.folder)
    with pytest.raises(SourceError, match="deleted"):
        query(catalog)


def test_the_metadata_outlives_a_deleted_store():
    catalog = Catalog(MONDAY)
    catalog.sql("FROM jobs")
    sizes = catalog.sizes()
    shutil.rmtree(catalog.folder)
    with pytest.raises(SourceError, match="deleted"):
        catalog.sql("FROM nodes")
    assert catalog.sizes().equals(sizes)
    assert list(catalog.backups["Verdict"]) == ["ok"]


def test_a_store_that_was_created_again_for_other_backups_is_an_error(tmp_path):
    catalog = Catalog(MONDAY, store=tmp_path).refresh()
    (tmp_path / FILE).unlink()
    Catalog(FRIDAY, store=tmp_path).refresh()
    with pytest.raises(SourceError, match="deleted"):
        catalog.sql("FROM jobs")


def test_a_notebook_is_warned_about_a_damaged_backup_each_time(tmp_path, monkeypatch):
    damaged = tmp_path / "damaged.snap"
    damaged.write_bytes(FRIDAY.read_bytes()[:30_000])
    catalog = Catalog([MONDAY, damaged])
    monkeypatch.setattr(sys, "stdout", type("OutStream", (), {"__module__": "ipykernel.iostream"})())
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("default")
        for _ in range(2):
            catalog.sizes()
    assert [each.category for each in caught] == [LeftOutWarning, LeftOutWarning]


@pytest.mark.skipif(sys.platform == "win32", reason="Windows can't lock a directory")
def test_a_catalog_deletes_the_store_of_a_killed_process_and_keeps_one_in_use(tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    in_use = Catalog(MONDAY)
    abandoned = in_use.folder.with_stem(f"{in_use.folder.stem}0")  # as a killed process leaves it: without a lock
    shutil.copytree(in_use.folder, abandoned)
    new = Catalog(MONDAY)
    assert set(tmp_path.iterdir()) == {in_use.folder, new.folder}
    del in_use, new
    gc.collect()
    assert list(tmp_path.iterdir()) == []
