"""The timeline of an incident: every attempt of a step, and every confirmation."""

from __future__ import annotations

import json
from contextlib import suppress
from dataclasses import asdict, dataclass, fields
from pathlib import Path

from snapkit.errors import SourceError
from snapkit.files import open_regular
from snapkit.formats import TIMELINE
from snapkit.runbooks.verdict import Table

FILE_NAME = "timeline.jsonl"


@dataclass(frozen=True, slots=True)
class Entry:
    """An attempt of a step, or a confirmation in it."""

    id: str  # An attempt is recorded when it starts, and again with the same ID when it ends.
    time: str  # when it started, in UTC; empty in a practice run
    runbook: str
    step: str
    status: str  # that of a verdict, or `confirmed`
    text: str


class Timeline:
    """The entries of one run. With a file, it also has those of earlier runs, even if their kernel was killed."""

    def __init__(self) -> None:
        self.file: Path | None = None
        self._entries: dict[str, Entry] = {}

    def add(self, entry: Entry) -> None:
        """Record an entry. A full or read-only disk must not stop a recovery, so a failed write is ignored."""
        self._entries[entry.id] = entry
        if self.file is None:
            return
        line = json.dumps({"schema": TIMELINE.schema, **asdict(entry)})
        with suppress(OSError):
            self.file.touch(mode=0o600)
            with self.file.open("a", encoding="utf-8") as file:
                file.write(f"\n{line}")  # The line break ends a line that an earlier crash has cut off.

    def entries(self) -> list[Entry]:
        """Return all entries, the oldest first."""
        entries = {entry.id: entry for entry in self._stored()}
        return list((entries | self._entries).values())

    def _stored(self) -> list[Entry]:
        lines: list[bytes] = []
        if self.file is not None:
            with suppress(OSError, SourceError), open_regular(self.file) as file:
                lines = file.read().splitlines()
        entries = []
        for line in lines:
            with suppress(ValueError, KeyError, TypeError, RecursionError):  # a line that was cut off
                stored = json.loads(line)
                values = [str(stored[field.name]) for field in fields(Entry)]
                entries.append(Entry(*values))
        return entries

    def table(self, runbook: str) -> Table:
        """Return the entries as a table. The steps of other runbooks are shown with the runbook's name."""
        rows = []
        for entry in self.entries():
            step = entry.step if entry.runbook == runbook else f"{entry.runbook}: {entry.step}"
            rows.append((entry.time or "practice", step, entry.status, entry.text))
        return Table("Timeline", ("Time (UTC)", "Step", "Verdict", "Result"), rows, always_open=True)
