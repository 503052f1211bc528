"""Nomad's filter expressions. test_differential.py compares them with a real server."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from snapkit.emulator.filters import FilterError, Matcher

ITEM: dict[str, Any] = {
    "ID": "web-1",
    "Status": "running",
    "Priority": 50,
    "Stop": False,
    "Meta": {"owner": "storefront", "a.b": "dotted"},
    "Tags": ["public", "v1"],
    "Datacenters": [],
    "Nothing": None,
    "TaskGroups": [{"Name": "front", "Count": 2}, {"Name": "cache", "Count": 1}],
}


@pytest.mark.parametrize(
    ("expression", "matches"),
    [
        ('Status == "running"', True),
        ("Status == running", True),
        ('Status=="running"', True),
        ('Status != "running"', False),
        ("Priority == 50", True),
        ('Priority == "0x32"', True),
        ("Stop == false", True),
        ("Stop == T", False),
        ('Meta.owner == "storefront"', True),
        ('Meta["a.b"] == "dotted"', True),
        ('"/Meta/owner" == storefront', True),
        ('Meta.none == ""', False),
        ('Meta.none != "x"', True),
        ("Meta.none is empty", True),
        ('"public" in Tags', True),
        ('"private" not in Tags', True),
        ('Tags contains "v1"', True),
        ('Tags not contains "v1"', False),
        ('ID contains "web"', True),
        ('"owner" in Meta', True),
        ("Datacenters is empty", True),
        ("Tags is not empty", True),
        ("Nothing is nil", True),
        ("Tags is not nil", True),
        ('ID matches "^web-[0-9]$"', True),
        ("ID matches `^web`", True),
        ('ID not matches "^db"', True),
        ('not Status == "running"', False),
        ("not not Stop == false", True),
        ('Status == "dead" or ID == "web-1"', True),
        ('Status == "dead" or Status == "running" and Priority == 60', False),
        ('(Status == "dead" or Status == "running") and Priority == 50', True),
        ("not (Stop == true or Priority == 1)", True),
        ('TaskGroups.1.Name == "cache"', True),
        ("any TaskGroups as g { g.Count == 2 }", True),
        ("all TaskGroups as g { g.Count == 2 }", False),
        ("any TaskGroups as i, _ { i == 1 }", True),
        ('any Meta as k, v { k == "owner" and v == "storefront" }', True),
        ('Status == "dead" or any TaskGroups as _, g { g.Name == "front" }', True),
        ('Status == "a\\x62"', False),
    ],
)
def test_expressions_match_the_right_items(expression: str, matches: bool) -> None:
    assert Matcher(expression)(ITEM) is matches


@pytest.mark.parametrize(
    "expression",
    ["", "Status", "Status ==", '== "x"', '(Status == "x"', 'Status == "x")', 'Status == "x" "y"', 'ID matches "("',
     'Status = "x"', 'Status == "x', "(" * 200 + 'a == "b"' + ")" * 200, "not " * 200 + 'a == "b"', "Status == a-b",
     'Status == "\\q"', 'Missing == ""', "Missing.deeper == x", "Nothing is empty", '"5" in Priority',
     'ID matches "(?=w)"', "any TaskGroups as g { g.Count == 1 } or Stop == true", "Priority == 1.5",
     "any Priority as p { p == 1 }"],
)  # fmt: skip
def test_invalid_expressions_are_refused(expression: str) -> None:
    with pytest.raises(FilterError):
        Matcher(expression)(ITEM)


def test_an_unknown_field_is_an_error_but_a_missing_value_is_empty() -> None:
    assert Matcher('ParentID == ""', "Job")({"ID": "x"})
    assert Matcher("Meta is empty", "Job")({"ID": "x", "Meta": None})
    with pytest.raises(FilterError, match='couldn\'t find key: struct field with name "Parent"'):
        Matcher('Parent == ""', "Job")({"ID": "x"})


def test_an_error_quotes_letters_as_they_are() -> None:
    with pytest.raises(FilterError, match=r'strconv\.ParseBool: parsing "jä": invalid syntax'):
        Matcher('Stop == "jä"')(ITEM)


@given(st.text(alphabet='aS("`)[].=!\\ \tnotinorandcontainsmatches{},_as', max_size=40))
@example("a" * 40)
@example("any a as a { a == 1 }")
def test_any_text_is_an_expression_or_an_error(text: str) -> None:
    try:
        matches = Matcher(text)
        assert matches(ITEM) in (True, False)
    except FilterError as error:
        assert error.message  # noqa: PT017


@pytest.mark.parametrize("text", ["(" * 49 + "a", '("' * 30, "not " * 40, "a[" * 500, "a." * 500, "(a == 1 or " * 45])
def test_nested_parentheses_take_no_time(text: str) -> None:
    """A backtracking parser would need twice the time for each parenthesis, and never end."""
    with pytest.raises(FilterError):
        Matcher(text)


@pytest.mark.parametrize("word", ["or", "and"])
def test_hundreds_of_comparisons_can_be_joined(word: str) -> None:
    """Programs write such filters. A recursive parser would raise a RecursionError."""
    same = 'ID == "web-1"'
    assert Matcher(f" {word} ".join([same] * 1_000))(ITEM)
    assert Matcher(f" {word} ".join([*['ID == "x"'] * 1_000, same]))(ITEM) is (word == "or")


def test_a_regular_expression_takes_linear_time() -> None:
    """Python's own implementation would try about 2 ** 40 ways."""
    assert not Matcher('ID matches "^((([a-z-]+)+)+)+[0-9]$"')({"ID": "a" * 40})


def test_nested_collections_have_a_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each level multiplies the number of elements."""
    monkeypatch.setattr("snapkit.emulator.filter_comparisons.MAX_ELEMENTS", 10_000)
    levels = "".join(f"any TaskGroups as g{i} {{ " for i in range(40))
    with pytest.raises(FilterError, match="more than 10,000 elements"):
        Matcher(f"{levels} ID == x {' }' * 40}")(ITEM)
