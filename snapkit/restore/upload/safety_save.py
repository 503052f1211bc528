"""Saves the state that a restore or its rollback replaces.

Writes between the save and the restore would be lost, so `save_again()` saves once more, just before the last bytes
of the upload are sent.
"""

from __future__ import annotations

import itertools
import os
import shlex
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from snapkit._internal.file_privacy import mode_of_new_file, warn_if_shared
from snapkit._internal.files import publish, temporary_name
from snapkit._internal.progress import phase
from snapkit._internal.remedies import remedy
from snapkit.archive.model import LIVE_LIMITS
from snapkit.checks import verify
from snapkit.client.client import Client
from snapkit.client.transfer import Saved
from snapkit.client.upload_result import grew_from, is_unwritten_since
from snapkit.errors import SnapshotError, SourceError, as_sentence
from snapkit.restore.clients.last_reports import client_work
from snapkit.restore.journal import Journal, moved_with, not_seen_running
from snapkit.restore.journal_steps import JournalStep, upload_steps
from snapkit.restore.planning.plan import PlanChangedError, RestoreError
from snapkit.restore.planning.root_key_checks import nodes_by_signing_key
from snapkit.snapshot import Snapshot, open_snapshot


class SafetySaveError(RestoreError):
    """The current state could not be saved, or the saved file is damaged. Nothing was restored."""


def beside_journal(journal: Path) -> Path:
    """Return the default path of the safety snapshot."""
    return journal.with_name(f"{journal.stem}-before.snap")


def require_private_default(journal: Path) -> None:
    """Raise if other users could read a safety snapshot in its default place. No other place is sure to last."""
    if mode := mode_of_new_file(beside_journal(journal)):
        message = (
            f"The safety snapshot has every token, and other users could read it here, because this file system gives "
            f"new files the mode {mode:03o}. Nothing was saved or sent."
        )
        raise SafetySaveError(message, str(journal.absolute().parent), remedy("choose_safety_place"))


@phase("Recording the running allocations")
def details_of(live: Snapshot, journal: Journal) -> dict[str, Any]:
    """Return the facts about a live state that the journal must record, because a restore destroys them."""
    return {
        "index": live.meta.index or 0,
        "clients": client_work(live, not_seen_running(journal.path)),
        "signed_nodes": nodes_by_signing_key(live),
    }


class SafetySave:
    """The saved copy of the state that an upload replaces, as recorded in the journal, possibly by another process."""

    def __init__(self, journal: Journal, *, is_rollback: bool) -> None:
        self._journal = journal
        self._steps = upload_steps(is_rollback=is_rollback)

    def save(self, client: Client, path: str, downloaded: Saved | None = None) -> None:
        """Save the current state, and verify the file. `downloaded`: a temporary file that already has this state."""
        with self._journal.step(self._steps.save, path=path) as details:
            if downloaded is None:
                details |= _save(client, path)
            else:
                publish(Path(downloaded.path), Path(path), overwrite=True)
                warn_if_shared(path)
                details |= _journal_details(downloaded)
            report = verify(path, limits=LIVE_LIMITS, most=1)
            details["verified"] = report.summary
            if not report.ok:
                first = next(str(finding) for finding in report.finding_list if finding.severity == "error")
                message = f"The safety snapshot would not restore, so nothing was sent. First error: {first}"
                advice = remedy("skip_safety_save")
                raise SafetySaveError(message, path, advice)

    def save_again(self, client: Client) -> None:
        """Replace the saved file if the cluster has been written to since."""
        if not self.details or is_unwritten_since(client, self.details["index"]):
            return
        path = Path(self.path)
        stopped = "the upload was aborted, and changed nothing"
        with temporary_name(path) as newer:
            details = _save(client, str(newer), stopped)
            if details["index"] == self.details["index"]:
                return
            with ExitStack() as stack:
                try:
                    before = stack.enter_context(open_snapshot(path, limits=LIVE_LIMITS))
                    live = stack.enter_context(open_snapshot(newer, limits=LIVE_LIMITS))
                except SourceError as error:  # such as a full TMPDIR
                    error.message = f"{as_sentence(error.message)} So {stopped}."
                    raise
                if not grew_from(live, before, before.meta.index or 0):
                    message = f"Another restore has just replaced the state of the cluster. So {stopped}."
                    advice = remedy("new_plan")
                    if self._steps.save == JournalStep.ROLLBACK_SAVE:
                        journal = shlex.quote(str(self._journal.path))
                        advice = f"To roll back that state too, {remedy('run_rollback', journal=journal)}."
                    raise PlanChangedError(message, client.address, advice)
                details |= details_of(live, self._journal)
            self._journal.write(self._steps.save, "done", path=str(path), again=True, **details)
            newer.replace(path)

    @property
    def path(self) -> str:
        """The path of the saved file; empty if the state was not saved."""
        begun = self._journal.last(self._steps.save, "begun")
        if begun is None:
            return ""
        return moved_with(self._journal.path, begun.details["path"])

    @property
    def details(self) -> Mapping[str, Any]:
        """The details of the newest save, such as its `index`. Empty if the user skipped the save."""
        done = self._journal.last(self._steps.save, "done")
        if done is None or "refused" in done.about:
            return {}
        return done.about

    def latest(self, name: str) -> Any:
        """Return the latest value of a detail in the journal since the upload began, or None."""
        for line in reversed(self._journal.entries):
            if line.about.get(name) is not None:
                return line.about[name]
            if (line.step, line.event) == (self._steps.upload, "begun"):
                break
        return None


def _save(client: Client, path: str, result: str = "nothing was sent") -> dict[str, Any]:
    """Save the current state, and return the details for the journal."""
    try:
        saved = client.save(path, overwrite=True)  # an existing file is left over from a killed process
    except SnapshotError as error:
        message = f"The current state can't be saved, so {result}. {as_sentence(error.message)}"
        raise SafetySaveError(message, path, error.advice) from error
    return _journal_details(saved)


def _journal_details(saved: Saved) -> dict[str, Any]:
    return {"sha256": saved.sha256, "size": saved.size, "index": saved.meta.get("Index")}


def unused_path(path: Path) -> Path:
    """Return a path, with a numeric suffix if the file already exists."""
    numbered = (path.with_stem(f"{path.stem}-{number}") for number in itertools.count(2))
    return next(candidate for candidate in itertools.chain([path], numbered) if not os.path.lexists(candidate))
