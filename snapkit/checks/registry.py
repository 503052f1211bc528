"""Registers the checks of verify. Their titles and advice are in checks.toml."""

from __future__ import annotations

import tomllib
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from importlib.resources import files
from typing import TYPE_CHECKING, TypeAlias

from snapkit._internal.manual import with_manual_paths
from snapkit._internal.procedures import PROCEDURES
from snapkit._internal.remedies import with_remedies
from snapkit.findings import LEVELS as LEVELS
from snapkit.findings import Finding, Severity, TotalFinding
from snapkit.findings import PlaceAndMessage as PlaceAndMessage

if TYPE_CHECKING:
    from snapkit.checks.check_input import CheckInput

#: A function that yields the location and the message of each finding, and optionally its own advice.
Run: TypeAlias = "Callable[[CheckInput], Iterator[PlaceAndMessage | tuple[str, str, str]]]"
#: The names of columns, by table.
Columns: TypeAlias = Mapping[str, Sequence[str]]

REHEARSAL = "rehearsal"  # the level of checks that need a real server: restore/rehearse.py
DIRECTORY = "directory"  # the level of the checks of a server's data directory: server/data_directory.py


@dataclass(frozen=True, slots=True)
class Check:
    """A check of `snapkit verify`."""

    id: str  # the ID, such as `state.order`. It never changes, because scripts use it
    severity: Severity  # the severity of the findings
    level: str  # one of `LEVELS`, `DIRECTORY` or `REHEARSAL`
    title: str  # the problem, as a sentence
    advice_template: str  # what to do about it, as a sentence with the names of remedies in braces. May be empty
    run: Run | None = None  # the function that yields the findings. None if the problem is found while the file is read
    #: The columns that the function reads, by table. Key fields, CreateIndex and ModifyIndex are always available.
    columns: Columns = field(default_factory=dict)

    @property
    def advice(self) -> str:
        """What to do about it, spelled for the current front end."""
        return with_remedies(self.advice_template)

    def finding(self, place: str, message: str, advice: str = "", severity: Severity | None = None) -> Finding:
        """Return a finding, with the advice and severity of the check unless others are given."""
        return Finding(self.id, severity or self.severity, place, message, advice or with_manual_paths(self.advice))

    def total_finding(self, count: int, *, listed: int, is_exact: bool = True) -> Finding:
        """Return the finding that ends a truncated list, and has the total. An inexact count is a lower bound."""
        return TotalFinding.of(self.finding("", ""), count, listed, is_exact=is_exact)


def read_checks(package: str) -> dict[str, Check]:
    """Return the checks in the `checks.toml` of a package, by ID."""
    text = files(package).joinpath("checks.toml").read_text(encoding="utf-8")
    checks = {}
    for section in tomllib.loads(text)["section"]:
        for row in section["check"]:
            advice = row.get("advice", "")
            if "procedure" in row:
                advice = f"{advice} Follow {PROCEDURES[row['procedure']].page}.".lstrip()
            checks[row["id"]] = Check(row["id"], row["severity"], section["level"], row["title"], advice)
    return checks


#: All checks of `verify`, by ID.
CHECKS = read_checks(__package__)


def check(check_id: str, columns: Columns | None = None, *, level: str = "") -> Callable[[Run], Run]:
    """Register the function of a check. See `Check` for the columns. The default of `level` is that of the section."""
    if check_id not in CHECKS:
        raise LookupError(f"checks.toml has no entry for the check {check_id}.")
    registered = CHECKS[check_id]

    def register(run: Run) -> Run:
        CHECKS[check_id] = replace(registered, run=run, columns=columns or {}, level=level or registered.level)
        return run

    return register


def columns_of(levels: Sequence[str], *, has_target: bool = True) -> dict[str, set[str]]:
    """Return the columns that the checks of some levels read, by table. Some checks only run for a target."""
    columns: dict[str, set[str]] = {}
    for registered in CHECKS.values():
        if registered.level in levels and (has_target or not registered.id.startswith("target.")):
            for table, names in registered.columns.items():
                columns.setdefault(table, set()).update(names)
    return columns
