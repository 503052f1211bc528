"""Writes the parts of the manual that list data of the package. Run `python docs/generate.py`."""

from __future__ import annotations

import sys
import tomllib
from collections.abc import Callable
from functools import partial
from importlib.resources import files
from pathlib import Path

from snapkit._internal.procedures import PROCEDURES
from snapkit._internal.remedies import advice_for
from snapkit.checks.registry import read_checks

DOCS = Path(__file__).parent
MARK = "<!-- docs/generate.py writes the rest of this page"
MAX_REPEATED = 40  # characters. Longer advice stands once, and other checks refer to it


def with_links(text: str, directory: str) -> str:
    """Replace the path of each procedure with a link. `directory` leads from the page to docs/."""
    for procedure in PROCEDURES.values():
        target = directory + procedure.page.removeprefix("docs/")
        text = text.replace(procedure.page, f"[{procedure.title}]({target})")
    return text


@advice_for("command")
def check_tables(package: str) -> str:
    """Return a heading and a table for each section in the `checks.toml` of a package.

    The key `manual` replaces the advice of a check whose findings choose their own.
    """
    text = files(package).joinpath("checks.toml").read_text(encoding="utf-8")
    checks = read_checks(package)
    lines = []
    first_ids: dict[str, str] = {}  # advice -> the first check that gives it
    for section in tomllib.loads(text)["section"]:
        lines += ["", f"## {section['heading']}", ""]
        lines += ["| ID | severity | finding | what to do |", "| --- | --- | --- | --- |"]
        for check in section["check"]:
            advice = check.get("manual") or with_links(checks[check["id"]].advice, "../")
            first_id = first_ids.setdefault(advice, check["id"])
            if first_id != check["id"] and len(advice) > MAX_REPEATED:
                advice = f"See `{first_id}`."
            lines.append(f"| `{check['id']}` | {check['severity']} | {check['title']} | {advice} |")
    return "\n".join(lines) + "\n"


def rule_tables() -> str:
    """Return the rules of triage with their tested examples, and the indicators."""
    sys.path.append(str(DOCS.parent))
    from snapkit.analysis.indicators.definitions import INDICATORS
    from snapkit.investigate.triage import load_rules
    from tests.investigate.triage.examples import EXAMPLES

    lines = []
    for level in ("error", "warning", "note"):
        lines += ["", f"## {level.title()}s", "", "| ID | finding | example |", "| --- | --- | --- |"]
        for rule in (each for each in load_rules() if each.level == level):
            (text, *_), _near_miss = EXAMPLES[rule.id]
            example = text.replace("|", r"\|")
            lines.append(f"| `{rule.id}` | {rule.title} | {example} |")
    lines += ["", "## Indicators", "", "| ID | meaning |", "| --- | --- |"]
    lines += [f"| `{id_}` | {meaning.format(field='FIELD', value='VALUE')} |" for id_, meaning in INDICATORS.items()]
    return "\n".join(lines) + "\n"


def python_reference() -> str:
    """Return the entries of the Python reference."""
    sys.path.append(str(DOCS.parent))
    from docs.python_reference import python_entries

    return python_entries()


def command_reference() -> str:
    """Return the arguments and options of each command."""
    sys.path.append(str(DOCS.parent))
    from docs.command_reference import command_entries

    return command_entries()


#: For each page, the function that returns what follows the line with `MARK`.
PAGES: dict[str, Callable[[], str]] = {
    "reference/checks.md": partial(check_tables, "snapkit.checks"),
    "reference/options.md": command_reference,
    "reference/preflight.md": partial(check_tables, "snapkit.restore"),
    "reference/python.md": python_reference,
    "reference/triage-rules.md": rule_tables,
}


def generated(page: str) -> str:
    """Return the page as it should be."""
    text = (DOCS / page).read_text(encoding="utf-8")
    end_of_mark = text.index("\n", text.index(MARK)) + 1
    return text[:end_of_mark] + PAGES[page]()


if __name__ == "__main__":
    for name in PAGES:
        (DOCS / name).write_text(generated(name), encoding="utf-8")
