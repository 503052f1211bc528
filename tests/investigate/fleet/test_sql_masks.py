"""A query on masks gives the result that DuckDB gives on the real values, or it is refused."""

import json
import random

import duckdb
import pandas as pd
import pytest

from snapkit import Catalog, SnapshotError
from snapkit._internal.schema.credentials import MASKED
from snapkit.snapshot.condition_notes import ConditionWarning
from snapkit.snapshot.secrets import masker
from tests.security import interpolated
from tests.support import samples

KEY = "key"
RACKS = {"a": "r1", "b": "r2", "c": "r1", "d": "R10", "e": "a", "f": "7", "g": ""}  # `a` is also a node's name
NODES = [
    *({"ID": name, "Name": name, "Datacenter": "dc1", "Meta": {"rack": rack}} for name, rack in RACKS.items()),
    {"ID": "h", "Name": "r2", "Datacenter": "dc2", "Meta": {}},
]


def job(name, owner, config, env):
    task = {"Name": "app", "Config": config, "Env": env}
    return {"Namespace": "shop", "ID": name, "Meta": {"owner": owner}, "TaskGroups": [{"Name": "g", "Tasks": [task]}]}


JOBS = [
    job("web", "shop", {"image": "nginx:1", "network_mode": "host", "privileged": True}, {"STAGE": "prod"}),
    job("miner", "r1", {"image": "x:2", "command": "sh -c stratum", "args": ["stratum://pool"]}, {"STAGE": "web"}),
    job("db", "data", {"image": "pg:16", "command": "postgres"}, {"STAGE": "7"}),
]
SERVICES = [
    {"Namespace": "shop", "ID": "s1", "Address": "10.0.0.7", "Tags": ["traefik.enable=true", "r1"]},
    {"Namespace": "shop", "ID": "s2", "Address": "db.example.com", "Tags": ["prod"]},
]
TABLES = {"nodes": NODES, "jobs": JOBS, "services": SERVICES}
TEXTS = ["r1", "r2", "R10", "a", "7", "shop", "data", "web", "host", "prod", "true", "sh -c stratum", "stratum://pool",
         "traefik.enable=true", "db.example.com", "10.0.0.7", "nginx:1", "postgres", "absent"]  # fmt: skip
REAL = {masker(KEY)(text.encode()): text for text in TEXTS}
RACK = "(Meta->>'rack')"
TASKS = "jobs, json_each(TaskGroups) g, json_each(g.value->'Tasks') t"


@pytest.fixture(scope="module")
def catalog(tmp_path_factory):
    path = tmp_path_factory.mktemp("backups") / "0.snap"
    path.write_bytes(samples.archive(TABLES))
    return Catalog(path, key=KEY, workers=1)


@pytest.fixture(scope="module")
def real():
    """A database with the same records, and without masks."""
    with duckdb.connect() as connection:
        for table, records in TABLES.items():
            connection.execute(f"CREATE TABLE {table} ({', '.join(f'{name} TEXT' for name in records[0])})")
            for record in records:
                cells = [c if isinstance(c, str) else json.dumps(c, separators=(",", ":")) for c in record.values()]
                connection.execute(f"INSERT INTO {table} VALUES ({', '.join('?' * len(cells))})", cells)
        yield connection


def unmasked(cell):
    if pd.api.types.is_list_like(cell):
        return str(sorted(map(unmasked, cell)))
    text = "None" if cell is None or cell is pd.NA or str(cell) == "nan" else str(cell)
    return MASKED.sub(lambda mask: REAL[mask[0]], text).replace(
        "sh sh -c", "sh -c"
    )  # A command's mask is of all of it.


def rows_of(rows):
    return sorted(tuple(map(unmasked, row)) for row in rows)


def answer(catalog, query):
    return rows_of(catalog.sql(query).itertuples(index=False, name=None))


@pytest.mark.runs("always", cases=3)
@pytest.mark.parametrize(
    "query",
    [
        f"SELECT Name FROM nodes WHERE {RACK} = 'r1'",
        f"SELECT jobs.ID FROM {TASKS} WHERE (t.value->>'$.Env.STAGE') = 'prod'",
        "SELECT ID FROM jobs WHERE list_contains(TaskGroups->>'$..network_mode', 'host')",
        "SELECT ID FROM jobs WHERE list_contains(TaskGroups->>'$..image', 'nginx:1')",
        "SELECT ID FROM jobs WHERE (TaskGroups->>'$[0].Tasks[0].Config.image') LIKE 'nginx%'",
        "SELECT ID FROM jobs WHERE (TaskGroups->>'$[0].Tasks[0].Config.command') IN ('sh -c stratum', 'postgres')",
        r"SELECT ID FROM jobs WHERE regexp_replace(TaskGroups, 'masked:\w+', '', 'g') LIKE '%nginx%'",
        "SELECT ID FROM jobs WHERE list_contains(json_keys(Meta), 'owner') AND Meta IS NOT NULL AND Meta != '{}'",
        "SELECT a.ID FROM jobs a JOIN jobs b ON a.TaskGroups = b.TaskGroups",
        "SELECT ID FROM (FROM jobs EXCEPT FROM jobs WHERE ID = 'db')",
        f"SELECT Name FROM nodes WHERE {RACK} NOT IN ('r1', 'absent') AND {RACK} != '' AND {RACK} != 'r2'",
        f"SELECT Name FROM nodes WHERE {RACK} = ANY(['r1', 'r2']) OR {RACK} IN ['7']",
        f"SELECT Name FROM nodes WHERE nullif({RACK}, 'r1') IS NULL",
        f"SELECT {RACK} AS Name FROM nodes WHERE {RACK} = 'r1'::VARCHAR",
        "SELECT Name FROM (SELECT * RENAME (Meta AS labels) FROM nodes) WHERE (labels->>'rack') = 'r1'",
        f"SELECT {RACK} AS rack, count(*) FROM nodes GROUP BY ALL ORDER BY rack",
        f"SELECT {RACK}, count(*) FROM nodes GROUP BY 1 ORDER BY 2 DESC LIMIT 1",
        f"SELECT coalesce({RACK}, 'r1'), count(*) FROM nodes GROUP BY 1",
        f"SELECT if({RACK} = 'r1', 'e', ''), count(*) FROM nodes n GROUP BY if((n.meta->>'rack') = 'r1', 'e', '')",
        f"SELECT Datacenter, count(DISTINCT {RACK}), len(list(DISTINCT {RACK})) FROM nodes GROUP BY 1",
        f"SELECT arg_max({RACK}, ID) FROM nodes",
        f"SELECT Name FROM nodes QUALIFY {RACK} IS DISTINCT FROM lag({RACK}, 2) OVER (ORDER BY ID)",
        f"SELECT Name FROM nodes WHERE {RACK} IN (SELECT Meta->>'owner' FROM jobs)",
        "SELECT a.Name, b.Name FROM nodes a JOIN nodes b USING (Meta) WHERE (a.Meta->>'rack') = (b.Meta->>'rack')",
        f"SELECT {RACK} FROM nodes INTERSECT SELECT Meta->>'owner' FROM jobs",
        "SELECT ID FROM services WHERE list_contains(Tags::JSON::VARCHAR[], 'traefik.enable=true')",
        "SELECT ID FROM services WHERE 'prod' IN Tags::JSON::VARCHAR[]",
        "SELECT ID FROM services WHERE 'r1' = ANY(Tags::JSON::VARCHAR[])",
        "SELECT ID FROM services WHERE list_has_any(from_json(Tags, '[\"VARCHAR\"]'), ['prod', 'absent'])",
        "SELECT ID FROM services WHERE (Tags::JSON::VARCHAR[])[1] = 'prod' AND (Tags->>0) = 'prod' AND Tags != '[]'",
        "SELECT ID FROM services, unnest(Tags::JSON::VARCHAR[]) AS t(tag) WHERE tag = 'r1'",
        "SELECT ID FROM services WHERE len(list_filter(Tags::JSON::VARCHAR[], lambda t: t = 'r1')) > 0",
        "SELECT ID FROM services WHERE Address IN ('db.example.com', '10.0.0.7')",
        f"FROM (SELECT Name, {RACK} FROM nodes) ORDER BY 1 DESC LIMIT 2",
        "SELECT ID, json_type(TaskGroups), json_type(Meta->'owner') FROM jobs",
        # No mask is involved, and the probes change nothing.
        "SELECT Name.upper(), nodes.Datacenter.replace('dc', ''), Name[1], Name[:1] FROM nodes",
        "SELECT Datacenter, count(*) FROM nodes GROUP BY ALL ORDER BY Datacenter, min(Name) LIMIT 1",
        "SELECT Datacenter, count(*) FROM nodes GROUP BY 1 HAVING Datacenter != 'x' ORDER BY ALL DESC LIMIT 1",
        "SELECT DISTINCT ON (Datacenter) Datacenter, Name FROM nodes ORDER BY ALL DESC",
        "SELECT ID FROM nodes UNION SELECT ID FROM jobs ORDER BY ID DESC LIMIT 2 OFFSET 1",
        "SELECT ID, Name FROM nodes UNION BY NAME SELECT Namespace AS Name, ID FROM jobs",
        "SELECT nodes.Name, n.Name FROM nodes JOIN nodes n USING (ID) JOIN (SELECT 'dc2' AS Datacenter) ON n.ID = 'h'",
        "SELECT Name FROM nodes NATURAL JOIN (VALUES ('dc2')) t(Datacenter)",
        "SELECT Name FROM nodes n WHERE EXISTS (FROM nodes WHERE ID < n.ID) AND ID > ALL (SELECT 'e')",
        "SELECT string_agg(DISTINCT Datacenter, ' ' ORDER BY Datacenter), list(DISTINCT Name ORDER BY Name) FROM nodes",
        "FROM (SELECT Datacenter FROM nodes) PIVOT (count(*) FOR Datacenter IN ('dc1', 'dc2'))",
        "WITH RECURSIVE t(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM t WHERE n < 3) FROM t",
        "SELECT max(COLUMNS(lambda c: c IN ('ID', 'Name'))) FROM nodes",
        "SELECT list_reduce([len(Name), 2], lambda a, b: a + b), [upper(x) FOR x IN [ID] IF x != 'a'] FROM nodes",
        "SELECT Name FROM nodes WHERE Name COLLATE nocase = 'R2'",
        "SELECT Datacenter, grouping(Datacenter), count(*) FROM nodes GROUP BY ROLLUP (Datacenter)",
        "SELECT sum(len(Name)) OVER w FROM nodes WINDOW w AS (ORDER BY len(Name) RANGE 1 PRECEDING)",
    ],
)
def test_what_equal_masks_can_tell_is_answered(catalog, real, query):
    expected = rows_of(real.sql(query).fetchall())
    assert expected
    assert answer(catalog, query) == expected


@pytest.mark.runs("always")
@pytest.mark.parametrize(
    "query",
    [
        "SELECT ID FROM jobs WHERE TaskGroups LIKE '%stratum%'",
        f"SELECT {RACK} FROM nodes EXCEPT SELECT unnest(['r1', 'r2'])",
        f"SELECT {RACK} AS Name FROM nodes ORDER BY Name LIMIT 1",
        f"FROM (SELECT {RACK} AS rack FROM nodes) PIVOT (count(*) FOR rack IN ('r1', 'r2'))",
        f"FROM (SELECT {RACK} AS Name FROM nodes) NATURAL JOIN nodes",
        f"FROM (SELECT {RACK} AS rack FROM nodes) WHERE rack.contains('r')",
        f"FROM nodes WHERE {RACK} = Name OR {RACK} IN (SELECT Name FROM nodes)",
        f"SELECT ID FROM nodes ORDER BY {RACK}",
        f"FROM (SELECT Name, {RACK} FROM nodes) ORDER BY 2 LIMIT 2",
        f"SELECT * EXCLUDE (Name) FROM (SELECT Name, {RACK} FROM nodes) ORDER BY 1 LIMIT 2",
        f"SELECT Datacenter, {RACK} FROM nodes ORDER BY ALL LIMIT 1",
        f"SELECT TRY({RACK}::INT) FROM nodes",
        f"SELECT {RACK}::INT FROM nodes",
        'SELECT from_json(Meta, \'{"rack": "INT"}\') FROM nodes',
        "SELECT max(COLUMNS('Meta')) FROM nodes",
        "SELECT ID FROM nodes WHERE nodes::TEXT LIKE '%r1%'",
        "SELECT ID FROM services WHERE Tags = '[\"prod\"]'",
        "SELECT ID FROM jobs WHERE (TaskGroups->'$[0].Tasks[0].Config.network_mode') = '\"host\"'",
    ],
)
def test_what_needs_a_real_value_is_refused(catalog, query):
    with pytest.raises(SnapshotError, match="is masked"):
        catalog.sql(query)


def test_a_refusal_names_the_field_and_a_way_on(catalog):
    with pytest.raises(SnapshotError, match=r"^Meta\.rack is masked.*reveal=True.*metadata=True.*search") as raised:
        catalog.sql(f"FROM nodes WHERE lower({RACK}) = 'r1'")
    assert "regexp_replace" not in str(raised.value)  # It leaves nothing of a value that is masked as a whole.


@pytest.mark.runs("always")
def test_a_query_in_a_text_is_refused(catalog):
    with pytest.raises(SnapshotError, match=r"query\(\) is not supported"):
        catalog.sql("FROM query('FROM jobs WHERE TaskGroups LIKE ''%stratum%''')")


def test_a_mask_can_be_searched_for(catalog):
    assert answer(catalog, f"SELECT ID FROM jobs WHERE TaskGroups LIKE '%{masker(KEY)(b'prod')}%'") == [("web",)]


@pytest.mark.runs("always")
def test_an_event_whose_masks_depend_on_its_job_is_not_missed(tmp_path):
    (tmp_path / "0.snap").write_bytes(interpolated.backup())
    catalog, events = Catalog(tmp_path / "0.snap", workers=1), "FROM task_events WHERE Message"
    assert len(catalog.sql(f"{events} != 'Task started by client'")) == len(interpolated.MESSAGES)
    with pytest.raises(SnapshotError, match="is masked"):
        catalog.sql(f"{events} = '{interpolated.MESSAGES[-2][1]}'")


def events_catalog(folder, *messages):
    events = [{"Type": "Driver Failure", "DisplayMessage": message} for message in messages]
    alloc = {"ID": "a", "Job": JOBS[1], "TaskGroup": "g", "TaskStates": {"app": {"Events": events}}}
    (folder / "0.snap").write_bytes(samples.archive({"allocs": [alloc], "jobs": JOBS}))
    return Catalog(folder / "0.snap")


@pytest.mark.runs("always")
def test_only_messages_are_searched_beside_a_masked_word(tmp_path):
    catalog = events_catalog(tmp_path, "Exit Code: 3", "can't get https://ci:Tr0ub4dor@example.com/a")
    for query in ("FROM task_events WHERE Message", "FROM (SELECT Message AS text FROM task_events) WHERE text"):
        with pytest.warns(ConditionWarning, match="masked words.*reveal=True"):
            assert len(catalog.sql(f"{query} ILIKE '%exit code%'")) == 1
    for value in ("Command", "coalesce(Command, Message)"):
        with pytest.raises(SnapshotError, match="is masked"):
            catalog.sql(f"FROM (SELECT {value} AS Message FROM tasks, task_events) WHERE Message LIKE '%stratum%'")


@pytest.mark.runs("always")
def test_a_message_that_is_masked_as_a_whole_stops_a_search(tmp_path):
    catalog = events_catalog(tmp_path, "Exit Code: 3", "ghp_" + "a1B2" * 9)
    with pytest.raises(SnapshotError, match="Message is masked"):
        catalog.sql("FROM task_events WHERE Message LIKE 'ghp%'")


#: Queries with the columns `id` and `v`.
SOURCES = [
    f"SELECT ID AS id, {RACK} AS v FROM nodes",
    "SELECT ID AS id, Name AS v FROM nodes",
    "SELECT ID AS id, json_extract_string(Meta, '$.owner') AS v FROM jobs",
    "SELECT ID AS id, Address AS v FROM services",
    "SELECT ID AS id, unnest(Tags::JSON::VARCHAR[]) AS v FROM services",
    "SELECT ID AS id, unnest(TaskGroups->>'$..command') AS v FROM jobs",
    f"SELECT jobs.ID AS id, t.value->'Env'->>'STAGE' AS v FROM {TASKS}",
    "SELECT jobs.ID id, atom->>'$' AS v FROM jobs, json_tree(TaskGroups) WHERE key IN ('image', 'network_mode')",
    "FROM (VALUES ('x', {text}), ('y', {text})) t(id, v)",
]
VALUES = [
    *["v"] * 10,
    "coalesce(v, {text})", "coalesce(v, id)", "nullif(v, {text})", "CASE WHEN id < 'c' THEN v ELSE {text} END",
    "lower(v)", "v || ''", "v[1:2]", "v[1]", "[v][1]", "{{'k': v}}.k", "to_json(v)->>'$'", "v::BLOB::TEXT", "md5(v)",
    "TRY_CAST(v AS INT)::TEXT", "TRY(v::INT)::TEXT", "(SELECT v)", "v.trim()", "greatest(v, 'b')", "len(v)::TEXT",
    "list_transform([v], lambda x: x)[1]", "list_sort([v, id])[1]", "if(v = {text}, 'yes', v)", "concat(v)",
]  # fmt: skip
CONDITIONS = [
    "{v} = {text}", "{v} != {text}", "{v} IN ({text}, {text})", "{v} IS DISTINCT FROM {text}", "{v} IN [{text}]",
    "{v} = id", "{v} = lower({text})", "{v} = 7::TEXT", "{v} = 7", "{v} LIKE 'r%'", "{v} ~ '.*o.*'", "{v} < {text}",
    "{v} BETWEEN 'a' AND 'q'", "contains({text}, {v})", "{v} IS NULL", "{v} IN (SELECT v FROM b)", "{v} = ''",
    "{v} NOT IN (SELECT v FROM b WHERE v NOT NULL)", "{v} > ANY (SELECT v FROM b)", "{v} IN (VALUES ({text}))",
    "(id, {v}) = ('a', {text})", "[{v}] = [{text}]", "list_contains([{text}, id], {v})", "{v} COLLATE nocase = 'r10'",
    "EXISTS (FROM b WHERE b.v = a.v)", "to_json({v}) = to_json({text})", "map([{text}], [1])[{v}] NOT NULL",
]  # fmt: skip
QUERIES = [
    *["SELECT id FROM a WHERE {condition}"] * 4,
    "SELECT id, {v} FROM a WHERE {condition} OR NOT ({condition})",
    "SELECT {v}, count(*), count(*) FILTER ({condition}) FROM a GROUP BY ALL",
    "SELECT count(DISTINCT {v}), list({v}) FROM a",
    "SELECT min({v}), arg_max(id, {v} || id) FROM a",
    "SELECT id, count(*) OVER (PARTITION BY {v}), rank() OVER (ORDER BY id) FROM a",
    "SELECT id, rank() OVER (ORDER BY {v}) FROM a",
    "SELECT {v} AS w FROM a ORDER BY w LIMIT 2",
    "SELECT {v} FROM a GROUP BY ALL ORDER BY 1 DESC LIMIT 1",
    "SELECT {v} FROM a UNION SELECT v FROM b",
    "SELECT {v} FROM a EXCEPT ALL SELECT v FROM b",
    "SELECT {v} FROM a INTERSECT SELECT v FROM b ORDER BY 1 LIMIT 1",
    "SELECT DISTINCT v FROM (FROM a UNION ALL BY NAME SELECT v, id FROM b)",
    "SELECT a.id, b.id FROM a JOIN b USING (v)",
    "SELECT a.id, b.id FROM a LEFT JOIN b ON a.v = b.v",
    "SELECT id FROM a ANTI JOIN b USING (v)",
    "SELECT id FROM a NATURAL JOIN (SELECT v FROM b)",
    "FROM (SELECT {v} AS w FROM a) PIVOT (count(*) FOR w IN ({text}))",
]


class Parts:
    """Fills each field of a template with another random choice."""

    def __init__(self, seed):
        self.random = random.Random(seed)

    def __getitem__(self, name):
        if name == "text":
            return f"'{self.random.choice(TEXTS[: self.random.choice([3, 8, None])])}'"
        choices = {"source": SOURCES, "v": VALUES, "condition": CONDITIONS, "query": QUERIES}[name]
        text = self.random.choice(choices).format_map(self)
        return f"({text})" if name == "v" else text


@pytest.mark.runs("ci", cases=2)
@pytest.mark.parametrize("seed", range(8))
def test_no_generated_query_is_silently_wrong(catalog, real, seed):
    parts, answered, wrong = Parts(seed), 0, []
    for _ in range(60):
        query = "WITH a AS ({source}), b AS ({source}) {query}".format_map(parts)
        try:
            expected = rows_of(real.sql(query).fetchall())
        except duckdb.Error:
            continue
        try:
            wrong += [query] * (answer(catalog, query) != expected)
            answered += 1
        except SnapshotError as error:
            wrong += [f"{query}: {error}"] * ("is masked" not in str(error))
    assert wrong == []
    assert answered > 15
