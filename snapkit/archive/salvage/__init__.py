"""Recovers records from damaged archives, and reports how reliable they are.

`damaged_container` locates the remaining state, `scanner` finds the records in it, and `proof` determines which are
intact. Records that can be read but are not proven intact are *suspect*. They are always counted, but only returned
on request, and then nothing is guaranteed. The same is true for meta.json.
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from snapkit._internal.files import path_exists, path_is_dir
from snapkit._internal.schema.codec import is_map
from snapkit.archive.directory_as_source import find_raft_snapshot
from snapkit.archive.format.checksums import listed_hashes
from snapkit.archive.io.spool import Spool
from snapkit.archive.model import (
    BLOCK,
    CHUNK,
    DEFAULT_LIMITS,
    META,
    STATE,
    STATE_HEADER,
    Archive,
    Limits,
    Member,
    Sink,
    parse_meta,
)
from snapkit.archive.raft_snapshots import read_sums
from snapkit.archive.salvage.damaged_container import DamagedState, from_archive, from_state
from snapkit.archive.salvage.damaged_gzip import deflate_begin
from snapkit.archive.salvage.proof import find_intact
from snapkit.archive.salvage.result import LostRange, Salvage, lost_ranges
from snapkit.archive.salvage.scanner import RecordRun, Scanner, count_records
from snapkit.archive.source import RereadableSource
from snapkit.archive.wrappers import unwrapping
from snapkit.archive.wrappers.plain_snapshots import is_plain
from snapkit.errors import ArchiveError, RecordError, SnapshotError

__all__ = ["LostRange", "Salvage", "salvage"]


def salvage(
    source: RereadableSource, sink: Sink, reason: str, *, limits: Limits = DEFAULT_LIMITS, suspect: bool = False
) -> tuple[Archive, Salvage]:
    """Write the header and every intact record of a damaged source to `sink`, as a valid state.bin.

    `reason`: the error that made this necessary. `suspect`: also write the records that are not proven intact.
    """
    try:
        with ExitStack() as stack:
            return _salvage(_find_state(source, limits, stack), sink, reason, limits, suspect)
    except SnapshotError as error:
        raise error.at(source.name) from error.__cause__


def _salvage(damaged: DamagedState, sink: Sink, reason: str, limits: Limits, suspect: bool) -> tuple[Archive, Salvage]:
    """Find the records in a damaged state, and write the intact ones, or all of them with `suspect`."""
    runs = Scanner(damaged.state, damaged.total, limits, check_plausible=not damaged.checksum_ok).runs()
    if not count_records(runs):
        raise RecordError("No record can be recovered.", STATE, "Use another copy.")
    intact, evidence = find_intact(damaged, runs)
    suspects = count_records(runs) - count_records(intact)
    written = intact
    if suspect and suspects:
        written, evidence = runs, ""
    meta = damaged.meta
    if damaged.compression is not None and not count_records(written):
        meta = {}  # it precedes the records, so without an intact one, it is suspect as well
    header_end = runs[0].begin  # the first run follows the header, even if it has no records
    member = _write_state(damaged.state, header_end, written, sink)

    bytes_read = len(damaged.state)
    bytes_kept = header_end + sum(run.end - run.begin for run in written)
    bytes_lost = (bytes_read if damaged.total is None else damaged.total) - bytes_kept
    gaps = lost_ranges(damaged, header_end, written)
    result = Salvage(
        reason,
        evidence,
        intact=written is intact,
        bytes_total=damaged.total,
        bytes_read=bytes_read,
        bytes_kept=bytes_kept,
        unplaced=bytes_lost - sum(gap.length for gap in gaps),  # their location is unknown
        records=count_records(written),
        suspect=suspects,
        gaps=gaps,
    )
    return Archive(damaged.name, damaged.kind, meta, (member,)), result


def _find_state(source: RereadableSource, limits: Limits, stack: ExitStack) -> DamagedState:
    """Return the state of a damaged directory, state.bin or archive. It can be used until the stack closes."""
    if source.path and path_is_dir(source.path):
        copy = Path(source.path)
        if not path_exists(copy / STATE):
            copy, _ = find_raft_snapshot(copy)
        state = stack.enter_context(RereadableSource(copy / STATE, limits).view())
        damaged = from_state("raft directory", str(copy), state, _meta_of(copy, limits))
        if listed_hashes(read_sums(copy, limits), STATE) == {hashlib.sha256(state).hexdigest()}:
            return replace(damaged, total=len(state), checksum_ok=True)
        return damaged
    outer = stack.enter_context(source.view())
    data = _strip_wrappers(outer, limits, stack)
    if len(data) > len(outer):  # the limit is relative to the file, not to the decompressed wrapper
        limits = replace(limits, ratio=round(limits.ratio * len(outer) / len(data), 3))
    begin = deflate_begin(data)
    if begin is not None:
        return from_archive(source.name, data, begin, stack.enter_context(Spool(limits.total)), limits)
    if not data or not is_map(data[0]):
        raise ArchiveError("This is not a Nomad snapshot.", "byte 0", "Nothing in it can be recovered.")
    return from_state("state file", source.name, data, {})


def _strip_wrappers(data: memoryview, limits: Limits, stack: ExitStack) -> memoryview:
    """Return the bytes of a snapshot without its wrappers, or the same bytes if that is damaged, too."""
    if not is_plain(bytes(data[:BLOCK])):
        with suppress(ArchiveError):
            # It stays in memory, because it may have been encrypted.
            copy = stack.enter_context(Spool(limits.total, spills=False).fill([data]))
            content, _ = unwrapping.unwrap(copy, limits, stack)
            if is_plain(content.bytes[:BLOCK]):
                return memoryview(content.bytes)
    return data


def _meta_of(copy: Path, limits: Limits) -> dict[str, Any]:
    """Return the content of meta.json in a raft snapshot directory. Empty if it can't be read."""
    with suppress(OSError, ArchiveError), (copy / META).open("rb") as file:
        return parse_meta(file.read(limits.document))
    return {}


def _write_state(state: memoryview, header_end: int, runs: Sequence[RecordRun], sink: Sink) -> Member:
    """Write the header and the records of some runs to `sink`. Return the entry for `Archive.members`."""
    header = state[:header_end] or memoryview(STATE_HEADER)  # empty if it is damaged
    size, digest = 0, hashlib.sha256()
    for part in (header, *(state[run.begin : run.end] for run in runs)):
        size += len(part)
        for offset in range(0, len(part), CHUNK):
            chunk = bytes(part[offset : offset + CHUNK])
            digest.update(chunk)
            sink.write(chunk)
    return Member(STATE, size, digest.hexdigest())
