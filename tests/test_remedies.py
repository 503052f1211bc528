"""Advice is data: the library names a remedy, and `remedies.toml` spells it for each front end."""

import ast
import re
import string

import pytest

from snapkit.checks.registry import CHECKS as VERIFY_CHECKS
from snapkit.remedies import REMEDIES, advice_for, remedy
from snapkit.restore.wording import CHECKS

from .conftest import ROOT

PACKAGE = ROOT / "snapkit"
OPTION = re.compile(r"(?<![\w(-])--[a-z]")


def placeholders(spelling):
    return {name for _, name, _, _ in string.Formatter().parse(spelling) if name}


@pytest.fixture(scope="module")
def modules():
    return {str(file.relative_to(PACKAGE)): ast.parse(file.read_bytes()) for file in PACKAGE.rglob("*.py")}


def test_each_call_names_a_remedy_and_gives_its_values(modules):
    calls = [node for tree in modules.values() for node in ast.walk(tree) if isinstance(node, ast.Call)]
    calls = [call for call in calls if getattr(call.func, "id", "") == "remedy"]
    calls = [call for call in calls if isinstance(call.args[0], ast.Constant)]
    assert calls
    for call in calls:
        name = call.args[0].value
        given = {keyword.arg for keyword in call.keywords}
        needed = {value for spelling in REMEDIES[name].values() for value in placeholders(spelling)}
        assert given == needed, name


@pytest.mark.parametrize("front_end", ["runbook", "wizard"])
def test_the_advice_about_a_restore_has_options_only_in_whole_commands(front_end):
    with advice_for(front_end):
        texts = [check.advice for check in (*CHECKS.values(), *VERIFY_CHECKS.values())]
    without_commands = [re.sub("`(?:snapkit|nomad) [^`]*`", "", text) for text in texts]
    assert [text for text in without_commands if OPTION.search(text) or "{" in text] == []


def test_each_front_end_has_its_own_sentence():
    check = CHECKS["check.job-lost"]
    with advice_for("runbook"):
        assert check.finding("shop/web", "").advice == "To restart the job, run this cell again and confirm"
        with advice_for("wizard"):
            assert check.advice == "Click “Restart jobs that are not running”"
    assert check.advice == "Restart the job with `snapkit restore --resume JOURNAL --restart-lost`"


def test_a_value_stays_text():
    with advice_for("runbook"):
        assert (
            remedy("restart_job", job="{resume} --rollback") == "add `{resume} --rollback` to the parameter `restart`"
        )
