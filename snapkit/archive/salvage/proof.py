"""Determines which records of a damaged state are intact, and by which proof.

A record is *intact* if its bytes are those that the server wrote. state.bin has no checksum for a single record, so
there are only three kinds of proof, which `Salvage.evidence` names:

- `sum`: a checksum of the whole state.bin matches (SHA256SUMS, a raft directory's CRC, or gzip's own if the archive
  lost its SHA256SUMS). The damage is elsewhere, and every record is intact.
- `cut`: the source is only truncated. There is no error before its end: not in the stream, a tar header or a record,
  nor in the truncated record. Every complete record is intact.
- `place`: the damage can be located, and the records at a safe distance from it are intact.

`cut` and `place` assume a single defect: one truncation, or one run of bytes that was changed, zeroed, lost or
inserted. They prove nothing if

- bytes were changed in several places (with two distant changes, 6 in 100 compressed archives gave an altered record),
- a bare state lost bytes and the rest happens to form a record,
- other valid records overwrote the bytes, or
- records were forged. Only a checksum detects that, unless it was forged too.

A bare state.bin has no checksum, so a changed byte inside a string goes unnoticed.
"""

from __future__ import annotations

from snapkit.archive.salvage.damaged_container import CompressionDamage, DamagedState
from snapkit.archive.salvage.scanner import RecordRun, count_records


def find_intact(damaged: DamagedState, runs: list[RecordRun]) -> tuple[list[RecordRun], str]:
    """Return the intact records of all runs, and the evidence. Both are empty if nothing is certain."""
    if damaged.checksum_ok:
        return runs, "sum"
    if damaged.compression is not None:
        return _intact_in_archive(runs, damaged.compression)
    return _intact_in_state(runs)


def _intact_in_state(runs: list[RecordRun]) -> tuple[list[RecordRun], str]:
    """Return the intact records if bytes of the state itself are damaged. Later bytes are unaffected."""
    match runs[0].ending:  # further runs exist only after damage
        case "damage":
            # The damage may have begun in the last record before it was detected.
            return [run.without_last() if run.ending == "damage" else run for run in runs], "place"
        case "cut":
            return runs, "cut"
    return [], ""  # all records parse, so the damage can be in any of their strings


def _intact_in_archive(runs: list[RecordRun], damage: CompressionDamage) -> tuple[list[RecordRun], str]:
    """Return the intact records if compressed bytes are damaged. They alter an unknown part of what follows."""
    first, *others = runs
    errors = list(damage.errors)
    if first.ending == "damage":
        errors.append(first.end)
    if damage.is_truncated and not errors:
        return runs, "cut"
    # Only garbage follows the damage. If there are records after its first sign, it must have begun earlier.
    if errors and not count_records(others):
        intact_size = damage.intact_size(min(errors))
        if count := sum(value.stop <= intact_size for value in first.values()):
            return [first.first(count)], "place"
    return [], ""
