"""Reads which tokens were used for two actions: registering a job version, and draining a node.

The state records no other identities. A token is not a person: it may be shared or stolen. The token may also be older
than the record, because Nomad derives some versions from earlier ones, and copies their token. `_origin_of_token()`
distinguishes these cases.

Source: Nomad's nomad/job_endpoint.go (doRegister, Revert, Scale, Dispatch), nomad/periodic.go, nomad/fsm.go
(handleJobDeregister), nomad/state/state_store.go (updateNodeDrainImpl), structs.AuthenticatedIdentity.String; seen on
real servers of 1.8.4 and 2.0.5.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from operator import attrgetter
from typing import Any, Literal, NamedTuple

from snapkit._internal.schema.codec import entries, maps, moment_field, number_field, pick, text_field
from snapkit.errors import RecordError
from snapkit.snapshot.snapshot import Snapshot

#: The fields that `_read_version()` reads.
_VERSION_FIELDS = ("NomadTokenID", "ParentID", "CreateIndex", "JobModifyIndex", "SubmitTime", "Stop", "Periodic",
                   "ParameterizedJob")  # fmt: skip
_EVAL_FIELDS = dict.fromkeys(("Namespace", "JobID", "TriggeredBy", "JobModifyIndex", "CreateIndex"))
#: What servers record for a request without a token. The second is for a cluster without ACLs.
_NO_TOKEN = ("anonymous", "acls-disabled")
_DRAIN_COMPLETE = b"Node drain complete"  # the event of a server that ends a drain; no token was used for it


@dataclass(frozen=True, slots=True)
class ActorReference:
    """A token or another identity that a record names."""

    table: str  # the table of the record: `job_versions`, `nodes`, or `allocs` (for their copy of a deleted version)
    key: tuple[Any, ...]  # the key of the record
    did: str  # `registered` (a job version) or `drained` (started, changed or ended the drain of a node)
    by: str  # `token`, `anonymous`, or Nomad's name for another identity, such as `alloc` (a task) or `client`
    id: str  # the token's AccessorID, or the ID of another identity
    certain: bool  # whether the identity made the write at `index`. Otherwise it made this write or an earlier one
    index: int | None  # the Raft index of the write. None if it is unknown
    time: int | None  # the time of the write in Unix nanoseconds. None if it is unknown


def job_registrations(
    snapshot: Snapshot, is_selected: Callable[[tuple[Any, ...]], bool] = lambda _: True
) -> Iterator[ActorReference]:
    """Yield the token that registered each job version whose key `is_selected`.

    A run of a periodic or parameterized job is a child job with the token of its parent. It is omitted if the parent
    exists. Otherwise it is the only trace of that token, and the reference is not certain.
    """
    jobs, versions = snapshot.records("jobs"), []
    for key, record in snapshot.records("job_versions").items():
        if not is_selected(key):
            continue
        version = _read_version(key, pick(record, dict.fromkeys(_VERSION_FIELDS)), found_in=key)
        parent_exists = version.parent is not None and (key[0], version.parent) in jobs
        if isinstance(key[2], int) and not parent_exists:
            versions.append(version)
    yield from _actor_references("job_versions", versions, snapshot)


def references_from_alloc_copies(snapshot: Snapshot) -> Iterator[ActorReference]:
    """Yield the token that registered each deleted version, for example of a purged job.

    Allocations keep a copy of their job version.
    """
    existing = {
        (*key, number_field(pick(record, {"CreateIndex": None}).get(b"CreateIndex")))
        for key, record in snapshot.records("job_versions").items()
    }
    deleted: dict[tuple[Any, ...], _Version] = {}  # one for all allocations that have a copy of the same version
    subset = {"ID": None, "Namespace": None, "JobID": None, "Job": [*_VERSION_FIELDS, "Version"]}
    for record in snapshot.records("allocs").values():
        alloc = pick(record, subset)
        copy = dict(entries(alloc, b"Job"))
        number = number_field(copy.get(b"Version"))
        if number is None or copy.get(b"ParentID"):
            continue
        key = text_field(alloc.get(b"Namespace")), text_field(alloc.get(b"JobID")), number
        version = _read_version(key, copy, found_in=(text_field(alloc.get(b"ID")),))
        if (*key, version.created) not in existing:
            deleted.setdefault((*key, version.created), version)
    yield from _actor_references("allocs", deleted.values(), snapshot)


class _Version(NamedTuple):
    """The registration of a job version. Missing numbers and strings are None."""

    found_in: tuple[Any, ...]  # the key of the record that has the version: its own, or an allocation
    job: tuple[str, str]  # the namespace and the ID of the job
    number: int
    token: str | None
    parent: str | None  # the job that this one is a run of
    created: int | None  # the Raft index that created the job
    written: int | None  # the Raft index that created the version
    submitted: int | None  # the time of the version in Unix nanoseconds
    stopped: bool | None
    has_runs: bool  # whether the job is periodic or parameterized
    # Set by _compared_with_earlier():
    has_new_token: bool = False  # whether certainly no earlier version of the job had this token
    has_earlier_token: bool = False  # whether a known earlier version has the same token
    has_earlier_time: bool = False  # whether an earlier version has the same time


def _read_version(key: tuple[Any, ...], job: Mapping[bytes, Any], found_in: tuple[Any, ...]) -> _Version:
    """Return the version with this key (namespace, job and number) from the fields of the job."""
    return _Version(
        found_in,
        key[:2],
        key[2],
        token=text_field(job.get(b"NomadTokenID")) or None,
        parent=text_field(job.get(b"ParentID")) or None,
        created=number_field(job.get(b"CreateIndex")),
        written=number_field(job.get(b"JobModifyIndex")),
        submitted=number_field(job.get(b"SubmitTime")),
        stopped=job.get(b"Stop") if isinstance(job.get(b"Stop"), bool) else None,
        has_runs=bool(job.get(b"Periodic") or job.get(b"ParameterizedJob")),
    )


def _actor_references(table: str, versions: Iterable[_Version], snapshot: Snapshot) -> Iterator[ActorReference]:
    """Yield the token of each version, unless it was copied. If that is unknown, the reference is not certain."""
    registrations, scalings = _registration_indexes(snapshot), _scaling_events(snapshot)
    for version in _compared_with_earlier(versions):
        origin = _origin_of_token(version, registrations, scalings)
        if version.token is not None and origin != "copied":
            by, identity = _parse_identity(version.token)
            index, time = version.written or None, version.submitted or None
            yield ActorReference(table, version.found_in, "registered", by, identity, origin == "own", index, time)


def _origin_of_token(
    version: _Version, registrations: Collection[tuple[Any, ...]], scalings: Collection[tuple[Any, ...]]
) -> Literal["own", "copied", "unknown"]:
    """Return whether the token of a version made it (`own`), or was copied from another version.

    Registering a job and `nomad job revert` write the token of the request. All else copies one: scaling, stopping, the
    automatic revert after a failed deployment, and running a periodic or parameterized job. The first rule that
    matches decides:

    1. It has the time of a scaling event: copied.
    2. Any of these is true, and it is not a run, which has the token of its parent: own.
       - It is the first version of the job.
       - The job is periodic or parameterized, and not stopped. Nomad neither scales nor reverts such a job.
       - A registration wrote an evaluation at the same Raft index.
       - No earlier version had the token, so there was nothing to copy.
    3. It has the time of an earlier version, which an automatic revert copies, too: copied.
    4. It is stopped, and an earlier version had the token: copied.
    5. Otherwise: unknown. If the token is a copy, the other version may be deleted, leaving no other trace.

    One case is wrong: if a task reverts a job with its own identity, the new version has the token of the version to
    which the job was reverted, and that counts as `own`.
    """
    if (*version.job, version.submitted) in scalings:
        return "copied"
    if version.parent is None:
        if version.written == version.created:
            return "own"
        if version.has_runs and version.stopped is False:
            return "own"
        if (*version.job, version.written) in registrations:
            return "own"
        if version.has_new_token:
            return "own"
    if version.has_earlier_time or (version.stopped and version.has_earlier_token):
        return "copied"
    return "unknown"


def _compared_with_earlier(versions: Iterable[_Version]) -> Iterator[_Version]:
    """Yield the versions with `has_new_token`, `has_earlier_token` and `has_earlier_time`."""
    by_job: dict[tuple[Any, ...], list[_Version]] = {}
    for version in versions:  # a job that was purged and registered again is another job
        by_job.setdefault((version.job, version.created), []).append(version)
    for versions_of_job in by_job.values():
        tokens: set[str | None] = set()
        times: set[int | None] = set()
        for earlier, version in enumerate(sorted(versions_of_job, key=attrgetter("number"))):
            # Version 5 has 5 earlier ones. If one was deleted or lost its token, it may have had the same token.
            all_tokens_known = version.number == earlier and None not in tokens
            yield version._replace(
                has_new_token=all_tokens_known and version.token not in tokens,
                has_earlier_token=version.token in tokens,
                has_earlier_time=version.submitted in times,
            )
            tokens.add(version.token)
            times.add(version.submitted)


def _scaling_events(snapshot: Snapshot) -> set[tuple[Any, ...]]:
    """Return the namespace, job and time of each scaling event. The new version keeps the previous token."""
    scalings: set[tuple[Any, ...]] = set()
    for key, record in snapshot.records("scaling_events").items():
        groups = dict(entries(pick(record, {"ScalingEvents": None}), b"ScalingEvents"))
        for group in groups:
            scalings.update((*key, number_field(event.get(b"Time"))) for event in maps(groups, group))
    return scalings


def _registration_indexes(snapshot: Snapshot) -> set[tuple[Any, ...]]:
    """Return the namespace, job and Raft index of registrations. Each wrote an evaluation at that index."""
    indexes = set()
    for record in snapshot.records("evals").values():
        if b"job-register" not in bytes(record):  # far faster than decoding
            continue
        evaluation = pick(record, _EVAL_FIELDS)
        if evaluation.get(b"TriggeredBy") == b"job-register":
            index = number_field(evaluation.get(b"CreateIndex"))
            if number_field(evaluation.get(b"JobModifyIndex")) == index:
                indexes.add((text_field(evaluation.get(b"Namespace")), text_field(evaluation.get(b"JobID")), index))
    return indexes


def node_drains(snapshot: Snapshot, only: Collection[tuple[Any, ...]] | None = None) -> Iterator[ActorReference]:
    """Yield who started, changed or ended the last drain of each node, or `only` of the nodes with some keys.

    Nomad 1.1 and newer record this.
    """
    for key, record in snapshot.records("nodes").items():
        if only is not None and key not in only:
            continue
        node = pick(record, {"LastDrain": None, "Events": None})
        drain = dict(entries(node, b"LastDrain"))
        if not drain.get(b"AccessorID"):
            continue
        events = node.get(b"Events") or []
        if not isinstance(events, list) or not all(isinstance(event, dict | None) for event in events):
            advice = "`snapkit verify FILE` reports which one."
            raise RecordError("The value is not a list of events.", "Node records, field Events", advice)
        # The same Raft log entry writes the drain and its event. A node keeps only its last ten events.
        requests = filter(_is_drain_request, maps(node, b"Events"))
        last = max(requests, key=lambda event: number_field(event.get(b"CreateIndex")) or 0, default={})
        by, identity = _parse_identity(text_field(drain[b"AccessorID"]) or str(drain[b"AccessorID"]))
        index = number_field(last.get(b"CreateIndex")) or None
        time = moment_field(last.get(b"Timestamp")) or moment_field(drain.get(b"StartedAt"))
        yield ActorReference("nodes", key, "drained", by, identity, True, index, time)


def _is_drain_request(event: Mapping[Any, Any]) -> bool:
    return event.get(b"Subsystem") == b"Drain" and event.get(b"Message") != _DRAIN_COMPLETE


def accessor_in(text: str) -> str:
    """Return the AccessorID in a field such as NomadTokenID; "" if the identity is no token."""
    by, identity = _parse_identity(text)
    return identity if by == "token" else ""


def _parse_identity(text: str) -> tuple[str, str]:
    """Return `by` and `id` of `ActorReference` for a server's name of an identity.

    This is `client:<ID>`, for example. For a token, old releases write only its ID.
    """
    if text.removeprefix("token:") in _NO_TOKEN:
        return "anonymous", ""
    by, colon, identity = text.partition(":")
    if colon:
        return by, identity
    return "token", text
