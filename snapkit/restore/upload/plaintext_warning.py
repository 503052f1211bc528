"""Names the unencrypted states that a restore leaves, for a user who expects encrypted files."""

from __future__ import annotations

from collections.abc import Sequence

from snapkit._internal.files import path_exists
from snapkit.archive import describe
from snapkit.archive.io.age_encryption import Identity, plaintext_warning
from snapkit.restore.journal import JournalEntry
from snapkit.restore.journal_steps import JournalStep


def plaintext_left(entries: Sequence[JournalEntry], identity: Identity | None) -> str:
    """Return a warning about the safety snapshots of a journal and the saves of its rollbacks that exist, or ""."""
    files: list[str] = []
    backup = ""
    for entry in entries:
        if entry.step == JournalStep.BEGIN:
            files.append(entry.details.get("safety", ""))
            backup = describe(entry.details.get("source", ""))
        elif entry.step == JournalStep.ROLLBACK_SAVE:
            files.append(entry.details.get("path", ""))
    return plaintext_warning([file for file in dict.fromkeys(files) if file and path_exists(file)], identity, backup)
