"""The display of `why()` in a notebook. `tests/investigate/triage/test_notebook_view.py` has that of triage."""

from dataclasses import replace

import pytest

import snapkit
from tests.conftest import DATA
from tests.support.html_tables import Page


@pytest.fixture(scope="module")
def explanation():
    return snapkit.why("checkout", *(DATA / "outage").glob("*.snap"))


def without_style(result):
    """Return the display as an untrusted notebook shows it."""
    return Page(result._repr_html_().partition("</style>")[2])


def test_the_answer_comes_first_and_the_command_is_whole(explanation):
    page = without_style(explanation)
    assert page.text.strip().startswith("Job checkout is down because policy checkout-db no longer allows")
    assert page.text.index(explanation.command) < page.text.index("Snapshot times")


def test_the_picture_is_a_table_of_words(explanation):
    names, states = without_style(explanation).tables["The job in each snapshot"]
    assert names[1] == "monday 07:19:20"
    assert states[1:] == ["healthy", "◆ healthy", "healthy", "◇ down", "down"]


def test_text_from_a_snapshot_stays_text(explanation):
    markup = "<img src=x>"
    page = without_style(replace(explanation, job=markup, symptoms=[markup], advice=markup, command=markup))
    assert not page.all("img")
    assert page.text.count(markup) >= 4
