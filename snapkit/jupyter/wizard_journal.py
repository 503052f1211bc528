"""Chooses the journal of the restore wizard, which has to find its restore again after a restart of the kernel."""

from __future__ import annotations

import os
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path

from snapkit._internal.display.dates import format_for_file_name
from snapkit.archive import RereadableSource, Source
from snapkit.client.client import Client
from snapkit.errors import SnapshotError
from snapkit.restore.options import RestoreOptions
from snapkit.restore.planning.plan import Plan
from snapkit.restore.upload.before.begin_or_resume import reopen, session_of
from snapkit.restore.upload.before.interrupted_restores import EarlierRestore
from snapkit.restore.upload.safety_save import unused_path

MAX_AGE = timedelta(days=1)  # Whoever restores the same backup later than this wants a new restore


def new_journal(folder: Path) -> Path:
    """Return a path for the journal of a new restore."""
    return unused_path(folder / f"restore-{format_for_file_name(datetime.now(UTC))}.jsonl")


def is_backup_of(src: Source, plan: Plan) -> bool | None:
    """Whether a plan was made for this backup. None if it can't be read, or is a stream, which reading would use up."""
    if isinstance(src, str | os.PathLike | bytes):
        with suppress(SnapshotError), RereadableSource(src) as backup:
            return backup.sha256 == plan.archive["sha256"]
    return None


def is_current(client: Client, src: Source, latest: EarlierRestore, options: RestoreOptions) -> bool:
    """Whether the cluster's latest restore is a recent one of this backup, and nothing has replaced its result.

    This writes nothing. An unreadable state is no obstacle: the restore may have removed the client's token.
    """
    if datetime.now(UTC) - latest.uploaded > MAX_AGE or not is_backup_of(src, latest.plan):
        return False
    try:
        with reopen(client, latest.journal, options) as run, session_of(run, src) as session:
            state, _ = session.identify_state()
    except SnapshotError:
        return False
    if state == "before":
        return latest.state in ("uploading", "rolling back", "unclear")  # The upload may have failed.
    return state != "other"
