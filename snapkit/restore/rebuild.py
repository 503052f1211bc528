"""Rebuild the state of a cluster at any moment that a server's Raft log covers, as a snapshot that can be restored.

`rebuild()` finds the newest state before that moment, and lets the user's own Nomad binary apply the log to it, in a
private server. The result differs from the real state in what servers take from their own clock while they apply an
entry: see `docs/raft-log.md`.

The binary must be of the release that the servers ran. No file names it. So it follows from the fields of the requests
in the log and from the release of the newest client, or the user names it.
"""

from __future__ import annotations

import base64
import json
import os
import re
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from datetime import datetime
from itertools import islice
from pathlib import Path
from typing import Any

import fastcrc
import pandas as pd

from snapkit import archive
from snapkit.analysis.log import open_log
from snapkit.archive import META, STATE, Source, copies
from snapkit.client.isolated_server import IsolatedServer, find_nomad, read_version
from snapkit.errors import SnapshotError
from snapkit.files import refuse_existing, temporary_folder
from snapkit.progress import with_progress
from snapkit.raftlog.entries import Entries, Entry, OutsideLogError, read_entries, write_entries
from snapkit.raftlog.requests import REQUEST, request_type_of
from snapkit.report.text import format_time
from snapkit.schema.codec import text, unpack
from snapkit.schema.types import format_version_range
from snapkit.snapshot import Snapshot, open_snapshot
from snapkit.snapshot.release import allows, parse, version_range


@dataclass(frozen=True, slots=True)
class RebuiltState:
    """A snapshot that was rebuilt."""

    path: str  #: The file
    index: int  #: The last Raft entry in it
    time: pd.Timestamp | None  #: When that was written; None if unknown
    release: str  #: The release of the Nomad binary; empty if the state was on disk, and nothing was replayed
    #: Says that another release may give another result, if that of the servers is unknown; otherwise empty
    note: str = field(default="", repr=False)


@with_progress("Reading")
def rebuild(
    source: str | os.PathLike[str],
    target: str | os.PathLike[str],
    *,
    index: int | None = None,
    until: str | datetime | None = None,
    base: Source | None = None,
    release: str | None = None,
    overwrite: bool = False,
    progress: Any = None,
) -> RebuiltState:
    """Write the state at one moment as a snapshot that can be restored. The source is only read.

    Args:
        source: The server's data directory, its raft folder, a raft.db, or a wal folder.
        target: The file to write.
        index: The last Raft entry to apply; by default the newest, which gives the complete state of the directory.
        until: The moment (UTC), in place of an index.
        base: A snapshot of the cluster to begin with, if the log does not go back far enough.
        release: The release that the servers ran, if it is newer than that of all clients.
        overwrite: Whether an existing target may be replaced.
        progress: Called with the bytes read so far and in all, of snapshots.

    Raises:
        SnapshotError: The log does not cover that moment, or there is no Nomad binary of the right release.
    """
    refuse_existing(target, overwrite)
    log = read_entries(Path(source))
    last = _last_entry(log, index, until)
    with ExitStack() as stack:
        folder = stack.enter_context(temporary_folder())
        state = _state_before(log, last, base, stack, progress)
        version = note = ""
        if state is None or state.meta.index != last.index:
            written = [entry for entry in log.entries if entry.index <= last.index]
            client = _newest_client(written, state)
            nomad = _find_binary(log, client)
            version, note = _check_release(nomad, _possible_releases(written, state), release or "", client)
            replayed = _replay(nomad, folder, log.source, written, state)
            state = stack.enter_context(open_snapshot(replayed, progress=progress))
        meta = dict(state.archive.meta)
        meta["ID"] = f"{last.term}-{last.index}-{(last.time or 0) // 1_000_000}"
        archive.write(target, meta, state.chunks(), state.meta.size, overwrite=overwrite)
    time = None if last.time is None else pd.Timestamp(last.time, tz="UTC")
    return RebuiltState(os.fspath(target), last.index, time, version, note)


def _last_entry(log: Entries, index: int | None, until: str | datetime | None) -> Entry:
    if until is not None:
        moment = pd.Timestamp(until)
        if moment.tz is None:
            moment = moment.tz_localize("UTC")
        dated = [(entry.time, entry) for entry in log.entries if entry.time is not None]
        limit = min(max(moment, pd.Timestamp("1970", tz="UTC")), pd.Timestamp("2262", tz="UTC")).value  # in nanoseconds
        before = [entry for time, entry in dated if time <= limit]
        if before:
            return before[-1]
        advice = "Give an --index."
        if dated:
            covered = (format_time(pd.Timestamp(time)) for time, _ in (dated[0], dated[-1]))
            advice = f"It covers {' to '.join(covered)}."
        message = f"The Raft log does not reach back to {format_time(moment)} UTC."
        raise OutsideLogError(message, str(log.source), advice)
    if index is None:
        return log.entries[-1]
    for entry in log.entries:
        if entry.index == index:
            return entry
    advice = f"It has the entries {log.entries[0].index:,} to {log.entries[-1].index:,}."
    raise OutsideLogError(f"The Raft log has no entry {index:,}.", str(log.source), advice)


def _state_before(log: Entries, last: Entry, base: Source | None, stack: ExitStack, progress: Any) -> Snapshot | None:
    """Open the state to begin with: `base`, or the newest on disk up to the last entry. None: an empty cluster."""
    is_given = base is not None
    if not is_given:
        on_disk = copies(log.source.parent / "snapshots")
        base = on_disk.get(max((index for index in on_disk if index <= last.index), default=0))
    state, start = None, 0
    if base is not None:
        state = stack.enter_context(open_snapshot(base, progress=progress))
        if is_given:
            stack.enter_context(open_log(log.source, state))  # refuses a state of another cluster
        start = state.meta.index or 0
    if start > last.index:
        message = f"The base is of index {start:,}, which is after entry {last.index:,}."
        raise SnapshotError(message, str(log.source), "Give an older snapshot as --base.")
    have = {entry.index for entry in log.entries}
    missing = next((index for index in range(start + 1, last.index + 1) if index not in have), None)
    if missing is not None:
        message = f"The state at entry {last.index:,} can't be rebuilt: entry {missing:,} is missing."
        raise SnapshotError(message, str(log.source), _reachable(log))
    return state


def _reachable(log: Entries) -> str:
    """Say which moments can be rebuilt."""
    before, last = log.entries[0].index - 1, log.entries[-1].index
    if log.gaps:  # a state has to contain the last entry that is missing
        before = log.gaps[-1][1]
    advice = f"For others add --base with a snapshot of index {before:,} or later."
    if starts := [index for index in copies(log.source.parent / "snapshots") if before <= index <= last]:
        return f"It reaches index {min(starts):,} to {last:,}. {advice}"
    return advice


def _find_binary(log: Entries, newest_client: str) -> str:
    """Return the path of the Nomad binary. Without one, the error says which release to install."""
    try:
        return find_nomad()
    except SnapshotError as error:
        newest, last = max(copies(log.source.parent / "snapshots"), default=0), log.entries[-1].index
        where = "there is no state on disk"
        if newest:
            where = f"the newest state on disk lacks {last - newest:,} entries"
        release = newest_client or "of the release that the servers ran"
        advice = f"Install Nomad {release}, and set NOMAD_BIN to its path"
        raise SnapshotError(f"{error.message}. Without it, {where}", "", advice) from error


def _check_release(nomad: str, possible: str, named: str, newest_client: str) -> tuple[str, str]:
    """Return the release of the binary, and a note if that of the servers is unknown.

    `possible` has the releases that can have written the log, such as `>=1.8.0,<1.9.0`.

    - If the user named a possible release, or else if the newest client has one, the binary must be of that release.
    - If the user named another one, no binary is right.
    - Otherwise, the servers were upgraded before the clients, or there are none. Any possible release is right.
    """
    if named and not re.fullmatch(r"\d+\.\d+\.\d+", named):
        raise SnapshotError(f"{named!r:.40} is not a Nomad release.", "", "Name one such as 2.0.5.")
    version, note = _release_of(nomad), ""
    servers = named or newest_client
    if servers and allows(possible, servers):
        expected, is_right = f"Nomad {servers}", version == servers
    elif named:
        expected, is_right = f"a Nomad release {format_version_range(possible)}", False
    else:
        expected, is_right = f"a Nomad release {format_version_range(possible)}", allows(possible, version)
        note = f"Nomad {version} rebuilt this state. If the servers ran another release, it may be wrong."
    if not is_right:
        newer = "If the servers ran a newer release than the clients, name it with snapkit rebuild --release"
        advice = f"Use {expected}. {newer}"
        message = f"This is Nomad {version}, and the log was written by {expected}. The result would be wrong"
        raise SnapshotError(message, nomad, advice)
    return version, note


def _release_of(nomad: str) -> str:
    match = re.search(r"v(\d+\.\d+\.\d+)", read_version(nomad))
    if match is None:
        raise SnapshotError("This is not a Nomad binary", nomad, "Set NOMAD_BIN to the path of one")
    return match[1]


#: The types of requests whose fields differ between releases, and how many requests are read.
SAMPLED, SAMPLES = ("JobRegister", "NodeRegister", "ACLTokenUpsert", "EvalUpdate"), 16
#: A setting of the scheduler that servers write from this release on, even if nobody set it.
SETTING, SETTING_SINCE = b"NodeLimitForFeasibilityChecks", "2.0.1"


def _possible_releases(written: Sequence[Entry], state: Snapshot | None) -> str:
    """Return the releases that can have written the end of the log, as a version specifier such as `>=1.8.0,<1.9.0`.

    The newest requests show them by their fields. The state before the log, and a setting of the scheduler, only show
    the oldest possible release, because the servers may have been upgraded since. For example, the requests show
    `>1.8.4,<1.10.5`. With `>=1.9.0` from the state, the result is `>=1.9.0,<1.10.5`. With `>=2.0.1` it is only that:
    the servers were upgraded after they had written the requests.
    """
    newest = islice(_requests(written, *SAMPLED), SAMPLES)
    limits = version_range((), ((unpack(memoryview(data)[1:]), REQUEST) for data in newest)).split(",")
    settings = [*_requests(written, "SchedulerConfig")]
    if state is not None:
        limits += [limit for limit in state.meta.version_range.split(",") if limit.startswith(">")]
        if "scheduler_config" in state.tables.index:
            settings += map(bytes, state.records("scheduler_config").values())
    if any(SETTING in record for record in settings):
        limits.append(f">={SETTING_SINCE}")
    lower = sorted((limit for limit in limits if limit.startswith(">")), key=lambda limit: parse(limit.strip(">=")))
    upper = [limit for limit in limits if limit.startswith("<")]  # only the requests can have one
    if lower and upper and not allows(upper[0], lower[-1].strip(">=")):
        upper = []  # the servers were upgraded after these requests
    return ",".join([*lower[-1:], *upper])


def _newest_client(written: Sequence[Entry], state: Snapshot | None) -> str:
    """Return the newest release of the clients, which is most likely that of the servers. Empty without clients."""
    # There may be many requests, so they are searched without unpacking them. In msgpack, the length of a short text is
    # in the byte before it: ad is 13, and a0 to bf are 0 to 31.
    found = re.findall(rb"\xadnomad\.version[\xa0-\xbf](\d+\.\d+\.\d+)", b"".join(_requests(written, "NodeRegister")))
    releases = {text(version) for version in found}
    if state is not None:
        for node in state.objects("nodes", {"Attributes": ["nomad.version"]}):
            releases.add(str((node.get("Attributes") or {}).get("nomad.version", "")).partition("+")[0])
    known = [release for release in releases if re.fullmatch(r"\d+\.\d+\.\d+", release)]
    return max(known, key=parse, default="")


def _requests(written: Sequence[Entry], *names: str) -> Iterator[bytes]:
    """Yield the requests of some types, the newest first. The first byte of each is its type."""
    for entry in reversed(written):
        request = request_type_of(entry)
        if request is not None and request.name in names:
            yield entry.data


def _replay(nomad: str, folder: Path, source: Path, written: Sequence[Entry], state: Snapshot | None) -> Path:
    """Let the binary apply the entries; return the folder of the state that it writes then.

    A server that finds `peers.json` recovers from an outage (hashicorp/raft, `RecoverCluster()`): it loads the newest
    state on its disk, applies its whole log, and saves the result under the index of the last entry. It needs no leader
    for that. It never gets one, because the only member in `peers.json` does not exist, and so it never schedules.
    """
    raft = folder / "server" / "raft"
    raft.mkdir(parents=True)
    states = raft / "snapshots"
    if state is not None:
        _unpack(state, states)
    write_entries(raft / "raft.db", written)
    (raft / "version").write_text("3")  # of the Raft protocol
    (raft / "peers.info").write_text("Without this file, a server ignores peers.json.\n")
    nobody = {"id": "00000000-0000-0000-0000-000000000000", "address": "127.0.0.1:1"}
    (raft / "peers.json").write_text(json.dumps([nobody]))
    last = written[-1].index
    with IsolatedServer(nomad, data_dir=folder) as server:
        if not server.wait_for(lambda: last in copies(states), timeout=3600):  # a large log takes minutes
            words = (server.log.strip().splitlines() or ["it logged nothing"])[-1]
            message = f"Nomad did not replay the log ({words[-200:]})"
            raise SnapshotError(message, str(source), "Check that the data directory is from this Nomad release")
    return copies(states)[last]


def _unpack(snapshot: Snapshot, folder: Path) -> None:
    """Write a snapshot as a server keeps its own copies: with a checksum in its metadata."""
    meta = dict(snapshot.archive.meta)
    path = folder / str(meta["ID"])
    path.mkdir(parents=True)
    checksum = 0
    with (path / STATE).open("wb") as file:
        for chunk in snapshot.chunks():
            checksum = fastcrc.crc64.xz(bytes(chunk), checksum)
            file.write(chunk)
    meta["CRC"] = base64.b64encode(checksum.to_bytes(8, "big")).decode()
    (path / META).write_text(json.dumps(meta))
