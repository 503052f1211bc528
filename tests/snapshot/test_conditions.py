"""The filter language: the same condition selects single records and rows of a DataFrame."""

from __future__ import annotations

import io
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any

import numpy as np
import pandas as pd
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

import snapkit
from snapkit._internal.display.dataframe import STR
from snapkit._internal.schema.types import BY_TABLE
from snapkit.snapshot.condition_operators import ConditionError, _compile_re2
from snapkit.snapshot.conditions import parse_condition
from snapkit.snapshot.field_paths import select
from tests.support import samples

RECORD: Mapping[str, Any] = {
    "Name": "it's",
    "Rules": 'namespace "*" {\n  policy = "write"\n}',
    "Count": 3,
    "Share": 0.5,
    "Stop": False,
    "Empty": "",
    "None": None,
    "SubmitTime": 1_795_471_701_682_512_345,
    "When": "2026-11-23T22:08:21.5Z",
    "Policies": ["ops", "dev"],
    "Roles": [{"ID": "r1", "Name": "ops"}],
    "MaxTokenTTL": "1h0m0s",
    "ExpirationTTL": "",
    "ModifyTime": 0,
    "Policy": {"strategy": [{"target-value": [{"target": 70}]}]},
    "Meta": {"os": "1", "os.version": "1.10", "class": "gpu", "run": "2026-11-23-01", "wait": "60s", "commit": "1e5"},
    "Summary": {"web.v2": {"Running": 2}, "Failed": {"Running": 0}},
    "Groups": [{"Name": "a b", "Count": 1, "Env": {"X.y": "1"}}, {"Name": "c", "Count": 9}],
}


@pytest.mark.parametrize(
    ("text", "meets"),
    [
        ("Rules ~ 'write'", True),
        ("Rules !~ 'write'", False),
        ("Rules ~ '^namespace .*\\{$'", False),
        ("Rules ~ '(?m)^namespace .*\\{$'", True),
        ("Count == 3", True),
        ("count = 3", True),
        ("Count == 3.0", True),
        ("Count == '3'", True),
        ("Count != 4", True),
        ("Count > 2 and Count <= 3", True),
        ("Count < 3 or Share < 1", True),
        ("not (Count < 3 or Share < 0.1)", True),
        ("Name == 'it\\'s'", True),
        ('Name == "it\'s"', True),
        ("Stop == false", True),
        ("Stop == 0", False),
        ("Stop < 1", False),
        ("None == null", True),
        ("Missing == null", True),
        ("Missing == None", True),
        ("Name != None", True),
        ("Missing == 'None'", False),
        ("Missing != 1", False),
        ("not Missing = 1", True),
        ("Missing < 1", False),
        ("Missing ~ 'x'", False),
        ("Empty == ''", True),
        ("When < '2026-11-23T22:08:22Z'", True),
        ("When > '2026-11-23'", True),
        ("When = '2026-11-23 23:08:21.5+01:00'", True),
        ("When > '2026-11-23T00:00:00.1234567+01:00:00.1234567'", True),
        ("SubmitTime > '2026-11-23 22:08:21.682512344'", True),
        ("SubmitTime > '2026-11-23 22:08:21.682512345'", False),
        ("SubmitTime = '2026-11-23T22:08:21Z'", True),  # as tables show it
        ("SubmitTime <= '2026-11-23T22:08:21Z'", True),
        ("SubmitTime > '2026-11-23T22:08:21Z'", False),
        ("When = '2026-11-23T22:08:20Z'", False),
        ("Stop = False", True),
        ("'ops' in Policies", True),
        ("'root' in Policies", False),
        ("Policies == 'dev'", True),
        ("Count in (1, 2, 3)", True),
        ("Name in ('a', 'b')", False),
        ("Count in [3]", True),
        ("Groups.Count > 8", True),
        ('Groups["c"].Count > 8', True),
        ('Groups["a b"].Count > 8', False),
        ("Groups[0].Count == 1", True),
        ("Groups[7].Count == 1", False),
        ('Groups["a b"].Env["X.y"] == "1"', True),
        ("Groups.Count != 9", False),
        ("Groups.Env.X.y = 1", True),
        ('Policy.strategy["target-value"].target = 70', True),
        ("Meta.os = 1 and meta.OS.version = '1.10'", True),
        ("Meta.os.version = '1.1'", False),
        ("Meta.os.version = 1.1", True),
        ("Meta.os = true", False),
        ("Meta.commit = 100000", False),
        ("Meta.wait = '1m'", False),
        ("Meta.wait >= '1m' and Meta.wait < '2m'", True),
        ("MaxTokenTTL = '60m'", True),
        ("ExpirationTTL = '0s' and ExpirationTTL = 0 and ExpirationTTL = '' and ExpirationTTL < '1h'", True),
        ("Empty = '0s'", False),
        ("Groups.Env.X.y != ''", True),
        ("Groups.Env.X.y = null", True),
        ("Groups.Env.Z = ''", True),
        ("Stop = 'false'", True),
        ("'class' in Meta", True),
        ("'gpu' in Meta", False),
        ("'ops' in Roles and Roles = 'r1'", True),
        ("Summary.web.v2.Running = 2", True),
        ("Summary.Running = 0", True),
        ("Summary.Failed.Running = 2", False),
        ("Missing = '' and Missing = null", True),
        ("Empty = null", False),
        ("Missing ~ ''", False),
        ("When = '2026-11-23' and SubmitTime in ('2026-11-22', '2026-11-23')", True),
        ("When = '2026-11-23 22:08'", True),
        ("When != '2026-11-23'", False),
        ("When <= '2026-11-23'", True),
        ("When <= '2026-11-22'", False),
        ("When > '2026-11' and When < '2027' and When > ''", True),
        ("When < '23.11.2025'", False),
        ("Meta.run = '2026-11-23'", False),
        ("ModifyTime < '2026-11-23'", False),
        ("ModifyTime = null and ModifyTime = 0", True),
    ],
)
def test_conditions(text: str, meets: bool) -> None:
    assert parse_condition(text).matches(RECORD) is meets


@pytest.mark.parametrize(
    ("less", "more"),
    [
        ("1.9.0", "1.11.3"),
        ("v1.9.7+ent", "1.10"),
        ("5.15.0-80", "5.15.0-101-generic"),
        ("4.18.0-513.5.1.el8_9", "4.18.0-513.11.1"),
        ("1.10.0-rc.1", "1.10.0"),
        ("1.10.0-beta.2", "1.10.0-rc.1"),
        ("1.9.0", "1.10.0rc1"),
        ("9.0.0", "20.10.21~ce"),
        ("1.8.0_92", "1.8.0_392"),
        ("1.9.x", "1.10.0"),
        ("900.5MB", "1.5GB"),
        ("4GB", "16GB"),
        ("0B", "512 MiB"),
        ("900MB", "1G"),
        ("9%", "80%"),
        ("2026-09-x", "2026-11-x"),
    ],
)
def test_versions_and_sizes_are_ordered_by_value(less: str, more: str) -> None:
    assert parse_condition(f"Value < '{more}'").matches({"Value": less})
    assert not parse_condition(f"Value <= '{less}'").matches({"Value": more})


@pytest.mark.parametrize(
    "text",
    [
        *("", "Rules", "Rules ~", "'x' == Rules", "Rules ~ write", "(Count == 3", "Rules ~ '('", "and"),
        *("Count == 3 Count == 3", "Count == 3 and", "__import__('os')", "Rules.__class__()", "Count in ()"),
        *("a" + "(" * 200, "not " * 200 + "Count == 3", "(" * 200, "x == 'unclosed", "Count in 5"),
        *("Count > " + "9" * 5000, f"Groups[{'9' * 5000}].Count == 1"),
    ],
)
def test_an_invalid_condition_is_an_error_that_says_where(text: str) -> None:
    with pytest.raises(ConditionError) as raised:
        parse_condition(text).matches(RECORD)
    assert "character" in raised.value.place
    assert raised.value.advice


@settings(max_examples=120, deadline=None)
@given(st.text(alphabet="Rab.[]\"'~!=<>() 0123,\\not inadr", max_size=40))
def test_any_text_is_a_condition_or_an_error(text: str) -> None:
    with suppress(ConditionError):
        assert parse_condition(text).matches(RECORD) in (True, False)


def test_a_path_without_a_value_is_null() -> None:
    assert select({}, "a.b.c") == [None]
    assert select({"a": [{"b": 1}, {"c": 2}]}, "a.b") == [1, None]


def test_a_column_can_enter_a_map_of_structs_and_an_untyped_list() -> None:
    summary = {"Namespace": "a", "JobID": "b", "Summary": {"web.v2": {"Running": 2}, "Failed": {"Running": 5}}}
    task = {"Name": "t", "Config": {"args": ["-v", "x"], "auth": [{"user.name": "me"}]}}
    job = {"Namespace": "a", "ID": "b", "TaskGroups": [{"Name": "g", "Tasks": [task]}]}
    snapshot = snapkit.open(samples.archive({"job_summaries": [summary], "jobs": [job]}))
    paths = ["Summary.web.v2.Running", "Summary.Failed.Running", "Summary.Running"]
    assert snapshot.table("job_summaries", paths).iloc[0].tolist() == [2, 5, [2, 5]]
    tasks = snapshot.table("tasks", ["Config.args[1]", "Config.auth.user.name"], reveal=True)
    assert tasks.iloc[0].tolist() == [
        "x",
        "me",
    ]


# -- DataFrames


@pytest.mark.parametrize(
    ("table", "text"),
    [
        ("allocs", "ClientStatus = 'failed'"),
        ("allocs", "clientstatus != 'failed' and CreateIndex >= 20"),
        ("allocs", "Name ~ '^web' or DesiredStatus in ('stop', 'evict')"),
        ("allocs", "TaskStates.exporter.State = 'running'"),
        ("allocs", "CreateTime > '2026-11-23 22:00:30' and not PreviousAllocation = ''"),
        ("jobs", "Namespace = 'shop'"),
        ("jobs", "Stop = false and Priority > 49.5"),
        ("jobs", "ParentID = '' and Type != 'service'"),
        ("jobs", "TaskGroups.Count > 1"),
        ("jobs", "'*' in Datacenters"),
        ("allocs", "DeploymentID != '' and CreateTime = '2026-11-23'"),
        ("allocs", "TaskStates.State = 'dead'"),
        ("job_summaries", "Summary.Running > 1"),
        ("acl_tokens", "ExpirationTTL >= '1h'"),
        ("nodes", "StatusUpdatedAt > '2026-11-23 22:00'"),
        ("nodes", "DrainStrategy != null or SchedulingEligibility = 'eligible'"),
        ("nodes", "Attributes[\"cpu.arch\"] = 'amd64'"),
    ],
)
def test_a_table_and_its_records_have_the_same_matches(table: str, text: str, opened: Callable[..., Any]) -> None:
    snapshot: snapkit.Snapshot = opened("v2.0.5/monday")
    condition = parse_condition(text, snapshot.columns(table), BY_TABLE[table].struct)
    mask = condition.mask(snapshot.table(table, condition.fields))
    records = [condition.matches(record) for record in snapshot.objects(table)]
    assert mask.tolist() == records
    assert any(records)


def test_a_missing_value_matches_only_null() -> None:
    frame = pd.DataFrame(
        {
            "Text": pd.array(["a", None], dtype=STR),
            "Number": pd.array([1, None], dtype="Int64"),
            "Flag": pd.array([True, None], dtype="boolean"),
            "Time": pd.to_datetime(["2026-11-23", ""], utc=True),
            "Wait": pd.to_timedelta([5, None], unit="ns"),
        }
    )
    for text in ("Text = 'a'", "Number = 1", "Number < 5", "Flag = true", "Time < '2027-01-01'", "Wait = 5"):
        assert parse_condition(text).mask(frame).tolist() == [True, False], text
        assert parse_condition(f"not {text}").mask(frame).tolist() == [False, True], text
    for name in frame:
        assert parse_condition(f"{name} = null").mask(frame).tolist() == [False, True], name
        assert parse_condition(f"{name} != null").mask(frame).tolist() == [True, False], name


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        ("Priority > '50'", "Compare Priority with a number."),
        ("Priority ~ '5'", "Compare Priority with a number."),
        ("Stop = 'true'", "Compare Stop with true or false, using =."),
        ("SubmitTime > 5", "Compare SubmitTime with a time, such as '2026-11-23 22:00'."),
        ("ID = 5", "Compare ID with a quoted string."),
    ],
)
def test_comparing_with_the_wrong_type_is_an_error(text: str, advice: str, opened: Callable[..., Any]) -> None:
    with pytest.raises(ConditionError) as raised:
        parse_condition(text).mask(opened("v2.0.5/monday").jobs)
    assert str(raised.value).endswith(advice)


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        ("Priorty > 50", "Did you mean Priority?"),
        ("TaskGroups.Tsks.Driver = 'docker'", "Did you mean Tasks?"),
        ('TaskGroups["front"].Tasks[0].Drive = "docker"', "Did you mean Driver?"),
        ("Nonsense = 1", "Choose one of: Namespace, ID, "),
    ],
)
def test_an_unknown_field_is_an_error_with_a_suggestion(text: str, advice: str, opened: Callable[..., Any]) -> None:
    names = opened("v2.0.5/monday").columns("jobs")
    with pytest.raises(ConditionError) as raised:
        parse_condition(text, names, "Job")
    assert advice in str(raised.value)
    free = parse_condition("meta.Owner = 'x' and taskgroups.tasks.env.FOO = 'y'", names, "Job")
    assert free.fields == ("Meta", "TaskGroups")


@pytest.mark.parametrize(
    "pattern", ["^(a+)+$", "^(a|aa)+$", "^a*a*a*a*a*a*$", "^" + "a?" * 50 + "c", "^" + "(a|a.)" * 50 + "c"]
)
@pytest.mark.parametrize("length", [900, 50_000])
def test_a_slow_regular_expression_ends(pattern: str, length: int) -> None:
    """Python's own implementation would need years."""
    assert not parse_condition(f"Name ~ '{pattern}'").matches({"Name": "a" * length + "b"})


def test_the_groups_of_a_pattern_are_not_captured() -> None:
    """The captures of 20,000 groups would take gigabytes."""
    assert _compile_re2("(((a)))").groups == 0
    assert parse_condition("Name ~ '(((a)))(?P<name>b)'").matches({"Name": "ab"})


@settings(max_examples=150, deadline=None)
@given(
    st.lists(st.sampled_from([*"aK1 /|()?*+.^$", "[^a]", "[0-9]", "(?i)", r"\b"]), min_size=1, max_size=6).map("".join),
    st.lists(st.text(alphabet="abkK1 /\n\u212a", max_size=4), min_size=1, max_size=4),
)
def test_a_record_and_a_column_match_alike(pattern: str, names: list[str]) -> None:
    with suppress(ConditionError):
        condition = parse_condition(f"Name ~ '{pattern}'")
        frame = pd.DataFrame({"Name": pd.array(names, dtype=STR)})
        assert [condition.matches({"Name": name}) for name in names] == condition.mask(frame).tolist()


def test_100_000_rows_are_filtered() -> None:
    numbers = np.arange(100_000)
    frame = pd.DataFrame({"Name": pd.array([f"web[{n % 100}]" for n in numbers], dtype=STR), "Count": numbers})
    condition = parse_condition("Name ~ '^web.[0-4]' and Count > 500 and not Name = 'web[3]'")
    mask = condition.mask(frame)
    assert mask.sum() == sum(str(n % 100)[0] in "01234" and n > 500 and n % 100 != 3 for n in range(100_000))


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("Policies = null", [True, False, False]),
        ("Policies != null", [False, True, True]),
        ("'ops' in Policies", [False, True, False]),
        ("Policies !~ '^d'", [True, False, False]),
        ("Policies = ''", [True, False, False]),
    ],
)
def test_a_column_of_lists_is_compared_by_its_items(text: str, expected: list[bool]) -> None:
    tokens = [{"AccessorID": str(n), "Policies": names} for n, names in enumerate([[], ["ops", "dev"], ["dev"]])]
    with snapkit.open(io.BytesIO(samples.archive({"acl_tokens": tokens}))) as snap:
        assert parse_condition(text, ["Policies"]).mask(snap.acl_tokens).tolist() == expected


def test_the_unmatched_values_of_a_list_are_those_that_select_no_row() -> None:
    frame = pd.DataFrame({"Value": ["a", 2, None]})
    condition = parse_condition("Value in ('a', 'b', '2', '3', '')", ["Value"])
    assert list(condition.unmatched(frame)) == [("Value", ["b", "3"], {"a"})]
