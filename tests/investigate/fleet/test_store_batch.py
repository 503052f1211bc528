"""Backups that are stored together get the same rows as each of them alone."""

import pickle

import duckdb
import pytest

from snapkit import Catalog
from snapkit.investigate.fleet import backup_reader, inventory, store_batch
from snapkit.investigate.fleet.store import FILE
from snapkit.investigate.fleet.store_writer import Writer
from tests.conftest import DATA, path_of
from tests.security import interpolated

from .series import hourly, written


def content_of(store):
    """Return the rows of all tables and views."""
    with duckdb.connect(str(store / FILE), read_only=True) as connection:
        names = connection.execute("SELECT table_schema, table_name FROM information_schema.tables").fetchall()
        query = 'SELECT each::VARCHAR FROM {}."{}" AS each ORDER BY ALL'
        return {name: connection.execute(query.format(*name)).fetchall() for name in names}


@pytest.mark.usefixtures("eager_flat_tables")
def test_the_store_does_not_depend_on_the_batches(tmp_path, monkeypatch):
    # They share jobs, nodes and evaluations, and are not in the order of time. The last is from an old release.
    outage = [DATA / "nightly" / "outage" / f"{day}.snap" for day in ("thursday", "tuesday", "friday", "friday")]
    for number, path in enumerate([*outage, path_of("v0.12.12/tuesday")]):
        written(tmp_path / "backups", f"{number}.snap", path.read_bytes())
    Catalog(tmp_path / "backups", store=tmp_path / "together", key="key").refresh()
    monkeypatch.setattr(store_batch, "MAX_BACKUPS", 1)
    monkeypatch.setattr(backup_reader, "MAX_DEFERRED_BYTES", 20_000)  # so each counts as large, after its first records
    Catalog(tmp_path / "backups", store=tmp_path / "alone", key="key").refresh()
    together = content_of(tmp_path / "together")
    assert all(together["main", table] for table in ("placement_failures", "node_resources", "job_counts"))
    assert together == content_of(tmp_path / "alone")


@pytest.mark.parametrize(
    ("limit", "expected"),
    [
        (("store_batch.MAX_BACKUPS", 3), [3, 1]),
        (("store_batch.MAX_BYTES", 1), [1, 1, 1, 1]),
        (("store_writer.Writer.is_publication_due", True), [1, 1, 1, 1]),
    ],
)
def test_a_batch_is_stored_at_each_limit(limit, expected, tmp_path, monkeypatch):
    hourly(tmp_path, 4)
    sizes = []
    monkeypatch.setattr(f"snapkit.investigate.fleet.{limit[0]}", limit[1])
    monkeypatch.setattr(Writer, "add", lambda _, *readings: sizes.append(len(readings)))
    Catalog(tmp_path, store=tmp_path / "store").refresh()
    assert sizes == expected


@pytest.mark.runs("always", cases=1)
@pytest.mark.usefixtures("eager_flat_tables")
@pytest.mark.parametrize("workers", [2, 1])
def test_no_secret_reaches_the_store_or_leaves_a_worker(workers, tmp_path, monkeypatch):
    def run_here(function, tasks, **_):
        for reading in map(function, tasks):
            assert workers == 1 or interpolated.SECRET.encode() not in pickle.dumps(reading)
            yield reading

    monkeypatch.setattr(inventory, "run", run_here)
    for day in range(2):
        written(tmp_path / "backups", f"{day}.snap", interpolated.backup(day))
    Catalog(tmp_path / "backups", store=tmp_path / "store", workers=workers).refresh()
    content = content_of(tmp_path / "store")
    assert len(content["main", "task_events"]) == 2 * len(interpolated.MESSAGES)
    assert interpolated.SECRET not in str(content)
