"""Reads the Python reference."""

import re

from tests.conftest import ROOT


def documented_names() -> list[str]:
    """Return the path of each function and class on the page, such as `snapkit.verify`."""
    page = (ROOT / "docs/reference/python.md").read_text(encoding="utf-8")
    return re.findall(r"^### (snapkit[\w.]+)", page, re.M)
