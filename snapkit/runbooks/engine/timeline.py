"""The timeline of an incident: every attempt of a step, every confirmation and every write."""

from __future__ import annotations

import json
import os
import re
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from snapkit._internal.files import open_regular
from snapkit._internal.formats import TIMELINE
from snapkit.errors import SourceError
from snapkit.runbooks.verdict import Table

FILE_NAME = "timeline.jsonl"
CONFIRMED = "confirmed"
WRITTEN = "written"
SEEN = "seen"
TAKE_OVER = "Continue with the account that began the run, or have root give you the directory with `chown -R`."


@dataclass(frozen=True, slots=True)
class Entry:
    """An attempt of a step, or a confirmation, a write or an observation in it."""

    id: str  # An attempt is recorded when it starts, and again with the same ID when it ends.
    time: str  # when it started, in UTC; empty in a practice run
    runbook: str
    step: str
    status: str  # that of a verdict, `confirmed`, `written` or `seen`
    text: str
    ended: str = ""  # when it ended; empty if it never did, or if the release did not record that
    deleted_token: str = ""  # the name of the token that this write deleted
    to_look_for: tuple[str, ...] = ()  # the IDs of the unknown allocations that a check has left to the operator
    seen: tuple[str, ...] = ()  # the IDs of those whose processes the operator has seen

    @property
    def shown_time(self) -> str:
        """The time of the result, or else that of the start."""
        if not self.time:
            return "practice"
        if self.ended or self.status in (CONFIRMED, WRITTEN, SEEN):
            return self.ended or self.time
        return f"{self.time} (start)"


def _read_entry(stored: dict[str, Any]) -> Entry:
    """Return the entry in a line of any release. Early releases name a deleted token only in the step's text."""
    values = {name: str(stored[name]) for name in ("id", "time", "runbook", "step", "status", "text")}
    deleted_token = stored.get("deleted_token")
    if deleted_token is None:
        match = re.fullmatch(r'Deleted the token "(.*)" \(\w+\)\.', str(stored["text"]), re.DOTALL)
        deleted_token = match[1] if match else ""
    to_look_for, seen = (tuple(map(str, stored.get(name, ()))) for name in ("to_look_for", "seen"))
    ended = str(stored.get("ended", ""))
    return Entry(**values, ended=ended, deleted_token=str(deleted_token), to_look_for=to_look_for, seen=seen)


class Timeline:
    """The entries of one run. With a file, it also has those of earlier runs, even if their kernel was killed."""

    def __init__(self) -> None:
        self.file: Path | None = None
        self._entries: list[Entry] = []

    def add(self, entry: Entry) -> None:
        """Record an entry. A full or read-only disk must not stop a recovery, so a failed write is ignored."""
        self._entries.append(entry)
        if self.file is None:
            return
        line = json.dumps({"schema": TIMELINE.schema, **asdict(entry)})
        with suppress(OSError):
            self.file.touch(mode=0o600)
            with self.file.open("a", encoding="utf-8") as file:
                file.write(f"\n{line}")  # The line break ends a line that an earlier crash has cut off.

    @property
    def gap(self) -> str:
        """A warning if this account can't use the file, as when it belongs to a colleague. Otherwise empty."""
        if self.file is None:
            return ""
        if os.access(self.file if os.path.lexists(self.file) else self.file.parent, os.R_OK | os.W_OK):
            return ""
        return (
            f"You lack the permission to read or write `{self.file}`. So this run may not know what earlier runs "
            f"have done, and may not be recorded. {TAKE_OVER}"
        )

    @property
    def has_earlier_runs(self) -> bool:
        """Whether the file has entries that this run has not added."""
        return not {entry.id for entry in self._stored()} <= {entry.id for entry in self._entries}

    def entries(self) -> list[Entry]:
        """Return all entries in the order in which they ended, so a confirmation precedes the result of its step."""
        stored = self._stored()
        known = set(stored)
        entries: dict[str, Entry] = {}
        for entry in [*stored, *(each for each in self._entries if each not in known)]:
            entries.pop(entry.id, None)
            entries[entry.id] = entry
        return list(entries.values())

    def _stored(self) -> list[Entry]:
        lines: list[bytes] = []
        if self.file is not None:
            with suppress(OSError, SourceError), open_regular(self.file) as file:
                lines = file.read().splitlines()
        entries = []
        for line in lines:
            with suppress(ValueError, KeyError, TypeError, RecursionError):  # a line that was cut off
                entries.append(_read_entry(json.loads(line)))
        return entries

    def table(self, runbook: str) -> Table:
        """Return the entries as a table. The steps of other runbooks are shown with the runbook's name."""
        rows = []
        for entry in self.entries():
            step = entry.step if entry.runbook == runbook else f"{entry.runbook}: {entry.step}"
            rows.append((entry.shown_time, step, entry.status, entry.text))
        # A repeated step has replaced the output of its cell, so only this table still says what it did.
        attempts = [step for _, step, status, _ in rows if status not in (CONFIRMED, WRITTEN, SEEN)]
        is_rerun = len(set(attempts)) < len(attempts)
        return Table("Timeline", ("Time (UTC)", "Step", "Verdict", "Result"), rows, not is_rerun, always_open=is_rerun)
