"""Writes the parts of the manual that list data of the package. Run `python docs/generate.py`."""

from __future__ import annotations

import tomllib
from collections.abc import Callable
from functools import partial
from importlib.resources import files
from pathlib import Path

DOCS = Path(__file__).parent
MARK = "<!-- docs/generate.py writes the rest of this page"


def check_tables(package: str) -> str:
    """Return a heading and a table for each section in the `checks.toml` of a package."""
    text = files(package).joinpath("checks.toml").read_text(encoding="utf-8")
    lines = []
    for section in tomllib.loads(text)["section"]:
        lines += ["", f"## {section['heading']}", ""]
        lines += ["| ID | severity | finding | what to do |", "| --- | --- | --- | --- |"]
        lines += ["| `{id}` | {severity} | {title} | {advice} |".format(**check) for check in section["check"]]
    return "\n".join(lines) + "\n"


#: For each page, the function that returns what follows the line with `MARK`.
PAGES: dict[str, Callable[[], str]] = {
    "checks.md": partial(check_tables, "snapkit.checks"),
    "preflight.md": partial(check_tables, "snapkit.restore"),
}


def generated(page: str) -> str:
    """Return the page as it should be."""
    text = (DOCS / page).read_text(encoding="utf-8")
    end_of_mark = text.index("\n", text.index(MARK)) + 1
    return text[:end_of_mark] + PAGES[page]()


if __name__ == "__main__":
    for name in PAGES:
        (DOCS / name).write_text(generated(name), encoding="utf-8")
