"""Finds the Nomad release that has to replay a Raft log. Another one gives a wrong state without an error.

No file records the release, so it is inferred from the fields of the requests in the log and from the release of the
newest client, unless the user specifies it.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from itertools import islice

from snapkit._internal.raftlog.entries import Entry
from snapkit._internal.raftlog.requests import REQUEST, first_release, request_type_of
from snapkit._internal.remedies import remedy
from snapkit._internal.schema.codec import text, unpack
from snapkit._internal.schema.types import format_version_range, releases
from snapkit.client.isolated_server import read_version
from snapkit.errors import SnapshotError
from snapkit.snapshot import Snapshot
from snapkit.snapshot.release import allows, parse, release_of, version_range


def check_release(nomad: str, possible: str, requested: str, client: str) -> tuple[str, str]:
    """Return the release of the binary, and a note if it may not be that of the servers.

    `possible` has the releases that can have written the log, such as `>=1.8.0,<1.9.0`.

    - If the user specified a release, the binary must be of that release, whatever the log shows.
    - Otherwise, if the newest client has a possible release, the binary must be of that release.
    - Otherwise, the servers were upgraded before the clients, or there are none. Any possible release is accepted,
      and a slightly newer one.
    """
    if requested and not re.fullmatch(r"\d+\.\d+\.\d+", requested):
        raise SnapshotError(f"{requested!r:.40} is not a Nomad release.", "", "Specify one such as 2.0.5.")
    version = _release_of(nomad)
    note = ""
    expected = f"a Nomad release {format_version_range(possible)}"
    if requested:
        if version != requested:
            advice = f"Set NOMAD_BIN to the path of Nomad {requested}"
            raise SnapshotError(f"This is Nomad {version}, but the requested release is {requested}", nomad, advice)
        if not allows(possible, requested):
            note = f"The log appears to be from {expected}. If so, the result of Nomad {requested} may be wrong."
        return version, note
    if client and allows(possible, client):
        expected = f"Nomad {client}"
        is_match = version == client
    else:
        is_match = allows(_with_slightly_newer(possible), version)
        note = f"Nomad {version} rebuilt this state. If the servers ran another release, it may be wrong."
    if not is_match:
        advice = remedy("other_release", expected=expected, version=version)
        message = f"This is Nomad {version}, and the log was written by {expected}. The result would be wrong"
        raise SnapshotError(message, nomad, advice)
    return version, note


def _with_slightly_newer(possible: str) -> str:
    """Raise the upper bound to the next of the schema's releases. Scripts rebuild with these, and lose no field."""
    bounds = []
    for bound in possible.split(","):
        if bound.startswith("<"):
            later = (f"<{release}" for release in releases() if parse(release) >= release_of(bound))
            bound = next(later, bound)
        bounds.append(bound)
    return ",".join(bounds)


def require_applicable(nomad: str, version: str, entries: Sequence[Entry]) -> None:
    """Raise an error for the first entry on which this release would panic."""
    for entry in entries:
        release = first_release(entry)
        if release and parse(version) < parse(release):
            advice = remedy("newer_release", release=release, index=entry.index - 1)
            raise SnapshotError(f"Nomad {version} can't apply entry {entry.index:,}", nomad, advice)


def _release_of(nomad: str) -> str:
    match = re.search(r"v(\d+\.\d+\.\d+)", read_version(nomad))
    if match is None:
        raise SnapshotError("This is not a Nomad binary", nomad, "Set NOMAD_BIN to the path of the nomad binary")
    return match[1]


#: The types of requests whose fields differ between releases, and how many requests are read.
SAMPLED = ("JobRegister", "NodeRegister", "ACLTokenUpsert", "EvalUpdate")
SAMPLES = 16


def possible_releases(entries: Sequence[Entry], state: Snapshot | None) -> str:
    """Return the releases that can have written the end of the log, as a version specifier such as `>=1.8.0,<1.9.0`.

    Requests show them by their fields. An upgrade begins a new term, so only the requests of the newest term show the
    newest possible release. Older requests and the state before the log only show the oldest one. For example, the
    requests show `>=1.8.3,<1.10.0`. With `>=1.9.0` from the state, the result is `>=1.9.0,<1.10.0`. With `>=2.0.1` it
    is only that: the servers were upgraded after they had written the requests.
    """
    sampled = list(islice(_entries_with_requests(entries, *SAMPLED), SAMPLES))
    bounds = _version_bounds([entry for entry in sampled if entry.term == sampled[0].term])
    rare = list(islice(_entries_with_requests(entries, "SchedulerConfig"), SAMPLES))
    bounds += [bound for bound in _version_bounds([*sampled, *rare]) if bound.startswith(">")]
    bounds += [f">={release}" for release in set(map(first_release, entries)) if release]
    if state is not None:
        bounds += [bound for bound in state.meta.version_range.split(",") if bound.startswith(">")]
    lower = sorted((bound for bound in bounds if bound.startswith(">")), key=release_of)
    upper = [bound for bound in bounds if bound.startswith("<")]  # only the requests can have one
    if lower and upper and not allows(upper[0], lower[-1].strip(">=")):
        upper = []  # the servers were upgraded after these requests
    return ",".join([*lower[-1:], *upper])


def _version_bounds(entries: Sequence[Entry]) -> list[str]:
    bodies = (memoryview(entry.data)[1:] for entry in entries)
    requests = ((unpack(body), REQUEST) for body in bodies)
    return version_range((), requests).split(",")


def newest_client(entries: Sequence[Entry], state: Snapshot | None) -> str:
    """Return the newest release of the clients, which is most likely that of the servers. Empty without clients."""
    # There may be many requests, so they are searched without unpacking them. In msgpack, the length of a short string
    # is in the byte before it: ad is 13, and a0 to bf are 0 to 31.
    registrations = b"".join(entry.data for entry in _entries_with_requests(entries, "NodeRegister"))
    versions = re.findall(rb"\xadnomad\.version[\xa0-\xbf](\d+\.\d+\.\d+)", registrations)
    releases = {text(version) for version in versions}
    if state is not None:
        for node in state._text_objects("nodes", {"Attributes": ["nomad.version"]}):
            releases.add(str((node.get("Attributes") or {}).get("nomad.version", "")).partition("+")[0])
    known = [release for release in releases if re.fullmatch(r"\d+\.\d+\.\d+", release)]
    return max(known, key=parse, default="")


def _entries_with_requests(entries: Sequence[Entry], *names: str) -> Iterator[Entry]:
    """Yield the entries with requests of some types, the newest first."""
    for entry in reversed(entries):
        request = request_type_of(entry)
        if request is not None and request.name in names:
            yield entry
