"""A simulated cluster, which handles requests to Nomad's API and applies their writes to its state.

The package `api` computes the responses, and `endpoint` receives and sends the HTTP messages.

A state is immutable, and a write replaces it. Each request works on the state that was current when it began, so reads
wait neither for each other nor for writes. Only writes are serialized.
"""

from __future__ import annotations

import os
import pickle
import re
import secrets
import threading
import time
import zlib
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, replace
from datetime import datetime
from typing import IO, Any, NamedTuple

import msgspec

from snapkit._internal.schema.codec import MSGSPEC_ERRORS, is_utf8_error, parse_duration
from snapkit._internal.time_units import SECOND
from snapkit.analysis.access.token_resolution import Identity, TokenExpiredError, TokenNotFoundError
from snapkit.archive import Source, describe
from snapkit.archive.io import age_encryption
from snapkit.emulator.api.core import Api, ApiError, Request, Response, Server, Session
from snapkit.emulator.api.operate import fail_nodes_except
from snapkit.emulator.api.routing import find_route
from snapkit.emulator.copy_warning import copy_warning
from snapkit.emulator.go import FALSE, TRUE
from snapkit.emulator.state import ServedState, open_restored, open_source, running_allocations
from snapkit.errors import RecordError, SnapshotError
from snapkit.snapshot.edit import Edits

STATUSES = "/v1/jobs/statuses"  # this endpoint only reads, although the web UI sends it a POST
MAX_CACHED_BYTES = 4 << 20  # total size of the compressed responses in a cluster's cache
DEFAULT_WAIT, MAX_WAIT = 300.0, 600.0  # seconds that a blocking query waits for a change


@dataclass(frozen=True, slots=True)
class Faults:
    """Simulated faults, for tests and training.

    Attributes:
        no_leader: Whether the cluster has no leader. It then serves only `stale` reads.
        delay: The delay of each response, in seconds.
        cut: The number of bytes of an archive after which the connection is dropped.
        digest: `wrong` or `missing` for a faulty Digest header of an archive.
        corrupt: Whether one bit of a saved archive is flipped. The Digest header matches the corrupt archive.
        forbidden: Whether all requests are rejected with HTTP 403.
        html: Whether a save returns an HTML page with status 200, as a proxy might.
    """

    no_leader: bool = False
    delay: float = 0.0
    cut: int | None = None
    digest: str | None = None
    corrupt: bool = False
    forbidden: bool = False
    html: bool = False

    def __post_init__(self) -> None:
        if self.digest not in (None, "wrong", "missing"):
            raise SnapshotError(f"Invalid digest fault {self.digest!r}", advice="use wrong or missing")


NO_FAULTS = Faults()


class _View(NamedTuple):
    """A state, with the values that were current together with it."""

    state: ServedState
    server: Server
    raft_index: int


class SimulatedCluster:
    """A single-server cluster whose state is a snapshot."""

    def __init__(
        self,
        source: Source,
        *,
        server: Server,
        session: Session,
        keystore: str | os.PathLike[str] | None = None,
        identity: age_encryption.Identity | None = None,
        now: datetime | None = None,
        faults: Faults = NO_FAULTS,
        heartbeat: float | None = None,
        clock: Callable[[], float] = time.monotonic,
        caches_responses: bool = False,
    ) -> None:
        """Open the source. With `caches_responses`, a repeated read does not reload an unloaded state."""
        self.faults = faults  # can be changed at any time
        self.source = describe(source)
        self.server = server
        self.session = session
        self.changes = 0  # the number of state changes so far
        self._now = now
        self._keystore = os.fspath(keystore) if keystore is not None else None
        self._heartbeat = heartbeat
        self._clock = clock
        self._write_lock = threading.RLock()  # held from reading a state until its successor is installed
        self._lock = threading.Lock()  # held briefly: _state, _raft_index, server and changes are replaced together
        self._state = open_source(source, identity, now)
        self.in_memory = self._state.in_memory
        self.copy_warning = copy_warning(self._state.snapshot)  # for the web UI. Only a restore changes it
        self._raft_index = self._state.snapshot.meta.index or 0
        self._initial_nodes = set(self._state.snapshot.table("nodes", []).index)  # only these nodes send heartbeats
        self._restored_at: float | None = None  # the time of a restore, until missed heartbeats are handled
        self._caches_responses = caches_responses
        self._responses: dict[Any, bytes] = {}  # the results of answer() by request, pickled and compressed

    @property
    def token(self) -> str:
        """A management token for this cluster. It works without knowing any token of the snapshot."""
        return self.session.token

    @property
    def ages(self) -> bool:
        """Whether restored nodes may still miss their heartbeats, so that the state changes without a request."""
        return self._heartbeat is not None and self._restored_at is not None

    # -- unloading

    def close_state(self) -> None:
        """Delete the temporary files of the state."""
        with self._write_lock:
            self._state.close()

    def sleep(self) -> None:
        """Unload the state from memory until a request needs it. A state that is in use stays loaded."""
        self._state.unload()

    def wake(self) -> None:
        """Load the state ahead of the next request."""
        with self._current():
            pass

    @contextmanager
    def _current(self) -> Iterator[_View]:
        """Yield the current state, loaded. It stays open until the block ends, even if a write replaces it."""
        with self._lock:
            view = _View(self._state, self.server, self._raft_index)
            view.state.retain()
        try:
            view.state.load()
            yield view
        finally:
            view.state.release()

    # -- requests

    def answer(
        self, method: str, path: str, query: dict[str, str], secret: str, body: bytes, *, host: str = ""
    ) -> tuple[Response, dict[str, str]]:
        """Handle a request, apply its writes to the state, and return the response with its headers.

        `path` is percent-encoded, and `host` is the address that the client used. A rejected request raises ApiError.
        """
        is_read = method == "GET" or path == STATUSES
        if not self._caches_responses or not is_read or self.ages:
            return self._handle(method, path, query, secret, body, host)
        parameters = frozenset((name, value) for name, value in query.items() if name not in ("index", "wait"))
        key = self.changes, self.faults, method, path, parameters, secret, body, host
        if packed := self._responses.get(key):
            cached: tuple[Response, dict[str, str]] = pickle.loads(zlib.decompress(packed))
            return cached
        result = self._handle(method, path, query, secret, body, host)
        self._responses[key] = zlib.compress(pickle.dumps(result), 1)
        if sum(map(len, self._responses.values())) > MAX_CACHED_BYTES:
            self._responses.clear()
        return result

    def _handle(
        self, method: str, path: str, query: dict[str, str], secret: str, body: bytes, host: str
    ) -> tuple[Response, dict[str, str]]:
        route, captured = find_route(method, path)
        check_query(query)

        def run_handler(view: _View) -> tuple[Response, Api]:
            for_tokens = path.startswith("/v1/acl/token/")
            identity = self._identify(view.state, "" if route.public else secret, for_tokens=for_tokens)
            document = parse_body(body, required=method in ("PUT", "POST") and not route.bodiless)
            api = self._make_api(view, host)
            try:
                return route.handler(api, Request(query, identity, captured, document, secret, bool(body))), api
            except (AttributeError, KeyError, TypeError, ValueError, RecordError) as error:
                if method == "GET":
                    raise
                # The JSON does not match Nomad's schema. A real server returns the error of Go's decoder.
                raise ApiError(400, f"the body does not match the schema of Nomad's API ({error})") from error

        self._expire_heartbeats()
        with self._current() as view:
            response, api = run_handler(view)
        if api.edits:  # only this identifies a write: searches and plans are POST requests too
            with self._write_lock, self._current() as latest:
                if latest.state is not view.state:  # another write came first, so checks and edits are stale
                    response, api = run_handler(latest)
                self._apply(latest.state, api)
        headers = {"Content-Type": "application/json"}
        if response.write:
            headers["X-Nomad-Index"] = str(response.index)
        else:
            headers |= self.state_headers(response.index)
        if response.next_token:
            headers["X-Nomad-Nexttoken"] = response.next_token
        return response, headers

    def _make_api(self, view: _View, reached_at: str = "") -> Api:
        """Return the API for one request or another state change."""
        server = replace(view.server, leader=not self.faults.no_leader, reached_at=reached_at)
        snapshot, authority, cache = view.state.snapshot, view.state.authority, view.state.cache
        return Api(snapshot, authority, server, self.session, self._keystore, cache, view.raft_index + 1)

    def _apply(self, state: ServedState, api: Api) -> None:
        """Apply the edits of a request to the current state. The caller holds the write lock."""
        if api.edits:
            self._replace_state(state.changed(api.edits, api.next_index), api.next_index, self.server)

    def _identify(self, state: ServedState, secret: str, *, for_tokens: bool = False) -> Identity:
        """Return the identity of a token, with its permissions. Only endpoints `for_tokens` report that it expired."""
        if self.is_session_token(secret):
            return Identity.everyone(self.session.name)
        try:
            return state.authority.resolve(secret.lower())  # Nomad ignores the case, because tokens are UUIDs
        except (TokenNotFoundError, TokenExpiredError) as error:
            if for_tokens and isinstance(error, TokenExpiredError):
                raise ApiError(500, "ACL token expired") from None
            raise ApiError(403, "Permission denied") from None

    def is_session_token(self, secret: str) -> bool:
        return secrets.compare_digest(secret.encode(), self.token.encode())

    def state_headers(self, index: int | None) -> dict[str, str]:
        """Return Nomad's index and leader headers. `index` is None for responses that have none."""
        if index is None:
            return {}
        leader = str(not self.faults.no_leader).lower()
        return {"X-Nomad-Index": str(index), "X-Nomad-Lastcontact": "0", "X-Nomad-Knownleader": leader}

    def knows(self, secret: str) -> bool:
        """Whether a token is the session token or exists in the state."""
        if self.is_session_token(secret):  # the state can stay unloaded
            return True
        with self._current() as view:
            return view.state.authority.has(secret.lower())

    def has_acls(self) -> bool:
        """Whether ACLs are enabled in the state."""
        with self._current() as view:
            return view.state.authority.enabled

    def may_snapshot(self, secret: str, restore: bool) -> bool:
        """Whether a token may restore a snapshot or, if `restore` is false, save one."""
        if self.is_session_token(secret):
            return True
        try:
            with self._current() as view:
                acl = self._identify(view.state, secret).acl
        except ApiError:
            return False
        return acl.management or (not restore and acl.allow_operator("snapshot-save"))

    # -- the state

    def archive(self) -> tuple[IO[bytes], bytes]:
        """Return a new file handle for the served archive, and its SHA-256."""
        self._expire_heartbeats()
        with self._write_lock, self._current() as (state, server, raft_index):
            if raft_index > (state.snapshot.meta.index or 0):  # a restored archive has its old index
                self._replace_state(state.changed(Edits(), raft_index), raft_index, server)
            with self._current() as latest:
                file, digest = latest.state.archive()
                return os.fdopen(os.dup(file.fileno()), "rb"), digest

    def swap(self, file: IO[bytes]) -> None:
        """Replace the state with an archive, as a restore does. Raise ApiError if Nomad would reject it."""
        with self._current() as served:
            state = open_restored(file, self._now, self.in_memory, served.state.snapshot)
        with self._write_lock, self._current() as old:
            # Clients keep running their allocations, and start none that only the restored state lists.
            still_running = running_allocations(old.state.snapshot) - (old.server.ended or frozenset())
            ended = running_allocations(state.snapshot) - still_running
            raft_index = max(old.raft_index, state.snapshot.meta.index or 0) + 1
            self._restored_at = self._clock()
            self.copy_warning = copy_warning(state.snapshot)
            self._replace_state(state, raft_index, replace(old.server, ended=ended, restored=raft_index))

    def _heartbeats_are_overdue(self) -> bool:
        restored_at = self._restored_at
        if self._heartbeat is None or restored_at is None:
            return False
        return self._clock() - restored_at >= self._heartbeat

    def _expire_heartbeats(self) -> None:
        """Mark restored nodes as down if they do not exist in this cluster, once their heartbeats are overdue."""
        if not self._heartbeats_are_overdue():
            return
        with self._write_lock, self._current() as view:
            if not self._heartbeats_are_overdue():  # another request came first
                return
            try:
                api = self._make_api(view)
                fail_nodes_except(api, self._initial_nodes)
                self._apply(view.state, api)
            finally:
                self._restored_at = None  # last, so that concurrent requests wait for the new state

    def _replace_state(self, state: ServedState, raft_index: int, server: Server) -> None:
        """Install a new state. The caller holds the write lock."""
        old = self._state
        with self._lock:
            self._state, self._raft_index, self.server = state, raft_index, server
            self.changes += 1
        old.close()


# -- request parsing


def seconds_to_wait(query: Mapping[str, str]) -> float:
    """Return the timeout of a blocking query, in seconds."""
    try:
        seconds = parse_duration(query.get("wait")) / SECOND
    except RecordError as error:
        raise ApiError(400, "Invalid wait time") from error
    return min(seconds if seconds > 0 else DEFAULT_WAIT, MAX_WAIT)


def check_query(query: Mapping[str, str]) -> None:
    """Validate the parameters that all endpoints share. An int64 has up to 19 digits, and a uint64 up to 20."""
    if query.get("stale", "") not in ("", *TRUE, *FALSE):
        raise ApiError(400, "Expect `true` or `false` for `stale` query string parameter")
    if not re.fullmatch("[+-]?[0-9]{1,19}|", query.get("per_page", "")):
        raise ApiError(400, "Expect a number for `per_page` query string parameter")
    seconds_to_wait(query)
    if not re.fullmatch("[0-9]{0,20}", query.get("index", "")):
        raise ApiError(400, "Invalid index")


def parse_body(body: bytes, required: bool) -> dict[str, Any]:
    if not body and required:
        raise ApiError(400, "Request body is empty")
    if not body:
        return {}
    try:
        document = msgspec.json.decode(body)
    except MSGSPEC_ERRORS as error:
        if is_utf8_error(error) or isinstance(error, RecursionError):
            raise ApiError(400, "the body is not JSON, or is nested too deeply") from error
        message = "unexpected EOF"
        if position := re.search(r"\(byte (\d+)\)", str(error)):
            # msgspec counts the first trailing character as read, and can stop at the end of the body.
            offset = int(position[1]) - ("trailing characters" in str(error))
            character = chr(body[min(offset, len(body) - 1)])
            message = f"invalid character {character!r} looking for beginning of value"
        raise ApiError(400, message) from error
    if document is not None and not isinstance(document, dict):
        json_type = {list: "array", str: "string", bool: "bool"}.get(type(document), "number")
        raise ApiError(400, f"json: cannot unmarshal {json_type} into Go value")
    return document or {}
