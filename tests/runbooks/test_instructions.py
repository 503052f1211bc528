"""A runbook has its warning, and its instructions can be followed as they are written."""

import ast
import re

import nbformat
import pytest

from ..conftest import ROOT
from .running import RUNBOOKS, run_cells

NOTEBOOKS = {path.stem: nbformat.read(path, 4).cells for path in sorted(RUNBOOKS.glob("*.ipynb"))}
SETS_A_PARAMETER = re.compile(r"\b[Ss]et (the parameter )?`[a-z_{}.]+( = \w+)?`|\b[Aa]dd [^.]* to `[a-z_]+`")


@pytest.mark.parametrize("name", NOTEBOOKS)
def test_the_introduction_has_one_warning(name):
    visible = NOTEBOOKS[name][0].source.partition("<details>")[0]
    _title, _purpose, warning, *_ = visible.strip().split("\n\n")
    assert re.findall(r"(?m)^\*\*.*", visible) == [warning]


@pytest.mark.runs("ci", cases=2)
@pytest.mark.parametrize("name", NOTEBOOKS)
def test_each_step_of_the_summary_is_a_heading(name):
    run = run_cells(name)
    text = "\n".join(cell.source for cell in NOTEBOOKS[name])
    assert re.findall(r"(?m)^## (?:\d+\. )?(.*)", text) == [*run.verdicts, "Summary"]


@pytest.mark.parametrize("name", NOTEBOOKS)
def test_a_step_with_a_confirmation_says_how_to_get_its_prompt_back(name):
    for cell in NOTEBOOKS[name]:
        if re.search("after you (confirm|type)|another confirmation", cell.source):
            assert "interrupt the kernel" in cell.source


def test_advice_to_change_a_parameter_says_to_run_all_cells():
    """A run reads most parameters once, so a single step would go on with the old value."""
    texts = []
    for cells in NOTEBOOKS.values():
        for cell in cells:
            texts += cell.source.splitlines()
    for path in [*ROOT.glob("snapkit/runbooks/**/*.py"), ROOT / "snapkit/restore/newest_backup_of_cluster.py"]:
        nodes = list(ast.walk(ast.parse(path.read_text("utf-8"))))
        parts = {part for node in nodes if isinstance(node, ast.JoinedStr) for part in node.values}
        docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
        strings = [node for node in nodes if isinstance(node, ast.Constant | ast.JoinedStr)]
        texts += [ast.unparse(node) for node in strings if node not in parts and node not in docstrings]
    assert [text for text in texts if SETS_A_PARAMETER.search(text) and "all cells" not in text] == []
