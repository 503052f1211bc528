"""In SQL, equal nested values are equal, and `tasks` has the same nested fields as in pandas."""

import json

import pytest

import snapkit
from snapkit import Catalog, SnapshotError
from snapkit.investigate.fleet.query import tables_in
from tests.conftest import path_of
from tests.support import samples

from .series import written

FIELDS = ["Config", "Env", "Templates"]


def job(*tasks):
    return {"Namespace": "shop", "ID": "web", "TaskGroups": [{"Name": "g", "Tasks": list(tasks)}]}


def reversed_keys(value):
    if isinstance(value, dict):
        return {key: reversed_keys(value[key]) for key in reversed(value)}
    return [reversed_keys(item) for item in value] if isinstance(value, list) else value


@pytest.mark.runs("always")
def test_the_order_of_maps_and_fields_makes_no_difference(tmp_path):
    config = {"image": "a", "mount": [{"source": "/a", "target": "/b"}], "args": ["x", "y"]}
    record = job({"Name": "app", "Env": {"A": "1", "A B": "2"}, "Config": config}) | {"New": {"a": 1, "b": 2}, "Z": 1}
    changed = json.loads(json.dumps(record).replace('["x", "y"]', '["y", "x"]'))
    for number, each in enumerate([record, reversed_keys(record), changed]):
        written(tmp_path, f"{number}.snap", samples.archive({"jobs": [each]}))
    counts = ", ".join(f"count(DISTINCT {name})" for name in ("File", "Env", "Other", "Config", "TaskGroups"))
    assert Catalog(tmp_path).sql(f"SELECT {counts} FROM jobs JOIN tasks USING (File)").values.tolist() == [
        [3, 1, 1, 2, 2]
    ]


@pytest.mark.runs("always")
def test_each_task_has_the_fields_of_its_own_backup():
    files = [str(path_of(f"v2.0.5/{day}")) for day in ("monday", "wednesday", "friday")]
    key = ["Namespace", "JobID", "TaskGroup", "Task"]
    found = Catalog(files, reveal=True).sql(f"SELECT File, {', '.join(key + FIELDS)} FROM tasks")
    rows = [[*row[:5], *(json.loads(c) if isinstance(c, str) else None for c in row[5:])] for row in found.values]
    expected = [
        [file, *row]
        for file in files
        for row in snapkit.open(file).table("tasks", key + FIELDS, reveal=True)[key + FIELDS].values.tolist()
    ]
    assert sorted(rows, key=lambda row: row[:5]) == sorted(expected, key=lambda row: row[:5])
    assert found[FIELDS].count().all()


def test_the_jobs_are_read_only_if_a_query_can_see_the_fields():
    assert tables_in("SELECT Image, count(*), sum(CPU * 2) FROM tasks GROUP BY 1") == ["tasks"]
    catalog = Catalog(path_of("v2.0.5/friday"))
    assert catalog.sql("FROM tasks").columns[-3:].tolist() == FIELDS
    assert catalog.sql("DESCRIBE tasks")["column_name"].tolist()[-3:] == FIELDS


def test_tasks_with_one_name_do_not_get_each_others_fields(tmp_path):
    written(tmp_path, "0.snap", samples.archive({"jobs": [job({"Name": "a", "Env": {"A": "1"}}, {"Name": "a"})]}))
    catalog = Catalog(tmp_path)
    assert len(catalog.sql("SELECT Config FROM tasks")) == 2
    with pytest.raises(SnapshotError, match="same name"):
        catalog.sql("SELECT Env FROM tasks")
