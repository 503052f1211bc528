"""The stores that `fleet` of earlier releases wrote keep their content."""

import json
import shutil
from pathlib import Path
from typing import Any

import duckdb
import pytest

import snapkit
from snapkit._internal.formats import STORE
from snapkit.investigate.fleet import store_migration
from snapkit.investigate.fleet.nightly_check import check_backups
from snapkit.investigate.fleet.nightly_check_output import REPORTED
from snapkit.investigate.fleet.store import Store
from tests.cli import run

from .stored_files import FRIDAY, MONDAY, unpack, written_by

pytestmark = pytest.mark.usefixtures("stored")

GOOD = (FRIDAY, MONDAY)
CHECK = ("fleet", "check", "backups/*.snap", "--store", "fleet", "--max-age", "900000h")

# -- backups and records


@pytest.mark.parametrize(
    ("release", "damaged"), [("0.1.0-2", []), ("0.1.0-3", [("cut.snap", "damaged")])], ids=["0.1.0-2", "0.1.0-3"]
)
def test_a_store_has_its_backups_and_records(damaged):
    unpack("fleet.tar.xz")
    store = Store(Path("fleet"))
    verdicts = [(backup.name, backup.verdict) for backup in store.load().backups.values()]
    assert verdicts == [*damaged, ("friday.snap", "ok"), ("monday.snap", "ok")]
    with store.reader() as connection:
        tokens = dict(connection.execute("SELECT file, count(*) FROM main.acl_tokens GROUP BY ALL").fetchall())
    assert tokens == {file: len(snapkit.open(file).acl_tokens) for file in GOOD}


@written_by("0.1.0-2")
def test_stores_go_on(stored):
    unpack("fleet.tar.xz")
    known = snapkit.Catalog("backups/*.snap", store="fleet", workers=1).known.backups
    old = [backup for path, backup in known.items() if path.startswith("/srv/practice/")]
    new = [backup for path, backup in known.items() if path.startswith(str(stored))]

    def content(backup: Any) -> tuple[Any, ...]:
        # Stored findings keep the wording of their release.
        findings = [(each.check, each.severity, each.place) for each in backup.findings if each.check != "archive.mode"]
        false_note = ("state.deletion", "note", "table scaling_events")  # Earlier releases gave it after any purge.
        findings = [finding for finding in findings if finding != false_note]
        return backup.sha256, backup.verdict, backup.created, backup.index, backup.tables, findings

    assert len(old) == len(new) == 2
    assert sorted(map(content, old)) == sorted(map(content, new))
    assert {backup.version for backup in old} == {">1.10.5"}  # wider than today's range, and still true


@pytest.mark.parametrize("store", ["fleet", "fleet-migrated", "fleet-partial"])
@written_by("0.4.0")
def test_a_query_sees_the_records_of_every_backup(store):
    unpack(f"{store}.tar.xz")
    query = "SELECT File, count(*) AS n FROM acl_tokens GROUP BY ALL"
    rows = json.loads(run("fleet", "sql", "backups/*.snap", query, "--store", store, "--json").out)
    assert {row["File"]: row["n"] for row in rows} == {file: len(snapkit.open(file).acl_tokens) for file in GOOD}


@pytest.mark.parametrize("store", ["fleet", "fleet-migrated", "fleet-partial"])
@written_by("0.4.0")
def test_a_store_gets_a_flat_table_when_a_query_needs_it(store):
    unpack(f"{store}.tar.xz")
    snapkit.Catalog("backups/*.snap", store=store).refresh()
    assert snapkit.Catalog("backups/*.snap", store=store).refresh().read_now == []
    query = "SELECT File, count(*) AS n FROM tasks GROUP BY ALL"
    assert run("fleet", "sql", "backups/*.snap", query, "--store", store).status == 0
    with duckdb.connect(f"{store}/fleet.duckdb", read_only=True) as connection:
        assert dict(connection.sql(query).fetchall()) == {file: len(snapkit.open(file).tasks) for file in GOOD}


@pytest.mark.parametrize(
    ("release", "store", "backups"),
    [
        ("0.5.0", "fleet", "backups/*.snap"),
        ("0.5.0", "fleet-migrated", "backups/*.snap"),
        ("0.6.0", "fleet-migrated", "backups/[cfm]*.snap"),
    ],
)
def test_a_store_has_its_flat_tables(store, backups):
    unpack(f"{store}.tar.xz")
    query = "SELECT count(*) AS tasks, (SELECT count(*) FROM job_counts) AS counts FROM tasks"
    with duckdb.connect(f"{store}/fleet.duckdb", read_only=True) as connection:
        assert connection.sql(query).fetchall() == [(4, 4)]
    ran = run("fleet", "sql", backups, query, "--store", store, "--json")
    assert json.loads(ran.out) == [{"tasks": 4, "counts": 4}]


@pytest.mark.parametrize(("release", "backups"), [("0.18.0", "backups/*.snap"), ("0.19.0", "backups/prod/*.snap")])
def test_a_store_has_the_jobs_of_its_backups(backups, monkeypatch):
    unpack("stored.tar.xz")
    monkeypatch.chdir("stored")
    query = "SELECT count(*) AS jobs FROM jobs"
    with duckdb.connect("fleet/fleet.duckdb", read_only=True) as connection:
        assert connection.sql(query).fetchall() == [(10,)]
    assert json.loads(run("fleet", "sql", backups, query, "--store", "fleet", "--json").out) == [{"jobs": 10}]


@written_by("0.18.0")
def test_the_same_backups_still_get_the_same_ids_and_column_types(monkeypatch):
    """Otherwise, the first backup after an upgrade would differ from the stored ones in every row."""
    unpack("stored.tar.xz")
    monkeypatch.chdir("stored")
    snapkit.Catalog("backups/*.snap", store="new", key=Path("fleet/key").read_bytes()).refresh()
    found = []
    for store in ("fleet", "new"):
        with duckdb.connect(f"{store}/fleet.duckdb", read_only=True) as connection:
            ids = connection.sql('SELECT "table", record_id, first, until FROM internal.spans').fetchall()
            columns = "SELECT table_name, column_name, data_type FROM duckdb_columns() WHERE schema_name = 'records'"
            found.append((set(ids), set(connection.sql(columns).fetchall())))
    (old_ids, old_columns), (new_ids, new_columns) = found
    assert {"jobs", "tasks", "task_events"} <= {table for table, *_ in old_ids}
    assert old_ids == new_ids
    assert old_columns <= new_columns


@written_by("0.19.0")
def test_job_references_is_read_again_for_the_versions_that_allocations_run(monkeypatch):
    unpack("stored.tar.xz")
    monkeypatch.chdir("stored")
    with duckdb.connect("fleet/fleet.duckdb") as connection:
        services = connection.sql("FROM records.services ORDER BY record_id").fetchall()
        connection.execute("DELETE FROM records.job_references")  # stands for the rows that this format lacks
        connection.execute("DELETE FROM internal.spans WHERE \"table\" = 'job_references'")
    catalog = snapkit.Catalog("backups/prod/*.snap", store="fleet", workers=1)
    expected = sum(len(snapkit.open(file).job_references) for file in Path("backups/prod").glob("*.snap"))
    assert len(catalog.sql("FROM job_references")) == expected > 0
    with duckdb.connect("fleet/fleet.duckdb", read_only=True) as connection:
        assert connection.sql("FROM records.services ORDER BY record_id").fetchall() == services


@written_by("0.20.0")
def test_a_store_has_the_jobs_and_their_references(monkeypatch):
    unpack("stored.tar.xz")
    monkeypatch.chdir("stored")
    query = "SELECT (SELECT count(*) FROM jobs) AS jobs, (SELECT count(*) FROM job_references) AS uses"
    ran = run("fleet", "sql", "backups", query, "--store", "fleet", "--json")
    assert json.loads(ran.out) == [{"jobs": 11, "uses": 6}]


def stored_rows(store):
    """Return the rows of each table of records, by their IDs, and the spans."""
    with duckdb.connect(f"{store}/fleet.duckdb", read_only=True) as connection:
        tables = connection.sql("SELECT table_name FROM duckdb_tables() WHERE schema_name = 'records'").fetchall()
        rows = {
            (table, row["record_id"]): row
            for (table,) in tables
            for row in connection.sql(f'FROM records."{table}"').to_arrow_table().to_pylist()
        }
        return rows, set(connection.sql("FROM internal.spans").fetchall())


def parsed(cell):
    return json.loads(cell) if isinstance(cell, str) and cell.startswith(("{", "[{")) else cell


@pytest.mark.runs("always")
@written_by("0.20.0")
def test_the_conversion_sorts_the_keys_of_all_rows_and_loses_none(monkeypatch):
    unpack("stored.tar.xz")
    monkeypatch.chdir("stored")
    snapkit.Catalog("backups", store="new", key=Path("fleet/key").read_bytes()).refresh()
    (new, _), (old, old_spans) = stored_rows("new"), stored_rows("fleet")
    shutil.rmtree("backups")
    Store(Path("fleet")).load()
    converted, spans = stored_rows("fleet")

    assert (converted.keys(), spans) == (old.keys(), old_spans)
    assert {key: converted[key] for key in new} == new != {key: old[key] for key in new}
    assert {"jobs", "nodes"} <= {table for table, _ in old.keys() - new.keys()}  # of the deleted backup
    for key, row in converted.items():
        for name, cell in row.items():
            assert parsed(cell) == parsed(old[key][name])
            assert parsed(cell) is cell or cell == json.dumps(parsed(cell), ensure_ascii=False, sort_keys=True)


@written_by("0.20.0")
def test_an_interrupted_conversion_changes_nothing(monkeypatch):
    unpack("stored.tar.xz")
    monkeypatch.chdir("stored")
    before, sort = Path("fleet/fleet.duckdb").read_bytes(), store_migration._with_sorted_keys

    def interrupt(table, records):
        if table == "allocs":
            raise KeyboardInterrupt
        return sort(table, records)

    with monkeypatch.context() as patch:
        patch.setattr(store_migration, "_with_sorted_keys", interrupt)
        with pytest.raises(KeyboardInterrupt):
            Store(Path("fleet")).load()
    assert Path("fleet/fleet.duckdb").read_bytes() == before
    found = snapkit.Catalog("backups", store="fleet").sql("SELECT File, Config FROM tasks")
    assert found["Config"].count() == sum(len(snapkit.open(file).tasks) for file in Path("backups").rglob("*.snap"))
    with duckdb.connect("fleet/fleet.duckdb", read_only=True) as connection:
        assert connection.sql("SELECT version FROM internal.snapkit").fetchall() == [(STORE.number,)]


# -- `fleet check`


@written_by("0.19.0")
def test_the_empty_directory_of_a_forgotten_cluster_is_no_problem(monkeypatch):
    unpack("stored.tar.xz")
    monkeypatch.chdir("stored")
    check = ("fleet", "check", "backups", "--store", "fleet", "--max-age", "900000h")
    forgotten = Path("fleet/forgotten.json")
    forgotten.write_text(forgotten.read_text().replace("/srv/ops/stored", Path.cwd().as_posix()))
    assert run(*check).status == 0
    forgotten.unlink()
    assert run(*check).status == 1


@written_by("0.1.0-2")
def test_problems_that_an_earlier_release_reported_are_known(public_path):
    for backup in Path("backups").glob("*.snap"):
        Path(shutil.copy(backup, public_path)).chmod(0o644)  # The mode is the problem.

    def check(only_new: bool = True) -> Any:
        catalog = snapkit.Catalog(public_path, store="fleet")
        return check_backups(catalog, only_new=only_new, fail_on="warning", max_age="900000h")

    first = check()
    assert (first.status, first.known) == (1, frozenset())
    reported = Path("fleet", REPORTED)
    reported.write_text(json.dumps([problem.key for problem in first.problems]))  # as 0.1.0-2 wrote it
    assert check().status == 0
    check().remember()
    assert json.loads(reported.read_bytes())["schema"] == "snapkit.reported/2"
    assert (check().status, check(only_new=False).status) == (0, 1)
    reported.write_bytes(b"{")
    assert check().status == 1


@written_by("0.1.0-3")
def test_a_store_that_was_moved_with_its_backups_knows_what_it_reported():
    unpack("fleet.tar.xz")
    assert run(*CHECK, "--only-new").status == 0
    ran = run(*CHECK, "--json")
    assert (ran.status, [cluster["name"] for cluster in json.loads(ran.out)["clusters"]]) == (1, ["backups"])


@pytest.mark.parametrize(
    ("release", "query", "expected"),
    [
        ("0.4.0", "SELECT count(*) FROM jobs", 4),
        ("0.5.0", "SELECT count(*) FROM jobs", 4),
        ("0.6.0", "SELECT max(copy) FROM internal.backups", "redacted copy"),
    ],
    ids=["0.4.0", "0.5.0", "0.6.0"],
)
def test_a_store_knows_what_it_reported_and_keeps_its_content(query, expected):
    unpack("fleet.tar.xz")
    assert run(*CHECK, "--only-new", "--name", "190742ea=backups").status == 0
    with duckdb.connect("fleet/fleet.duckdb", read_only=True) as connection:
        assert connection.sql(query).fetchall() == [(expected,)]


@written_by("0.9.0")
def test_a_store_with_cached_jobs_at_risk_reports_them():
    unpack("fleet.tar.xz")
    assert json.loads(Path("fleet/jobs-at-risk.json").read_bytes())["schema"] == "snapkit.jobs-at-risk/1"
    result = json.loads(run("fleet", "check", "planned.snap", "--store", "fleet", "--json").out)
    assert result["errors"] == []
    assert list(result["would_not_start_again"].values()) == [["default/racked"]]


@written_by("0.10.0")
def test_a_store_remembers_when_a_frozen_state_was_first_saved():
    unpack("frozen.tar.xz")
    options = ("--store", "frozen/store", "--now", "2026-12-29T12:50Z", "--max-age", "30m", "--json")
    result = json.loads(run("fleet", "check", "frozen/*.snap", *options).out)
    assert [cluster["age_seconds"] for cluster in result["clusters"]] == [3869]
    assert [problem["kind"] for problem in result["problems"]] == ["too-old"]
