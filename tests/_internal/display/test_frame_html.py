"""Tables of pandas in a notebook: text is on the left, numbers are on the right."""

from __future__ import annotations

import re
import subprocess
import sys

import pandas as pd

import snapkit
from snapkit._internal.display.frame_html import to_html
from tests.conftest import path_of


def test_only_columns_of_text_are_on_the_left() -> None:
    jobs = snapkit.open(path_of("v2.0.5/monday")).jobs[["Type", "Priority", "Status"]]
    html = jobs._repr_html_() or ""
    assert 'class="dataframe snapkit-2-1-3"' in html
    assert re.findall(r"td:nth-of-type\((\d)\)", html) == ["1", "3"]
    assert re.findall(r"th:nth-of-type\((\d)\)", html) == ["3", "5"], "two more, for the index"
    with pd.option_context("display.max_columns", 2):
        assert "snapkit" not in (to_html(jobs) or ""), "a column is left out"


def test_long_texts_are_cut_only_where_the_user_wants_it() -> None:
    messages = pd.DataFrame({"Message": ["word " * 20]})
    assert "..." not in (to_html(messages) or "")
    with pd.option_context("display.max_colwidth", 20):
        assert "..." in (to_html(messages) or "")


def test_a_table_of_two_columns_has_room_for_long_sentences() -> None:
    reasons = pd.DataFrame({"Name": ["web"], "Reason": ["word " * 300 + "last"]})
    assert "word last" in (to_html(reasons) or "")
    assert "word last" not in (to_html(reasons.assign(Kind="job")) or "")


def test_importing_snapkit_in_a_kernel_leaves_other_frames_alone() -> None:
    program = """
import ipykernel, pandas
from IPython.core.interactiveshell import InteractiveShell
formatter = InteractiveShell.instance().display_formatter
formatter.active_types = ["text/html"]
frame = pandas.DataFrame({"Text": ["word " * 20]})
before = formatter.format(frame)
import snapkit
assert "<table" in before[0]["text/html"] and formatter.format(frame) == before
"""
    subprocess.run([sys.executable, "-c", program], check=True)
