"""Finds a section of the manual."""

import re

from tests.conftest import ROOT

PAGES = (ROOT / "docs" / "restore-new-servers.md", ROOT / "docs" / "sticky-data.md")


def section(anchor):
    """Return the text under a heading, up to the next heading."""
    pages = "".join(page.read_text(encoding="utf-8") for page in PAGES)
    _, *parts = re.split(r"^#+ (.*)\n", pages, flags=re.M)
    for title, text in zip(parts[::2], parts[1::2], strict=True):
        if re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-") == anchor:
            return text
    raise AssertionError(f"the manual has no section #{anchor}")
