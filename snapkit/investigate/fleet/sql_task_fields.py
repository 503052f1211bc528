"""Gives SQL's `tasks` its nested fields. A query takes them from the stored jobs, so they cost a check nothing."""

from __future__ import annotations

import json
import re

from snapkit.errors import requires
from snapkit.investigate.fleet.schema import connect
from snapkit.investigate.fleet.sql_syntax import parse, walk

FIELDS = ("Config", "Env", "Templates")
_GROUPS = json.dumps([{"Name": "VARCHAR", "Tasks": [{"Name": "VARCHAR"} | dict.fromkeys(FIELDS, "JSON")]}])
_KEY = ("File", "Namespace", "JobID", "TaskGroup", "Task")
#: Each distinct job is parsed once. A flat table has NULL for an empty name.
_TASKS = f"""
SELECT l."File", t.* EXCLUDE (record_id) FROM (
    SELECT record_id, nullif(Namespace, '') AS Namespace, nullif(ID, '') AS JobID, nullif(g.Name, '') AS TaskGroup,
        nullif(task.Name, '') AS Task, {", ".join(f"task.{name}::VARCHAR AS {name}" for name in FIELDS)}
    FROM (SELECT *, unnest(g.Tasks) AS task FROM (
        SELECT record_id, Namespace, ID, unnest(from_json(TaskGroups, '{_GROUPS}')) AS g FROM records.jobs))
) t JOIN internal.spans s ON s.record_id = t.record_id AND s."table" = 'jobs'
JOIN selected l ON l.series = s.series AND l.number >= s.first AND l.number < s.until
"""


def may_read_fields(query: str) -> bool:
    """Whether a query names one of the fields, or selects all columns, as `FROM tasks` and `DESCRIBE tasks` do."""
    if re.search(rf"\b({'|'.join(FIELDS)})\b", query, re.IGNORECASE):
        return True
    with requires("A fleet command", "duckdb"), connect() as connection:
        tree = parse(connection, query.encode(errors="replace").decode())
    return any(node.get("class") == "STAR" for node in walk(tree))


def with_fields(tasks: str) -> str:
    """Add the fields to the SELECT of the view `tasks`. The store must have the jobs of the selected snapshots."""
    ambiguous = "error('Two tasks of a group have the same name, which Nomad does not allow')"
    values = ", ".join(
        f"CASE WHEN count(DISTINCT [{name}]) > 1 THEN {ambiguous} ELSE any_value({name}) END AS {name}"
        for name in FIELDS
    )
    same_task = " AND ".join(f't."{name}" IS NOT DISTINCT FROM f."{name}"' for name in _KEY)
    key = ", ".join(f'"{name}"' for name in _KEY)
    return (
        f"SELECT t.*, {', '.join(f'f.{name}' for name in FIELDS)} FROM ({tasks}) t "
        f"LEFT JOIN (SELECT {key}, {values} FROM ({_TASKS}) GROUP BY {key}) f ON {same_task}"
    )
