"""Numbers the formats in which snapkit stores data, so that each later release can open it.

To change a format, raise its number here, and add the function that turns content of the old number into that of the
new one. `tests/released/` has a small file of each number.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

from snapkit.errors import SnapshotError

Migration = Callable[[Any], Any]


@dataclass(frozen=True)
class Format:
    """A format of stored data."""

    name: str  # its name, as in `snapkit.journal/1`
    number: int = 1  # the number that snapkit writes
    #: For each earlier number, the function that returns the content in the form of the next number.
    migrations: Mapping[int, Migration] = field(default_factory=dict)

    @property
    def schema(self) -> str:
        """The text by which a file says what it is, such as `snapkit.journal/1`."""
        return f"snapkit.{self.name}/{self.number}"

    def number_of(self, schema: object) -> int | None:
        """Return the number in the `schema` of a file. None: the file has another format."""
        if match := re.fullmatch(rf"snapkit\.{self.name}/([1-9]\d{{0,5}})", str(schema)):
            return int(match[1])
        return None

    def upgrade(self, content: Any, number: int, place: str) -> Any:
        """Return content of an earlier number in today's form. Content of today's number is returned as it is."""
        self.require_known(number, place)
        for earlier in range(number, self.number):
            content = self.migrations[earlier](content)
        return content

    def require_known(self, number: int, place: str) -> None:
        """Raise SnapshotError if a newer snapkit wrote this."""
        if number > self.number:
            message = f"A newer snapkit wrote this {self.name}: its format has number {number}."
            raise SnapshotError(message, place, f"Update snapkit. This version knows the numbers up to {self.number}.")


#: The entries of `verify --evidence`. In number 1, each was a file, and did not have the relative paths of snapshots.
EVIDENCE = Format("evidence", 2, {1: lambda entries: entries})
AUDIT = Format("audit")  # the audit log of writes by people
CASE = Format("case")  # the notes about an incident
JOURNAL = Format("journal")  # the steps of a restore
PLAN = Format("plan")  # the plan of a restore
#: The backups in the store of `fleet`. Before number 1, the store was a folder of Parquet files: `fleet/upgrade.py`
#: converts them. Number 1 has the same tables, but other values are masked: `fleet/old_masks.py` converts these.
STORE = Format("store", 2, {1: lambda tables: tables})
#: The problems that `fleet check` reported. Number 1 was only the list.
REPORTED = Format("reported", 2, {1: lambda problems: {"problems": problems}})
#: The progress of somebody who takes the course.
COURSE = Format("course")
#: How `redact` derives replacements from a key. Number 1 is still there: it gives other ones for UUIDs, and replaces
#: keywords that a valid job needs.
REPLACEMENTS = Format("replacements", 2)
