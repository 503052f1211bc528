"""Every link from a message, a notebook or a stored file leads to its passage in the manual."""

import re

import pytest

from tests.conftest import ROOT
from tests.support.manual_links import anchors, message_links, notebook_cells, notebook_links, stored_links
from tests.support.recipes import read_page


def is_in_manual(link):
    name, _, anchor = link.partition("#")
    page = ROOT / "docs" / name
    if not page.is_file():
        return False
    text = page.read_text(encoding="utf-8")
    return not anchor or anchor in anchors(text) or f'<a id="{anchor}">' in text


@pytest.mark.parametrize(
    ("collect", "example"),
    [
        (message_links, "reference/restore.md#a-job-stays-down"),  # only an argument of `manual_page()`
        (notebook_links, "reference/restore.md#raise-the-raft-index"),
        (stored_links, "on-call.md#a-client-does-not-connect"),  # only inside an archive
    ],
)
def test_each_link_leads_to_a_page_and_its_anchor(collect, example):
    assert example in collect()
    assert sorted(link for link in collect() if not is_in_manual(link)) == []


def test_each_link_of_a_markdown_cell_starts_from_the_notebook_s_directory():
    for path, cell in notebook_cells():
        if cell["cell_type"] == "markdown":
            for name in re.findall(r"\]\(([\w./-]+\.md)[#)]", "".join(cell["source"])):
                assert (path.parent / name).is_file(), f"{path.name}: {name}"


@pytest.mark.parametrize("anchor", ["save-the-sticky-data", "put-the-sticky-data-back", "a-client-does-not-connect"])
def test_an_anchor_for_old_plans_is_in_the_row_that_leads_to_its_section(anchor):
    [row] = [line for line in read_page("on-call").splitlines() if f'<a id="{anchor}">' in line]
    assert f".md#{anchor})" in row
