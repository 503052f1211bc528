"""Our patterns match alike on every supported Python. `.ci/lowest` runs this file on Debian's own.

Before 3.11.5, a possessive group keeps the text that its last, failed repetition has consumed. An atomic group gives
that text back, so write `(?>a|b)*+` instead of `(?:a|b)*+`.
"""

import ast
import re

import pytest

from snapkit._internal.schema import task_events
from snapkit.analysis.health import version_constraints
from snapkit.analysis.records import changed_fields
from snapkit.restore.objects import hcl_text
from tests.conftest import ROOT

POSSESSIVE_END = r"\)(?:[*+?]|\{[\d,]+\})\+"
#: An escape, a set of characters, or one end of a group.
TOKEN = re.compile(rf"\\.|\[(?:\\.|[^\]\\])+\]|\((?:\?>)?|{POSSESSIVE_END}|\)")


def has_faulty_group(pattern: str) -> bool:
    opened = []
    for token in TOKEN.findall(pattern):
        if token.startswith("("):
            opened.append(token)
        elif token.startswith(")") and opened and opened.pop() == "(" and token != ")":
            return True
    return False


def test_each_possessive_group_is_atomic() -> None:
    assert has_faulty_group(r"(?>a(?:[)]\))*+)")
    faulty = []
    for path in (ROOT / "snapkit").rglob("*.py"):
        source = path.read_text(encoding="utf-8")
        if not re.search(POSSESSIVE_END, source):
            continue
        for node in ast.walk(ast.parse(source)):
            parts = node.values if isinstance(node, ast.JoinedStr) else [node]
            if has_faulty_group("".join(str(part.value) for part in parts if isinstance(part, ast.Constant))):
                faulty.append(f"{path}:{node.lineno}")
    assert faulty == []


@pytest.mark.parametrize("message", ["could not log in with {}.", 'bad value "admin {}..."', "rejected {}. Try again"])
def test_a_secret_before_a_period_is_masked_in_a_task_event(message: str) -> None:
    task = {b"Name": b"main", b"Config": {b"args": [b"login admin Zx9Kq2mZp7Lw"]}}
    job = {b"ID": b"web", b"TaskGroups": [{b"Name": b"app", b"Tasks": [task]}]}
    shown = task_events._GroupFields(job, lambda value: "masked:0").hide(message.format("Zx9Kq2mZp7Lw"))
    assert "masked:0" in shown
    assert "Zx9K" not in shown


@pytest.mark.parametrize(
    ("pattern", "text", "expected"),
    [
        (task_events._WORD, "one.two. three", "one.two"),
        (hcl_text._INTERPOLATION, "${a{b", "${a"),
        (changed_fields._STEP, 'a"b', "a"),
        (version_constraints._VERSION, "1.2.", "1.2"),
    ],
)
def test_a_failed_repetition_consumes_nothing(pattern: re.Pattern[str], text: str, expected: str) -> None:
    assert pattern.match(text)[0] == expected
