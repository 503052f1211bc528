"""Names the command that undoes a save, whenever no upload has followed it."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from snapkit._internal.files import path_exists
from snapkit.errors import SnapshotError, as_sentence
from snapkit.restore.journal import CHANGED_NOTHING, moved_with, newest_restore, read, state_of
from snapkit.restore.planning.plan import Plan
from snapkit.restore.sticky_disks.script import StickyScript

CANCEL_ADVICE = (
    "While its sticky disk is saved, an `exec` task can't restart, and a task's secrets may be readable with read-fs. "
    "If you don't try again, cancel the save"
)


def cancel_command(journal: Path, plan: Plan | None = None) -> str:
    """Return the command that undoes a save if no upload has followed it, or "". Without `plan`: for a rollback."""
    with suppress(SnapshotError, OSError):  # The caller is about to report another error.
        entries = newest_restore(read(journal)) if path_exists(journal) else ()
        state = state_of(entries)
        if plan is not None and state in CHANGED_NOTHING:
            script = StickyScript.of_restore(plan, journal)
        elif plan is None and state in ("uploaded", "restored"):
            script = StickyScript.of_rollback(moved_with(journal, entries[0].details["safety"]), journal, ())
        else:
            return ""
        if script.listed():
            return script.command("cancel")
    return ""


@contextmanager
def advising_cancel(journal: Path, plan: Plan | None = None) -> Iterator[None]:
    """Add that command to an error of the block."""
    try:
        yield
    except SnapshotError as error:
        if command := cancel_command(journal, plan):
            error.advice = f"{as_sentence(error.advice)} {CANCEL_ADVICE}: `{command}`".strip()
        raise
