"""`snapkit show` and `snapkit search`: tables, single objects and hits, with masked secrets."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

import snapkit
from snapkit.cli.tables import show_frame
from snapkit.snapshot.conditions import parse_condition
from tests.support import damage, forge, samples
from tests.support.tokens import secrets

from ..conftest import path_of
from . import failed, output_of, run

MONDAY = path_of("v2.0.5/monday")
Open = Callable[[str], snapkit.Snapshot]


def shown(*arguments: object, **kwargs: Any) -> Any:
    return json.loads(output_of("show", *arguments, "--json", **kwargs))


def lines(*arguments: object, **kwargs: Any) -> list[list[str]]:
    """Return the words of each printed line, without rules and empty lines."""
    text = output_of("show", MONDAY, *arguments, **kwargs)
    return [words for line in text.splitlines() if (words := line.split()) and "─" not in line]


# -- tables


@pytest.mark.parametrize("json_", [[], ["--json"]], ids=str)
def test_show_without_a_table_is_inspect(json_: list[str]) -> None:
    assert output_of("show", MONDAY, *json_) == output_of("inspect", MONDAY, *json_)


@pytest.mark.parametrize("table", ["nodes", "acl_tokens", "time_table", "scheduler_config", "csi_volumes", "evals"])
@pytest.mark.parametrize("archive", ["v2.0.5/monday", "v0.12.12/tuesday", "every-table/every-table"])
def test_json_has_all_rows_and_columns_of_a_table(archive: str, table: str, opened: Open) -> None:
    frame = opened(archive)[table]
    rows = shown(path_of(archive), table)
    assert len(rows) == len(frame)
    assert all(list(row) == opened(archive).columns(table) for row in rows)
    assert all({*filter(None, frame.index.names), *frame.columns} <= row.keys() for row in rows)


@pytest.mark.runs("always")
def test_json_has_nested_fields_with_their_masks() -> None:
    file = path_of("edits/after")
    tasks, revealed = shown(file, "tasks"), shown(file, "tasks", "--reveal")
    assert [task["Config"].get("image") for task in tasks] == [task["Image"] for task in tasks]
    assert any(task["Image"] for task in tasks)
    secrets = [value for task in revealed for value in (task["Env"] or {}).values() if value]
    masks = [value for task in tasks for value in (task["Env"] or {}).values() if value]
    assert len(masks) == len(secrets) > 0
    assert all(mask.startswith("masked:") for mask in masks)
    assert not any(secret.startswith("masked:") for secret in secrets)
    assert all(job["TaskGroups"][0]["Tasks"] for job in shown(file, "jobs"))


@pytest.mark.runs("always")
@pytest.mark.parametrize("table", ["jobs", "job_versions"])
def test_a_row_with_a_masked_job_has_the_field_that_makes_nomad_refuse_it(table: str) -> None:
    rows = shown(MONDAY, table)
    assert ["Migrate" in row for row in rows] == ["masked:" in json.dumps(row) for row in rows]
    assert any("Migrate" in row for row in rows)
    assert not any("Migrate" in row for row in shown(MONDAY, table, "--reveal"))


@pytest.mark.parametrize("table", ["allocs", "alloc_resources"])
def test_json_leaves_out_only_the_job_of_an_allocation(table: str) -> None:
    rows = shown(MONDAY, table)
    assert not any("Job" in row for row in rows)
    assert all(row["AllocatedResources"]["Tasks"] for row in rows)
    assert all(row["Job"]["ID"] for row in shown(MONDAY, table, "--columns", "Job"))


def test_columns_can_select_fields_of_one_object() -> None:
    rows = shown(MONDAY, "job_versions", "shop/web/0", "--columns", "Type")
    assert rows == [{"Namespace": "shop", "ID": "web", "Version": 0, "Type": "service"}]
    assert "--columns Type,Status" in failed(run("show", MONDAY, "jobs", "--columns", "Type,", "Status"))
    assert "has no record" in failed(run("show", MONDAY, "jobs", "shop/wbe", "--columns", "Type"))


def test_json_has_plain_values() -> None:
    job = next(row for row in shown(MONDAY, "jobs") if row["ID"] == "web")
    assert (job["Namespace"], job["Type"], job["Priority"], job["Stop"]) == ("shop", "service", 50, False)
    alloc = shown(MONDAY, "allocs", "--columns", "CreateTime", "--limit", 1)[0]
    assert alloc["CreateTime"].startswith("2026-11-23T")
    assert alloc["CreateTime"].endswith("Z")


def test_a_table_fits_the_terminal_and_names_the_omitted_columns() -> None:
    text = output_of("show", MONDAY, "jobs", columns=80)
    assert max(len(line) for line in text.splitlines()) <= 80
    _, count, left = text.partition("9 rows\n")
    assert count
    assert left.startswith("More columns, for --columns: ")
    assert "Priority" in left


def test_jobs_that_are_not_fine_come_first() -> None:
    printed = output_of("show", "data/v2.0.5/thursday.snap", "jobs").splitlines()
    assert printed[3].split()[:3] == ["payments", "payments", "degraded"]
    assert printed[-1].startswith("Jobs: 1 degraded, ")


def test_a_volume_names_who_uses_it(tmp_path: Path) -> None:
    alloc = {"ID": "a1", "Namespace": "shop", "JobID": "db", "ClientStatus": "running"}
    volume = {"Namespace": "shop", "ID": "data", "WriteAllocs": {"a1": None, "gone": None}}
    file = tmp_path / "claims.snap"
    file.write_bytes(samples.archive({"allocs": [alloc], "csi_volumes": [volume]}))
    assert "shop/db; 1 that no longer run" in output_of("show", file, "csi_volumes")


def test_an_empty_table_is_no_error() -> None:
    assert output_of("show", MONDAY, "csi_volumes") == "0 rows\n"
    assert shown(MONDAY, "csi_volumes") == []


def test_where_can_use_columns_that_are_not_shown() -> None:
    found = shown(MONDAY, "allocs", "--where", "ClientStatus == 'failed'", "--columns", "Name,NodeName")
    assert {row["Name"] for row in found} == {"payments.ledger[0]"}
    assert all(set(row) == {"ID", "Name", "NodeName"} for row in found)


def test_a_narrow_terminal_does_not_break_ids(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, opened: Open
) -> None:
    monkeypatch.setattr("sys.stdout.isatty", lambda: True, raising=False)
    monkeypatch.setenv("COLUMNS", "80")
    frame = opened("v2.0.5/monday").table("allocs", ["Name", "NodeID", "EvalID"])
    show_frame(frame, False, None, named=list(frame), is_data=True)
    shown = capsys.readouterr().out.splitlines()
    assert max(map(len, shown)) <= 80
    assert [line.split()[1] for line in shown if line.startswith("EvalID")] == list(frame["EvalID"])
    assert [line.split()[1] for line in shown if line.startswith("ID ")] == [id_[:8] for id_ in frame.index]
    assert shown[-1] == "13 rows. IDs are shortened; --json has them whole"


def test_where_selects_rows() -> None:
    found = lines("allocs", "--where", "ClientStatus == 'failed'", "--columns", "Name,NodeName,ClientStatus")
    assert found[0] == ["ID", "Name", "NodeName", "ClientStatus"]
    assert sorted(row[1:] for row in found[1:-1]) == [
        ["payments.ledger[0]", "client0", "failed"],
        ["payments.ledger[0]", "client2", "failed"],
    ]
    assert found[-1] == ["2", "rows"]


@pytest.mark.parametrize(
    ("where", "ids"),
    [
        ("Priority >= 70", {"node-exporter"}),
        ("namespace = 'shop' and type == 'service'", {"web"}),
        ("ID ~ '^encode'", {"encode"}),
        ("Priority > 1000", set()),
        ("Type in ('system', 'sysbatch')", {"node-exporter"}),
        ("Stop = false and Priority > 10", {"web"}),
        ("SubmitTime > '2026-11-23T22:00Z' and SubmitTime < '2027-01-01'", {"web"}),
        ("TaskGroups.Tasks.Env.IMAGE != null or TaskGroups[0].Count > 1", {"web"}),
    ],
)
def test_where_works_with_numbers_keys_text_and_nested_fields(where: str, ids: set[str], opened: Open) -> None:
    condition = parse_condition(where, opened("v2.0.5/monday").columns("jobs"), "Job")
    expected = {job["ID"] for job in opened("v2.0.5/monday").objects("jobs") if condition.matches(job)}
    found = {row["ID"] for row in shown(MONDAY, "jobs", "--where", where)}
    assert found == expected
    assert {name.partition("/")[0] for name in found} >= ids
    assert bool(found) == bool(ids)


@pytest.mark.parametrize(
    ("where", "holds"),
    [
        ("Lifecycle.Hook = 'prestart'", lambda task: (task["Lifecycle"] or {}).get("Hook") == "prestart"),
        ("Lifecycle = 'prestart'", lambda task: (task["Lifecycle"] or {}).get("Hook") == "prestart"),
        ("Config.command ~ 'sh'", lambda task: "sh" in task["Config"].get("command", "")),
        ("resources.cpu > 20", lambda task: task["Resources"]["CPU"] > 20),
    ],
)
def test_where_takes_the_paths_of_a_flat_table(where: str, holds: Callable[[Any], bool], opened: Open) -> None:
    jobs = opened("larger/larger").objects("jobs", reveal=True)
    tasks = [task for job in jobs for group in job["TaskGroups"] for task in group["Tasks"]]
    expected = sorted(task["Name"] for task in tasks if holds(task))
    assert expected
    assert sorted(row["Task"] for row in shown(path_of("larger/larger"), "tasks", "--where", where)) == expected


def test_columns_selects_columns_including_nested_ones() -> None:
    rows = shown(MONDAY, "allocs", "--columns", "JobID, TaskStates")
    assert [list(row) for row in rows] == [["ID", "JobID", "TaskStates"]] * 13
    crashed = next(row for row in rows if "crasher" in (row["TaskStates"] or {}))
    assert "Terminated" in {event["Type"] for event in crashed["TaskStates"]["crasher"]["Events"]}
    assert "…" not in output_of("show", MONDAY, "allocs", "--columns", "TaskStates")


@pytest.mark.parametrize(("limit", "rows"), [(1, 1), (4, 4), (0, 13), (100, 13)])
def test_limit_sets_the_number_of_rows(limit: int, rows: int) -> None:
    assert len(shown(MONDAY, "allocs", "--limit", limit)) == rows
    found = lines("allocs", "--columns", "Name", "--limit", limit)
    assert len(found) == rows + 2
    told = ["13", "rows"] if rows == 13 else ["13", "rows,", str(rows), "shown", "(--limit", "0", "for", "all)"]
    assert found[-1] == told


# -- one object


@pytest.mark.parametrize(
    ("table", "key"),
    [
        ("nodes", 0),
        ("jobs", ("shop", "web")),
        ("job_versions", ("shop", "web", "0")),
        ("scheduler_config", ()),
    ],
)
def test_a_single_object_is_selected_by_its_key(table: str, key: Any, opened: Open) -> None:
    snap = opened("v2.0.5/monday")
    if key == 0:
        first = snap[table].index[0]
        key = first if isinstance(first, tuple) else (first,)
    if key:
        found = json.loads(output_of("show", MONDAY, table, *key, "--reveal"))
        assert found == shown(MONDAY, table, *key, "--reveal") == snap._as_in_api(table, key, reveal=True)


def test_an_object_is_printed_as_nomad_s_json() -> None:
    job = json.loads(output_of("show", MONDAY, "jobs", "shop", "web", "--reveal"))
    assert (job["ID"], job["Namespace"], job["Meta"]["owner"]) == ("web", "shop", "storefront")
    assert [group["Name"] for group in job["TaskGroups"]]


# -- secrets


def everything(cluster: str, archive: str) -> list[str]:
    """Return the output of all commands that show tokens without --reveal."""
    path = path_of(f"{cluster}/{archive}")
    return [
        output_of("show", path, "acl_tokens"),
        output_of("show", path, "acl_tokens", "--json"),
        output_of("show", path, "acl_tokens", "--columns", "SecretID,Policies"),
        *(output_of("show", path, "acl_tokens", row["AccessorID"]) for row in shown(path, "acl_tokens")),
        *(run("search", path, secret, *more).out for secret in secrets(cluster).values() for more in ([], ["--json"])),
        output_of("inspect", path),
    ]


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("cluster", ["v0.12.12", "v1.4.14", "v1.8.4", "v2.0.5"])
def test_secrets_are_masked_by_default(cluster: str) -> None:
    text = "".join(everything(cluster, "monday"))
    assert [accessor for accessor, secret in secrets(cluster).items() if secret in text] == []
    assert text.count("masked:") > 3 * len(shown(path_of(f"{cluster}/monday"), "acl_tokens"))


def test_reveal_shows_secrets() -> None:
    rows = {row["AccessorID"]: row["SecretID"] for row in shown(MONDAY, "acl_tokens", "--reveal")}
    known = {accessor: secret for accessor, secret in secrets().items() if accessor in rows}
    assert len(known) >= 3
    assert {accessor: rows[accessor] for accessor in known} == known
    accessor, secret = next(iter(known.items()))
    assert json.loads(output_of("show", MONDAY, "acl_tokens", accessor, "--reveal"))["SecretID"] == secret
    assert json.loads(output_of("show", MONDAY, "acl_tokens", accessor))["SecretID"].startswith("masked:")
    assert secret in output_of("search", MONDAY, secret, "--reveal")


def test_reveal_names_variables_that_can_not_be_decrypted(tmp_path: Path) -> None:
    path = tmp_path / "a.snap"
    path.write_bytes(damage.put("variables", {"KeyID": "gone"}, Path="nomad/jobs/web")(MONDAY.read_bytes()))
    ran = run("show", path, "variables", "--reveal", "--json")
    assert ran.status == 1
    items = {row["Path"]: row["Items"] for row in json.loads(ran.out)}
    assert items.pop("nomad/jobs/web") is None
    assert items
    assert all(items.values())
    assert ran.err.startswith("snapkit: warning: 1 variable can't be decrypted: root key gone: The key is neither")
    other = "Path != 'nomad/jobs/web'"
    assert len(json.loads(output_of("show", path, "variables", "--reveal", "--json", "--where", other))) == len(items)


@pytest.mark.runs("always")
def test_where_compares_the_real_values_and_shows_masks() -> None:
    friday = path_of("v2.0.5/friday")
    nodes = shown(friday, "nodes", "--columns", "Name,Meta", "--metadata")
    in_rack = {node["Name"] for node in nodes if node["Meta"].get("rack") == "r2"}
    assert 0 < len(in_rack) < len(nodes)
    for sign, expected in ("=", in_rack), ("~", in_rack), ("!=", {node["Name"] for node in nodes} - in_rack):
        rows = shown(friday, "nodes", "--columns", "Name,Meta", "--where", f"Meta.rack {sign} 'r2'")
        assert {row["Name"] for row in rows} == expected
        assert "r2" not in str(rows)
    assert run("show", friday, "nodes", "--where", "Meta.rack = 'r22'", "--json") == (0, "[]\n", "")


# -- errors


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["jbos"], "Did you mean jobs"),
        (["xyzzy"], "There is no table 'xyzzy'. Choose one of: jobs, tasks"),
        (["jobs", "--columns", "ID,Priorty"], "Table jobs has no column 'Priorty'. Did you mean Priority?"),
        (["jobs", "--where", "Foo == 1"], "There is no field 'Foo'. Choose one of: Namespace, ID, "),
        (["jobs", "--where", "Priorty > 1"], "There is no field 'Priorty'. Did you mean Priority?"),
        (["jobs", "--where", "ID =="], "The condition is incomplete. Example: Status = 'failed'"),
        (["jobs", "--where", "ID == (\n'web'"], "A value is expected, not (. Example: "),
        (["jobs", "--where", ""], "The condition is incomplete. Example: "),
        (["jobs", "shop", "wed"], "Did you mean shop/web?"),
        (["jobs", "wed"], "has 2 parts (Namespace, ID)"),
        (["backups/friday.snap"], "`show` takes one FILE and then a table, and 'backups/friday.snap' is a file"),
        (["jobs", "shop", "web", "1"], "has 2 parts (Namespace, ID)"),
        (["scheduler_config", "x"], "has no parts"),
        (["nodes", "\x1b[31m"], "has no record"),
    ],
)
def test_mistakes_are_explained_in_one_line(arguments: list[str], message: str) -> None:
    assert message in failed(run("show", MONDAY, *arguments))


EXECUTES = [
    "@__import__('os').system('touch {0}')",
    "__import__('os').system('touch {0}')",
    "ID.__class__.__mro__[1].__subclasses__()",
    "@pd.io.common.os.system('touch {0}')",
    "@os.system('touch {0}')",
    "ID == @__builtins__",
    "ID.map(@exec)",
    "ID.to_csv('{0}')",
    "ID.to_pickle('{0}')",
    "ID.to_json('{0}')",
    "ID.array.to_numpy().tofile('{0}')",
    "[x for x in ().__class__.__base__.__subclasses__()]",
    "(lambda: 1)()",
    "index.to_series().to_csv('{0}')",
    "`ID`.to_csv('{0}')",
    "ID.str._data.to_csv('{0}')",
    "ID.str.lower().to_csv('{0}')",
    "ID == '`' or ID.to_csv('{0}')",
]


@pytest.mark.parametrize("where", EXECUTES)
def test_where_can_not_run_code(where: str, tmp_path: Path) -> None:
    failed(run("show", MONDAY, "jobs", "--where", where.format(tmp_path / "written")))
    assert list(tmp_path.iterdir()) == []


# -- search


def test_search_finds_every_value_that_contains_a_text(opened: Open) -> None:
    rows = json.loads(output_of("search", MONDAY, "storefront", "--json"))
    assert {(row["Table"], row["Path"]) for row in rows} >= {
        ("jobs", "Meta.owner"),
        ("allocs", "Job.Meta.owner"),
        ("job_versions", "Meta.owner"),
        ("namespaces", "Meta.team"),
    }
    assert len(rows) == len(opened("v2.0.5/monday").search("storefront"))
    text = output_of("search", MONDAY, "storefront")
    assert text.splitlines()[-2] == f"{len(rows)} rows"
    assert "shop/web" in text


def test_search_takes_the_text_literally() -> None:
    for text in ("store.ront", "STOREFRONT", "no such text at all", "[s]torefront", "store%"):
        assert run("search", MONDAY, text) == (1, "0 rows\n", "")


# -- control characters in archives

EVIL = "\x1b[31m\x1b]0;owned\x07\x9b2J\u202e\r\x7f"


def hostile_archive() -> bytes:
    content = forge.state(
        forge.record(1, {"Namespace": EVIL, "ID": EVIL, "Name": EVIL, "Meta": {EVIL: EVIL}, "Type": "service"}),
        forge.record(201, {"ID": "x", EVIL: "value"}),
    )
    servers = {"Servers": [{"Suffrage": 0, "ID": EVIL, "Address": EVIL}]}
    return forge.archive(content, forge.meta_json(len(content), ID=EVIL, Configuration=servers))


@pytest.mark.parametrize(
    "arguments",
    [
        ["inspect"],
        ["inspect", "--json"],
        ["show"],
        ["show", "jobs"],
        ["show", "jobs", "--json"],
        ["show", "jobs", "--columns", "Meta"],
        ["show", "jobs", EVIL, EVIL],
        ["show", "jobs", "a", "b"],
        ["show", "UNKNOWN"],
        ["show", "UNKNOWN", "--json"],
        ["show", "UNKNOWN", "--where", "nothing == 1"],
        ["search", "owned"],
        ["search", "owned", "--json"],
    ],
    ids=lambda words: " ".join(words).replace(EVIL, "EVIL"),
)
@pytest.mark.parametrize("columns", [20, 200])
def test_control_characters_never_reach_the_terminal(arguments: list[str], columns: int, tmp_path: Path) -> None:
    path = tmp_path / "hostile.snap"
    path.write_bytes(hostile_archive())
    with snapkit.open(path) as snap:
        unknown = str(snap.tables.index[snap.tables.Type != "Job"][0])
    first, *rest = [unknown if word == "UNKNOWN" else word for word in arguments]
    ran = run(first, path, *rest, columns=columns)
    assert ran.status in (0, 2)
    assert ran.out or ran.err
    assert [c for c in ran.out + ran.err if not c.isprintable() and c != "\n"] == []
    if "--json" in arguments:
        assert "owned" in repr(json.loads(ran.out)) or arguments[0] == "inspect"


def test_json_keeps_control_characters_escaped() -> None:
    job = shown(
        "-", "jobs", EVIL, EVIL, stdin=forge.archive(forge.state(forge.record(1, {"Namespace": EVIL, "ID": EVIL})))
    )
    assert (job["ID"], job["Namespace"]) == (EVIL, EVIL)


@pytest.mark.parametrize(
    "words",
    [["show", "jobs"], ["sizes", "--by", "job"], ["sizes", "--by", "field"], ["inspect"], ["timeline"]],
    ids=" ".join,
)
def test_a_very_long_name_does_not_widen_every_line(words: list[str], tmp_path: Path) -> None:
    long = "n" * 1_000_000
    job = {"Namespace": "default", "ID": long, "Name": long, "SubmitTime": 1_795_471_701_682_512_345, long: 1}
    state = forge.state(samples.records("jobs", job))
    meta = forge.meta_json(len(state), Configuration={"Servers": [{"Address": "a"}] * 10_000})
    source = tmp_path / "long.snap"
    source.write_bytes(forge.archive(state, meta))
    command, *rest = words
    assert len(output_of(command, source, *rest)) < 50_000
