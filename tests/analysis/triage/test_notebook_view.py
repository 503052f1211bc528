"""Triage in a notebook: one line for each finding, and next steps in Python."""

import ast
import re

import pytest

import snapkit
from snapkit.analysis.triage.next_steps import _in_python
from snapkit.analysis.triage.rule_files import load_rules

from ...conftest import DATA

WEEK = sorted(map(str, (DATA / "v2.0.5").glob("*.snap")))


@pytest.fixture(scope="module")
def found():
    return snapkit.triage(*WEEK)


def test_each_finding_is_one_collapsed_line(found):
    html = found._repr_html_()
    lines = [re.sub("<.*?>", "", line) for line in re.findall("<summary.*?</summary>", html)]
    assert len(lines) == len(found.finding_list)
    assert lines[0].startswith("#1 error ")
    assert all(each.when in line for each, line in zip(found.finding_list, lines, strict=True))
    assert any("job default/metrics-agent" in line and "svc-backup" in line for line in lines)
    assert "<details open" not in html
    assert "In a terminal" not in html


def test_the_next_steps_run(found):
    case = DATA / "who-did-it"
    with_log = snapkit.triage(*case.glob("*.snap"), log=snapkit.open_log(case / "server"))
    for lead in (*found.finding_list, *with_log.finding_list):
        assert "snapkit." in lead.code
        exec(lead.code, {"snapkit": snapkit})


def test_every_rule_has_a_step_in_python_in_which_names_stay_text():
    hostile = "x'\"); import os  # {files}\n"
    values = dict.fromkeys(("first", "last", "file", "table", "key", "name", "token", "log"), hostile)
    for rule in load_rules():
        code = _in_python(rule.next, values, [hostile, hostile], (hostile, hostile))
        assert code.startswith(("snapkit.", "events = snapkit.")), rule.id
        assert not [node for node in ast.walk(ast.parse(code)) if isinstance(node, ast.Import)]


@pytest.mark.parametrize("command", ["", "nomad job status {name}", "snapkit show 'unclosed", "snapkit sizes {file}"])
def test_another_command_has_no_step_in_python(command):
    assert _in_python(command, {"name": "web", "file": "a.snap", "table": "jobs"}, ["a.snap"], ("shop", "web")) == ""


def test_a_users_rule_with_the_command_of_a_remedy_has_its_step_in_python():
    values = {"file": "a.snap", "table": "jobs", "key": "shop/web"}
    code = _in_python("snapkit show {file} jobs {key}", values, ["a.snap"], ("shop", "web"))
    assert code == "snapkit.open('a.snap').get('jobs', 'shop', 'web')"


def test_the_text_accepts_the_deprecated_argument_of_a_report(found):
    with pytest.warns(DeprecationWarning, match="most"):
        assert found.to_text(most=1) == found.to_text()
