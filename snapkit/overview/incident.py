"""Opens the newest intact backups of a cluster for an investigation in a notebook. It reads each file once."""

from __future__ import annotations

import os
from contextlib import ExitStack
from datetime import UTC, datetime
from functools import cached_property
from typing import NamedTuple, Self

import pandas as pd

from snapkit.analysis.access.rotation import all_secrets
from snapkit.analysis.access.scopes import MANAGEMENT
from snapkit.analysis.access.who import who_could, who_could_write
from snapkit.analysis.actions import Action
from snapkit.analysis.actions.ledger import ledger
from snapkit.analysis.records.packed import Key
from snapkit.analysis.timeline import timeline
from snapkit.analysis.triage.findings import Triage
from snapkit.analysis.why import job_named
from snapkit.archive import created_time, describe
from snapkit.archive.finding import find_backups, read_headers
from snapkit.archive.locations import BackupAccess, Location
from snapkit.errors import SourceError
from snapkit.overview.page import Handout, check_source, write_handout
from snapkit.overview.sections import ROWS, CheckedSource, SectionWriter
from snapkit.parameters import as_count, as_text, expand_home
from snapkit.report.frames import typed_frame
from snapkit.report.text import key_text
from snapkit.schema.types import BY_TABLE
from snapkit.snapshot import Snapshot
from snapkit.snapshot.series import SeriesOpener

_ADVICE = "Check the parameter `backups`."


class Focus(NamedTuple):
    """What an investigation follows."""

    action: Action | None  # the most urgent one
    places: list[str]  # the paths of objects, the most urgent first
    jobs: list[Key]


class Backups:
    """The newest intact backups of the cluster that has the newest one. They stay open until `close()`.

    Attributes:
        snapshots: The backups, oldest first.
        files: The files that were read, oldest first. Index File; Verdict (`ok` or `damaged`), Examined (whether it
            is among `snapshots`), SHA256.
    """

    def __init__(self, source: str | os.PathLike[str], newest: object = 14) -> None:
        """Open at most `newest` backups in a directory, pattern or URL. Of older ones, only the header is read."""
        count = as_count("newest", newest)
        self._checked: list[CheckedSource] = []
        self.snapshots: list[Snapshot] = []
        self._series = SeriesOpener()
        rows: list[tuple[str, str, bool, str]] = []
        with ExitStack() as stack:
            for file in _newest_first(expand_home(as_text(source))):
                with ExitStack() as own:
                    checked = check_source(own, file.address)
                    is_intact = checked.report.ok and not checked.damage
                    is_chosen = is_intact and self._choose(checked)
                    if is_chosen:
                        stack.enter_context(own.pop_all())
                rows.insert(0, (file.file, "ok" if is_intact else "damaged", is_chosen, checked.sha256))
                if len(self.snapshots) == count:
                    break
            if not self.snapshots:
                raise SourceError("No backup is intact.", describe(source), "Run `snapkit verify` on them.")
            self._stack = stack.pop_all()
        columns = {"File": "str", "Verdict": "str", "Examined": "boolean", "SHA256": "str"}
        self.files = typed_frame(columns, rows).set_index("File")

    def _choose(self, checked: CheckedSource) -> bool:
        """Add a backup that is older than the others, unless it is from another cluster."""
        snapshot = checked.snapshot
        if snapshot is None or any(snapshot.meta.cluster_id != each.meta.cluster_id for each in self.snapshots):
            return False
        if self.snapshots:  # the newest is used most, and stays uncompressed
            self._series.add(snapshot)
        self._checked.insert(0, checked)
        self.snapshots.insert(0, snapshot)
        return True

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._stack.close()

    def focus(self, found: Triage, job: object = "") -> Focus:
        """Return what to examine: a job, or without one the findings."""
        leads = found.finding_list
        if name := as_text(job):
            actions = [each for each in ledger(self.snapshots) if each.table == "jobs"]
            key = job_named(name, [each.key for each in actions])
            own = [each for each in actions if each.key == key]
            flagged = (each for lead in leads for each in lead.actions if (each.table, each.key) == ("jobs", key))
            return Focus(next(flagged, own[-1]), [f"jobs/{key_text(key)}"], [key])
        urgent = [action for lead in leads if lead.severity != "note" for action in lead.actions]
        titled = (each for lead in leads[:1] for each in lead.actions if each.between == lead.between)
        places = [lead.place for lead in leads]
        return Focus(next(titled, None), places, [action.key for action in urgent if action.table == "jobs"])

    def since(self, action: Action | None) -> list[Snapshot]:
        """Return the backups that were taken after an action, or the last one."""
        later = [each for each in self.snapshots if action and (each.meta.index or 0) >= action.latest_index]
        return later or self.snapshots[-1:]

    def who_could(self, action: Action | None) -> pd.DataFrame:
        """Return the tokens that could have performed an action. Without one, the management tokens."""
        after = self.since(action)[0]
        position = self.snapshots.index(after)
        before = self.snapshots[position - 1] if position else None
        kind = BY_TABLE.get(action.table) if action else None
        if action is None or kind is None or not kind.write_right or len(action.key) != len(kind.key):
            return who_could(after, MANAGEMENT, since=before)
        return who_could_write(after, action.table, action.key, since=before)

    def secrets_to_rotate(self, action: Action | None) -> pd.DataFrame:
        """Return the secrets in all backups since an action, as `snapkit.secrets_to_rotate()` does."""
        return all_secrets(self.since(action))

    @cached_property
    def timeline(self) -> pd.DataFrame:
        return timeline(*self.snapshots)

    def handout(self, found: Triage | None = None) -> Handout:
        """Return the report on all backups. `found`: the result of `triage()` for them, with masked secrets."""
        return write_handout(SectionWriter(self._checked, None, None, ROWS, None, found, self.timeline))


def _newest_first(source: str) -> list[Location]:
    """Return the backups in a source by the time in their headers, or else by that of the file."""
    if not source:
        raise SourceError("No backups are specified.", "", _ADVICE)
    found = find_backups([source], BackupAccess(os.urandom(32)))
    if not found.backups:
        raise SourceError(f"There is no backup. {found.note}".strip(), describe(source), _ADVICE)
    headers = found.headers | read_headers([file for file in found.backups if file.path not in found.headers])

    def taken(file: Location) -> datetime:
        modified = datetime.fromtimestamp((file.modified or 0) / 10**9, UTC)
        return created_time(str(headers[file.path].meta.get("ID", ""))) or modified

    return sorted(found.backups, key=taken, reverse=True)
