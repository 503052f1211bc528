"""Builds the rows of `rights()`: one for each holder, name, capability and policy.

Thousands of tokens in hundreds of namespaces have millions of rows. So Python lists only three small tables, which
pandas then joins: the holders, the names that each set of policies covers, and the capabilities of each rule.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

import pandas as pd

from snapkit._internal.display.dataframe import STR
from snapkit._internal.display.dates import format_timestamp
from snapkit._internal.display.frames import own_frame
from snapkit.analysis.access.holder_permissions import Access
from snapkit.analysis.access.holders import Holder

SUBJECT_COLUMNS = ["Kind", "ID", "Subject", "Valid"]
RIGHT_COLUMNS = ["Scope", "Name", "Path", "Rule", "Capability", "Policy", "Via", "Problem"]


def rights_table(access: Access, holders: Sequence[Holder], *, expands_management: bool) -> pd.DataFrame:
    """Return the permissions of holders. `expands_management` lists each one that management access includes."""
    rows = _SharedRows(access, expands_management)
    subjects = []
    for holder in holders:
        validity = holder.validity(access.holders.now)
        subjects.append((*holder.subject, holder.name, validity, _note(holder, validity), rows.add(holder)))

    frame = _numbered_frame([*SUBJECT_COLUMNS, "Note"], ["Set"], subjects)
    names = _numbered_frame(["Scope", "Name", "Path", "Rule", "Problem"], ["Set", "Grant"], rows.names)
    frame = frame[frame["Set"].isin(names["Set"])].merge(names, how="left", on="Set")  # A left join keeps the order.
    has_note = (frame["Note"] != "") & ~frame["Scope"].isin(["policy", "role"])
    noted = (frame["Note"][has_note] + "; " + frame["Problem"][has_note]).str.removesuffix("; ")
    frame.loc[has_note, "Problem"] = noted
    grants = _numbered_frame(["Capability", "Policy", "Via"], ["Grant"], rows.grants)
    frame = frame.drop(columns=["Note", "Set"]).merge(grants, how="left", on="Grant")
    return own_frame(frame[[*SUBJECT_COLUMNS, *RIGHT_COLUMNS]])


def _note(holder: Holder, validity: str) -> str:
    if validity == "expired":
        return f"the token expired at {format_timestamp(holder.expires)}"
    if validity == "not yet":
        return f"the token was created at {format_timestamp(holder.created)}"
    return holder.note


def _numbered_frame(texts: Sequence[str], numbers: Sequence[str], rows: Sequence[tuple[Any, ...]]) -> pd.DataFrame:
    """Return rows that have text, and then the numbers by which they are joined."""
    dtypes = dict.fromkeys(texts, STR) | dict.fromkeys(numbers, "int64")
    return pd.DataFrame(rows, columns=list(dtypes), dtype=object).astype(dtypes)


class _SharedRows:
    """The rows that all holders with the same policies and roles have in common."""

    def __init__(self, access: Access, expands_management: bool) -> None:
        self._access = access
        self._expands_management = expands_management
        self._sets: dict[object, int] = {}
        self.names: list[tuple[str, str, str, str, str, int, int]] = []  # with the numbers of the set and the grant
        self.grants: list[tuple[str, str, str, int]] = []  # a grant's number is the position of its first row

    def add(self, holder: Holder) -> int:
        """Add the rows of a holder unless they are known, and return the number of its set of policies."""
        policies = tuple((name, *sources) for name, sources in holder.policies.items())
        key = (holder.subject.kind, holder.management, policies, tuple(holder.lost), tuple(holder.templates))
        if key not in self._sets:
            number = self._sets[key] = len(self._sets)
            self.names += self._name_rows(holder, number)
        return self._sets[key]

    def _name_rows(self, holder: Holder, number: int) -> Iterator[tuple[str, str, str, str, str, int, int]]:
        access = self._access
        is_expanded = self._expands_management and holder.management
        grants: dict[tuple[str, str, str], int] = {}  # Many names can have the same rule.
        for scope, name, path, pattern, policies in access.all_rules() if is_expanded else access.rules(holder):
            rule = scope, pattern, path
            if rule not in grants:
                granted = [
                    (capability, each, holder.via(each)) for capability in policies for each in policies[capability]
                ]
                grants[rule] = self._add_grant(granted)
            yield scope, name, path, pattern, access.missing_name(scope, name), number, grants[rule]
        for problem in access.problems(holder):
            policy = problem.name if problem.scope == "policy" else ""
            grant = self._add_grant([(problem.capability, policy, ", ".join(problem.via))])
            yield problem.scope, problem.name, "", "", problem.text, number, grant

    def _add_grant(self, rows: Sequence[tuple[str, str, str]]) -> int:
        number = len(self.grants)
        self.grants += [(*row, number) for row in rows]
        return number
