"""With `metadata` or `reveal`, SQL has the real values, and they stay in memory."""

import json
import tempfile

import pytest

from snapkit import Catalog, SnapshotError
from snapkit.investigate.fleet import backup_reader, memory_store, schema
from tests.cli import run
from tests.support import samples

from .series import written

OWNER, SECRET = "alice-in-payments", "postgres://db-old/Tr0ub4dor"
TASK = {"Name": "app", "Env": {"DB": SECRET}, "Config": {"command": f"run -d {SECRET}"}}
JOB = {"Namespace": "shop", "ID": "web", "Meta": {"owner": OWNER}, "TaskGroups": [{"Name": "g", "Tasks": [TASK]}]}
ALL = "SELECT Meta->>'owner' AS owner, Env->>'DB' AS db, Command FROM jobs, tasks"


@pytest.fixture
def backup(tmp_path):
    return written(tmp_path / "backups", "0.snap", samples.archive({"jobs": [JOB]}))


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(("workers", "deferred_bytes"), [(1, 1 << 20), (1, 0), (2, 0)])
def test_real_values_reach_no_file(backup, workers, deferred_bytes, tmp_path, monkeypatch):
    (watched := tmp_path / "watched").mkdir()
    monkeypatch.chdir(watched)  # DuckDB spills into the current directory.
    monkeypatch.setattr(tempfile, "tempdir", str(watched))
    monkeypatch.setenv("TMPDIR", str(watched))
    monkeypatch.setattr(backup_reader, "MAX_DEFERRED_BYTES", deferred_bytes)
    sizes = []

    def watch(*_):
        sizes.append(sum(path.stat().st_size for path in watched.rglob("*") if path.is_file()))

    catalog = Catalog(backup, reveal=True, workers=workers, progress=watch)
    assert catalog.sql(ALL).values.tolist() == [[OWNER, SECRET, f"run -d {SECRET}"]]
    assert catalog.sql("SELECT current_setting('temp_directory')").values.tolist() == [[""]]
    watch()
    assert catalog.folder.is_relative_to(watched)
    assert len(sizes) > 1
    assert not any(sizes)


def test_a_query_that_lacks_memory_fails_instead_of_spilling(backup, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    catalog = Catalog(backup, reveal=True)
    catalog.sql("FROM jobs")
    monkeypatch.setattr(memory_store, "connect", lambda: schema.connect().execute("SET memory_limit = '60MB'"))
    with pytest.raises(SnapshotError, match="Out of Memory"):
        catalog.sql("SELECT count(DISTINCT TaskGroups || range) FROM jobs, range(3000000)")
    assert [path.name for path in tmp_path.iterdir()] == ["backups"]


@pytest.mark.runs("always")
@pytest.mark.parametrize("switch", ["metadata", "reveal"])
def test_a_store_and_a_dask_cluster_are_refused(backup, switch, tmp_path):
    ran = run("fleet", "sql", str(backup), ALL, f"--{switch}", "--store", str(tmp_path / "store"))
    assert (ran.status, "leave out --store" in ran.err) == (2, True)
    assert not (tmp_path / "store").exists()
    with pytest.raises(SnapshotError, match=r"Dask.*workers=4"):
        Catalog(backup, workers="tcp://127.0.0.1:1", **{switch: True})


@pytest.mark.runs("always")
def test_metadata_shows_no_secret(backup):
    ran = run(
        "fleet", "sql", str(backup), f"{ALL} WHERE owner LIKE 'alice%' AND db = '{SECRET}'", "--metadata", "--json"
    )
    [row] = json.loads(ran.out)
    assert row["owner"] == OWNER
    assert "db-old" not in ran.out
    ran = run("fleet", "sql", str(backup), f"{ALL} WHERE db LIKE '%db-old%'", "--metadata")
    assert (ran.status, "--reveal" in ran.err) == (2, True)


@pytest.mark.runs("always")
def test_the_word_false_reveals_nothing(backup):
    assert OWNER not in str(Catalog(backup, reveal="false", metadata="false").sql(ALL).values.tolist())


def test_a_catalog_answers_further_questions_on_real_values(backup):
    catalog = Catalog(backup.parent, reveal=True)
    assert len(catalog.when("jobs", "shop/web", "Meta.owner ~ 'alice'")) == 1
    assert catalog.history("jobs", "shop/web").record(0)["Meta"] == {"owner": OWNER}
    assert catalog.sizes("job")["Name"].tolist() == ["shop/web"]
    written(backup.parent, "1.snap", samples.archive({"jobs": [JOB | {"ID": "api"}]}))
    found = catalog.refresh().sql("SELECT File, JobID FROM tasks WHERE Env LIKE '%db-old%' ORDER BY 2")
    assert found["JobID"].tolist() == ["api", "web"]
