"""Each public result has a short repr: a notebook stores it, and a terminal prints it."""

import inspect
import re
from pkgutil import resolve_name

import pytest

import snapkit
from tests.conftest import DATA
from tests.support.reference import documented_names
from tests.support.results import RESULTS, names_in

MAX_LENGTH = 300


@pytest.fixture(scope="module")
def names(tmp_path_factory):
    with names_in(tmp_path_factory.mktemp("reprs")) as names:
        yield names


@pytest.mark.parametrize("expression", RESULTS)
def test_a_result_has_a_short_repr_without_secrets(expression, names):
    text = repr(eval(expression, names)).replace(str(DATA), "data")
    assert len(text) <= MAX_LENGTH
    assert not re.search(r"\n| at 0x|\\x[0-9a-f]{2}", text)
    assert names["cluster"].token not in text


def test_no_documented_class_has_the_repr_of_object():
    without_repr = []
    for name in documented_names():
        value = resolve_name(name)
        if inspect.isclass(value) and value.__repr__ is object.__repr__:
            without_repr.append(name)
    assert without_repr == []


@pytest.mark.parametrize("expression", ["snapkit.verify(week[0])", "snapkit.compare(a, b)", "snapkit.triage(a, b)"])
def test_a_result_that_programs_log_prints_one_line_with_the_way_to_its_text(expression, names):
    [line] = str(eval(expression, names)).splitlines()
    assert ".to_text()" in line


def test_a_check_of_backups_shows_its_report(names):
    check = snapkit.check_backups(names["catalog"])
    assert "tuesday.snap" in str(check)
    assert "tuesday.snap" in check._repr_html_()
