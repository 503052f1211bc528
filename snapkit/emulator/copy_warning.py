"""Says how the pages of Nomad's web UI can mislead if the served state is a copy, and not a backup as it was saved."""

from __future__ import annotations

from contextlib import suppress

from snapkit.archive.copy_marks import REDACTED_KEY, is_redacted, kind_of_copy, lacks_records, was_salvaged
from snapkit.errors import SnapshotError
from snapkit.snapshot import Snapshot

_LACKS_RECORDS = (
    "This is a salvaged copy, which may lack records. Jobs that were running can look failed, and jobs, allocations, "
    "clients, variables and tokens can be missing."
)
_LOST_NOTHING = "This is a salvaged copy. No record was lost."
_REDACTED = (
    "This is a redacted copy. Its secrets are made up, and so are many other values, such as templates, commands, "
    "variables and metadata."
)
_REBUILT = "This state was rebuilt from a Raft log. It lacks any write that the log has lost."
_OTHER_COPY = "This is a copy, which may differ from the backup that it was made from."
_REDACTED_BY_NOMAD = "Nomad has removed the root keys from this file, so its variables can't be read."


def copy_warning(snapshot: Snapshot) -> str:
    """Return the sentences for the banner. Empty for an original, which includes a safety snapshot."""
    meta = snapshot.archive.meta
    sentences = []
    if lacks_records(meta):
        sentences.append(_LACKS_RECORDS)
    elif was_salvaged(meta):
        sentences.append(_LOST_NOTHING)
    if is_redacted(meta):
        sentences.append(_REDACTED)
    if by_kind := {"rebuilt copy": _REBUILT, "copy": _OTHER_COPY}.get(kind_of_copy(meta)):
        sentences.append(by_kind)
    with suppress(SnapshotError):  # a damaged root key must not keep the other records from being served
        if any(str(key_id).endswith(REDACTED_KEY) for key_id in snapshot.table("root_keys", []).index):
            sentences.append(_REDACTED_BY_NOMAD)
    return " ".join(sentences)
