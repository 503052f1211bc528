"""A pipe gets a heading and one line for each row, with every column and whole values: those of `--json`."""

import json
import re
from decimal import Decimal

import pytest

from snapkit._internal.schema.codec import go_duration
from snapkit._internal.schema.types import FLAT_TABLE_NAMES, TYPES
from snapkit.snapshot.flat_tables import FLAT_TABLES
from tests.cli.piped import piped
from tests.conftest import DATA, path_of
from tests.support import samples

OLD, NEW = path_of("edits/before"), path_of("edits/after")
MONDAY, WEDNESDAY = path_of("v2.0.5/monday"), path_of("v2.0.5/wednesday")
SERVER = DATA / "who-did-it/server"
WEEK = DATA / "nightly/intrusion"
TABLES = [*(kind.table for kind in TYPES if kind.table != "scheduler_config"), *FLAT_TABLES]  # That one is an object.
QUERY = """SELECT Created::date AS day, JobID, avg(MemoryMB) / 7 AS Share, count(*) * 1.5 AS LastCount, list(Image),
max(Created) - min(Created) AS span FROM tasks GROUP BY ALL ORDER BY ALL"""

SMALL = [
    ("show", NEW, "tasks"),
    ("show", NEW, "jobs", "--columns", "TaskGroups.Services.Tags,TaskGroups.RestartPolicy.Interval"),
    ("sizes", NEW, "--by", "object"),
    ("search", NEW, "postgres"),
    ("who", WEDNESDAY, "--can", "submit-job"),
]
OTHERS = [
    *(("show", path_of(file), table) for file in ("every-table/every-table", "larger/larger") for table in TABLES),
    *(("sizes", NEW, "--by", by) for by in ("table", "namespace", "job", "parent", "version", "group", "field")),
    *(("sizes", SERVER, "--by", by) for by in ("disk", "log-type", "log-object")),
    ("sizes", NEW, "--against", OLD),
    ("sizes", NEW, "--duplication"),
    ("sizes", NEW, "--gc"),
    ("sizes", NEW, "--gc", "--by", "object"),
    ("show", MONDAY, "--keys"),
    ("show", MONDAY, "variables", "--reveal"),
    ("show", MONDAY, "allocs", "--columns", "Job,TaskStates", "--limit", 3),
    ("search", WEEK, "stratum"),
    ("who", WEDNESDAY),
    ("who", WEDNESDAY, "--did"),
    ("who", MONDAY, "--token", "shop deployer"),
    ("diff", OLD, NEW, "--summary"),
    ("fleet", "list", WEEK),
    ("fleet", "growth", WEEK),
    ("fleet", "growth", WEEK, "--by", "job", "--limit", 3),
    ("fleet", "sql", WEEK, QUERY),
    ("fleet", "sql", NEW, "SELECT * EXCLUDE record_id FROM deployments"),
]
#: The columns of JSON that a table may lack: the nested fields of `show`, and the number of a format.
ONLY_IN_JSON = {"show": ".*", "fleet": "Schema"}
#: The columns whose text says the same as the JSON in other words.
REWORDED = {"who": ("May", "Certain", "Valid")}


def name_of(words):
    return " ".join(getattr(word, "stem", str(word))[:20] for word in words)


def one_space(text):
    return " ".join(text.split())


def spellings(name, value):
    """Return each text that has the whole of a value."""
    if value is None or value == "":
        return ["-", "(none)"]
    if isinstance(value, list) and all(isinstance(item, str | int) for item in value):
        durations = [go_duration(item) if type(item) is int else item for item in value]
        texts = [json.dumps(each, ensure_ascii=False) for each in (value, durations)]
        return [*texts, "/".join(map(str, value)) or "-", ", ".join(map(str, value))]
    if isinstance(value, dict | list):
        return [json.dumps(value, ensure_ascii=False)]
    if isinstance(value, float):
        return [f"{value:.1%}" if name == "Share" and value <= 1 else f"{Decimal(str(value)).normalize():f}"]
    return [str(value), go_duration(value)] if type(value) is int else [str(value)]


def pattern_of(row, names):
    cells = (
        "|".join(re.escape(one_space(text)) for text in spellings(name, row[name])) if name in row else ".+?"
        for name in names
    )
    return re.compile(" ".join(f"(?:{cell})" for cell in cells))


def assert_table_equals_json(*words):
    rows = json.loads(piped(*words, "--json").out)
    heading, *lines = piped(*words).out.splitlines()
    names = re.split(" {2,}", heading.strip())
    assert len(lines) == len(rows)
    remaining = [one_space(line) for line in lines]
    for row in rows:
        assert [
            name for name in row if name not in names and not re.fullmatch(ONLY_IN_JSON.get(words[0], ""), name)
        ] == []
        pattern = pattern_of({name: row[name] for name in row if name not in REWORDED.get(words[0], ())}, names)
        line = next(filter(pattern.fullmatch, remaining), None)
        assert line is not None, f"No line has {row}"
        remaining.remove(line)
    return names, rows


@pytest.mark.parametrize(
    "words", [*(pytest.param(words, marks=pytest.mark.runs("always")) for words in SMALL), *OTHERS], ids=name_of
)
def test_a_table_has_the_rows_and_values_of_its_json(words, opened):
    names, rows = assert_table_equals_json(*words)
    if words[0] == "show" and len(words) == 3 and words[2] in TABLES:
        frame = opened(f"{words[1].parent.name}/{words[1].stem}").table(words[2])
        assert {*filter(None, frame.index.names), *frame.columns} <= set(names)
        assert len(rows) == len(frame)
    else:
        assert rows


def test_untidy_values_are_whole(tmp_path):
    jobs = [
        {"Namespace": "a", "ID": "x" * 3_000, "Name": "two  spaces", "Priority": 2**40},
        {"Namespace": "日本語", "ID": ":100: [red]", "Name": "", "Meta": {"owner": "ana"}},
    ]
    file = tmp_path / "untidy.snap"
    file.write_bytes(samples.archive({"jobs": jobs}))
    for words in (("show", file, "jobs"), ("sizes", file, "--by", "object"), ("search", file, "a")):
        assert assert_table_equals_json(*words)[1]


@pytest.mark.parametrize(
    "words",
    [
        pytest.param(("timeline", OLD, NEW), marks=pytest.mark.runs("always")),
        pytest.param(("log", SERVER), marks=pytest.mark.runs("always")),
        ("timeline", WEEK, "--all"),
        ("timeline", WEEK, "--table", "acl_policies"),
        ("log", SERVER, "--all"),
        ("log", SERVER, "--limit", 3),
    ],
    ids=name_of,
)
def test_an_action_is_on_one_line_with_its_author_and_details(words):
    rows = json.loads(piped(*words, "--json").out)
    if words[0] == "timeline" and "--all" not in words:
        rows = [row for row in rows if row["Description"]]
    heading, *lines = piped(*words).out.splitlines()
    assert heading.startswith("When (UTC)")
    assert len(lines) == len(rows) > 0
    for row, line in zip(rows, lines, strict=True):
        assert one_space(row["Description"] or row.get("Message") or row["Summary"]) in one_space(line)
        assert row.get("By") == "server" or (row["Author"] or "") in line


def test_inspect_has_plain_numbers_and_names_the_flat_tables():
    stats = json.loads(piped("inspect", NEW, "--json").out)["Stats"]
    summary, _, table = piped("inspect", NEW).out.partition("\n\n")
    rows = [line.split() for line in table.splitlines()[1:]]
    assert [(row[0], int(row[2]), int(row[3])) for row in rows] == [tuple(each.values()) for each in stats]
    assert tuple(FLAT_TABLES) == FLAT_TABLE_NAMES
    assert ", ".join(FLAT_TABLES) in summary


def test_the_counts_of_redact_add_up_to_its_json():
    secrets = json.loads(piped("redact", "--check", NEW, "--json").out)
    ran = piped("redact", "--check", NEW)
    assert sum(int(line.split()[-1]) for line in ran.out.splitlines()[1:]) == len(secrets) > 0
    assert "secrets found" in ran.err


@pytest.mark.runs("always")
@pytest.mark.parametrize(
    ("words", "remark"),
    [
        (("log", SERVER), "It never contains reads"),
        (("who", WEDNESDAY, "--did"), "records the token only for job registrations"),
        (("show", NEW, "tasks", "--columns", "Env"), "add --reveal"),
        (("show", MONDAY, "jobs", "--columns", "Meta.owner"), "add --metadata"),
    ],
    ids=str,
)
def test_what_a_table_lacks_goes_to_stderr(words, remark):
    ran = piped(*words)
    assert remark in ran.err
    assert remark not in ran.out


@pytest.mark.parametrize("table", ["jobs", "nodes", "variables"])
def test_a_plain_table_prints_nothing_to_stderr(table):
    assert piped("show", MONDAY, table).err == ""
