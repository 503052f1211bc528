"""A question about random jobs has one answer: in plain Python, and on each surface that takes a condition."""

import json
import operator
import warnings
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple

import pytest
from hypothesis import Phase, given, settings
from hypothesis import strategies as st

import snapkit
from snapkit.investigate.triage import load_rules
from snapkit.jupyter.grid import filter_rows
from snapkit.jupyter.grid_code import selection_code
from snapkit.snapshot.condition_notes import ConditionWarning
from tests.cli import run
from tests.support import samples

SECOND = 10**9
MIDNIGHT = int(datetime(2026, 11, 23, tzinfo=UTC).timestamp()) * SECOND
SIGNS = {"=": operator.eq, "<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge}
#: What a user may store in a driver's config -> the number, boolean or nanoseconds that it means.
MEANINGS = {"2": 2, "10": 10, "1.1": 1.1, "1.10": 1.1, "true": True, "false": False, "90s": 90 * SECOND}
STORED = st.sampled_from([*MEANINGS, "abc", "", 2, 7, True, None])
JOBS = st.lists(
    st.fixed_dictionaries(
        {
            "setting": STORED,
            "args": st.lists(st.sampled_from(["-v", "10", "abc"]), max_size=2),
            "timeouts": st.lists(st.sampled_from([5, 60, 90]), min_size=1, max_size=2),
            "migrate": st.booleans(),
            "pool": st.sampled_from(["", "p", None]),
            "submitted": st.sampled_from([-1, 0, 13 * 3600, 24 * 3600]),
        }
    ),
    min_size=2,
    max_size=4,
)


def job_record(number, facts):
    config = {"args": facts["args"]}
    if facts["setting"] is not None:
        config["cpu.max-share"] = facts["setting"]
    tasks = [
        {"Name": f"t{position}", "Driver": "exec", "Config": config, "KillTimeout": seconds * SECOND}
        for position, seconds in enumerate(facts["timeouts"])
    ]
    if facts["timeouts"][0] == 60:  # Any second task has none.
        tasks[0]["Lifecycle"] = {"Hook": "prestart"}
    group = {"Name": "g", "Count": 1, "Tasks": tasks, "EphemeralDisk": {"Migrate": facts["migrate"]}}
    record = {"Namespace": "default", "ID": f"j{number}", "Type": "service", "Version": 0, "TaskGroups": [group]}
    record |= dict.fromkeys(("CreateIndex", "ModifyIndex", "JobModifyIndex"), 10 + number)
    record["SubmitTime"] = MIDNIGHT + facts["submitted"] * SECOND
    if facts["pool"] is not None:
        record["NodePool"] = facts["pool"]
    return record


class Question(NamedTuple):
    path: str
    sign: str
    literal: Any
    holds: Callable[[dict], bool]  # of the facts of one job, without `!=`
    is_negated: bool = False

    def __str__(self):
        return f"{self.path} {'!=' if self.is_negated else self.sign} {json.dumps(self.literal)}"

    def __repr__(self):
        return str(self)


def compares(stored, sign, literal):
    """Return the result that the manual promises for one untyped value."""
    if stored is None or literal is None:
        return sign == "=" and stored is None and literal in (None, "")
    are_texts = isinstance(stored, str) and isinstance(literal, str)
    if are_texts and sign == "=":
        return stored == literal
    left, right = (MEANINGS.get(each, each) if isinstance(each, str) else each for each in (stored, literal))
    kinds = {type(left), type(right)}
    if kinds <= {int, float} or (kinds == {bool} and sign == "="):
        return SIGNS[sign](left, right)
    return are_texts and SIGNS[sign](stored, literal)


@st.composite
def questions(draw):
    sign = draw(st.sampled_from(["=", "=", *SIGNS]))
    test = SIGNS[sign]
    literal = draw(STORED)
    text = draw(st.sampled_from(["", "p", None]))
    flag = draw(st.booleans())
    setting = draw(st.sampled_from([".cpu.max-share", '["cpu.max-share"]']))
    config = "TaskGroups.Tasks.Config"

    def on_the_day(job):
        return test(job["submitted"] // (24 * 3600) if sign in ("=", "<=") else job["submitted"], 0)

    choices = [
        (config + setting, sign, literal, lambda job: compares(job["setting"], sign, literal)),
        (f"{config}.args[0]", sign, literal, lambda job: compares(next(iter(job["args"]), None), sign, literal)),
        ("TaskGroups.Tasks.KillTimeout", sign, "1m", lambda job: any(test(each, 60) for each in job["timeouts"])),
        ("TaskGroups.EphemeralDisk.Migrate", "=", json.dumps(flag), lambda job: job["migrate"] == flag),
        ("TaskGroups.Tasks.Lifecycle.Hook", "=", "", lambda job: job["timeouts"][0] != 60),
        ("NodePool", "=", text, lambda job: compares(job["pool"], "=", text)),
        ("SubmitTime", sign, "2026-11-23", on_the_day),
    ]
    question = Question(*draw(st.sampled_from([choices[0], *choices])))
    return question._replace(is_negated=question.sign == "=" and draw(st.booleans()))


def ids(frame):
    return set(frame.index.get_level_values("ID"))


def is_flagged(snapshot, folder, condition):
    """Whether a triage rule matches the first job. A finding about several jobs would name only one."""
    when = f"Action = 'registered' and Key = 'default/j0' and Table = 'jobs' and {condition}"
    texts = {"title": "x", "level": "error", "why": "x", "innocent": "x", "next": "true", "when": when}
    (folder / "mine.toml").write_text("\n".join(f"{key} = {json.dumps(text)}" for key, text in texts.items()))
    return not snapkit.triage(snapshot, rules=load_rules(folder / "mine.toml")).ok


@settings(max_examples=8, phases=[Phase.generate])  # It is seeded in conftest.py. Shrinking would take minutes.
@given(JOBS, st.lists(questions(), min_size=8, max_size=8))
def test_each_surface_agrees_with_plain_python(jobs, asked):
    records = [job_record(number, facts) for number, facts in enumerate(jobs)]
    with TemporaryDirectory() as name, warnings.catch_warnings(action="ignore", category=ConditionWarning):
        folder = Path(name)
        file = folder / "random.snap"
        file.write_bytes(samples.archive({"jobs": records, "job_versions": records}))
        snapshot = snapkit.open(file)
        catalog = snapkit.Catalog([file], store=folder / "store", workers=1)
        for question in asked:
            text = str(question)
            expected = {f"j{n}" for n, job in enumerate(jobs) if question.holds(job) != question.is_negated}

            shown = run("show", file, "jobs", "--json", "--columns", question.path, "--where", text)
            if shown.status == 2:  # No stored value is of the literal's kind.
                assert "can't be compared" in shown.err
                assert not any(map(question.holds, jobs)), text
            else:
                assert {row["ID"] for row in json.loads(shown.out)} == expected, text

            for column in (question.path.partition(".")[0], question.path):
                rows = snapshot.table("jobs", [column], reveal=True)
                for filter in (text, f"({text})"):
                    assert ids(filter_rows(rows, filter)) == expected, (column, filter)
                    if code := selection_code(rows, filter):
                        assert ids(eval(code, {"rows": rows})) == expected, code

            assert is_flagged(snapshot, folder, f"Object.{text}") == ("j0" in expected), text

            is_masked = "Config" in question.path and question.sign != "="  # the store refuses these
            if not is_masked:
                assert (len(catalog.when("jobs", "default", "j0", text)) > 0) == ("j0" in expected), text


@pytest.mark.parametrize("condition", ["Object.Meta.tema = 'a'", "Object.Type > 5", "Name = 5", "New > 5"])
def test_a_rule_that_can_not_work_runs_with_a_warning(condition, tmp_path):
    file = tmp_path / "jobs.snap"
    facts = {"setting": None, "args": [], "timeouts": [5], "migrate": False, "pool": None, "submitted": 0}
    file.write_bytes(samples.archive({"jobs": [job_record(0, facts)], "job_versions": [job_record(0, facts)]}))
    path = condition.split()[0]
    with pytest.warns(ConditionWarning, match=f"mine.*{path}"):
        assert not is_flagged(file, tmp_path, condition)
    ran = run("triage", file, "--rules", tmp_path / "mine.toml")
    assert ran.status == 0
    assert path in ran.err
