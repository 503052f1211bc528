"""Advice is data: the library names a remedy, and `remedies.toml` spells it for each front end."""

import ast
import re
import string
import tomllib

import pytest

from snapkit.checks.registry import CHECKS as VERIFY_CHECKS
from snapkit.remedies import REMEDIES, advice_for, remedy
from snapkit.restore.wording import CHECKS

from .conftest import ROOT

PACKAGE = ROOT / "snapkit"
OPTION = re.compile(r"(?<![\w(-])--[a-z]")
#: Front ends, the report's captions that repeat its commands, and patterns for text in snapshots.
NO_ADVICE = (
    "cli/",
    "compat/",
    "jupyter/wizard.py",
    "overview/sections.py",
    "analysis/triage/scripts.py",
    "redact/",
    "schema/",
)
#: Options of other programs.
FOREIGN = re.compile(r"\b(?:curl|chown|gpg)\b|^--lazy$")


def placeholders(spelling):
    return {name for _, name, _, _ in string.Formatter().parse(spelling) if name}


@pytest.fixture(scope="module")
def modules():
    return {str(file.relative_to(PACKAGE)): ast.parse(file.read_bytes()) for file in PACKAGE.rglob("*.py")}


def strings(tree):
    """Yield the string literals of a module, without its docstrings."""
    docstrings = {node.value for node in ast.walk(tree) if isinstance(node, ast.Expr)}
    for node in ast.walk(tree):
        if isinstance(node, ast.Constant) and isinstance(node.value, str) and node not in docstrings:
            yield node.value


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


def test_only_the_table_spells_options(modules):
    texts = [(name, text) for name, tree in modules.items() if not name.startswith(NO_ADVICE) for text in strings(tree)]
    for file in PACKAGE.rglob("checks.toml"):
        sections = tomllib.loads(file.read_text(encoding="utf-8"))["section"]
        texts += [(check["id"], check["advice"]) for section in sections for check in section["check"]]
    assert [(name, text) for name, text in texts if OPTION.search(text) and not FOREIGN.search(text)] == []
