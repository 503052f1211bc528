"""Finds the commands of a section of the manual."""

import re

from tests.conftest import ROOT
from tests.support.snippets import blocks

PAGE = ROOT / "docs" / "on-call.md"


def section(anchor):
    """Return the text under a heading, up to the next heading."""
    _, *parts = re.split(r"^#+ (.*)\n", PAGE.read_text(encoding="utf-8"), flags=re.M)
    for title, text in zip(parts[::2], parts[1::2], strict=True):
        if re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-") == anchor:
            return text
    raise AssertionError(f"{PAGE.name} has no section #{anchor}")


def pastes(anchor):
    """Return what a reader copies from each block of a section: all of it, or the command after its prompt."""
    found = []
    for block in blocks(section(anchor)):
        text = block.text.strip()
        if text.startswith("$ "):
            text = text.splitlines()[0].removeprefix("$ ")
        found.append(text)
    return found
