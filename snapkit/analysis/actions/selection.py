"""Restricts the search for actions to some objects, so that the history of one object does not analyze all others."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from snapkit.analysis.records.packed import Key
from snapkit.snapshot.ids import job_of_run


class Selection(NamedTuple):
    """Some objects of one table. By default, all objects of all tables."""

    table: str | None = None
    matches: Callable[[Key], bool] | None = None  # a predicate on the keys of the table

    def has_table(self, table: str) -> bool:
        """Whether objects of a table may be selected."""
        return self.table in (None, table)

    def has(self, table: str, key: Key) -> bool:
        """Whether an object is selected."""
        return self.has_table(table) and (self.matches is None or self.matches(key))

    def has_job(self, key: Key) -> bool:
        """Whether a key starts with the namespace and ID of a selected job, or of one of its child jobs."""
        if self.table is None or self.has("jobs", key[:2]):
            return True
        return self.has("jobs", (key[0], job_of_run(str(key[1]))))


ALL = Selection()
