"""Handles the HTTP requests to a served cluster: authentication, days, blocking queries and restores.

The package `api` computes the responses, and `responses` encodes them. The module `days` defines a day.
"""

from __future__ import annotations

import asyncio
import base64
import ipaddress
import math
import re
import secrets
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import unquote

from starlette.concurrency import run_in_threadpool
from starlette.requests import ClientDisconnect
from starlette.requests import Request as HttpRequest
from starlette.responses import Response as HttpResponse

from snapkit._internal.files import closed_on_error
from snapkit.client.connection import SERVED_PATH, SERVED_TEXT
from snapkit.emulator import state
from snapkit.emulator.api.core import ApiError, Response
from snapkit.emulator.cluster import STATUSES, SimulatedCluster, seconds_to_wait
from snapkit.emulator.go import TRUE, go_json
from snapkit.emulator.protocol import receive_chunks
from snapkit.emulator.responses import archive_response, compressed_response, json_response, redirect, text_response
from snapkit.emulator.served_states import WRITES, Days
from snapkit.emulator.web_ui import POLICY, WebUI
from snapkit.errors import SnapshotError

_WithHeaders = tuple[Response, dict[str, str]]

SNAPSHOT = "/v1/operator/snapshot"
DAYS = "/v1/at/"  # the prefix of paths such as /v1/at/monday/jobs, on a server with several days
MAX_LABEL = 80  # characters that the web UI shows beside the name of a day
#: Paths that Nomad redirects to the same path with a trailing slash.
_WITHOUT_SLASH = re.compile("/v1/(job|node|allocation|evaluation|deployment|service|var)")
MAX_BODY = 64 << 20  # bytes; a job specification is a few kilobytes
MAX_ANONYMOUS_BODY = 256 << 10  # bytes from a caller without a valid token; parsed JSON needs 25 times as much memory
POLL_INTERVAL = 1.0  # seconds after which a blocking query checks whether nodes have missed their heartbeats
#: Paths that need no token: they reveal no state, or exchange the one-time token of a login link.
OPEN_PATHS = (
    "/v1/status/leader",
    "/v1/status/peers",
    "/v1/regions",
    "/v1/agent/health",
    "/v1/acl/token/onetime/exchange",
)
NEEDS_TOKEN = (
    "Permission denied: a served snapshot needs a token. Use the NOMAD_TOKEN that snapkit printed. "
    "For Nomad's own behavior, serve it with --allow-anonymous (in Python: allow_anonymous=True)."
)


class Site(SimulatedCluster):
    """A cluster with the settings that an `Endpoint` needs. `ServedCluster` sets and documents them."""

    address: str
    uds: Path | None
    http_auth: str | None
    allow_anonymous: bool
    web_ui: WebUI | None
    days: Days | None

    @property
    def ending(self) -> bool:
        """Whether the server is about to stop."""
        raise NotImplementedError


class Endpoint:
    """The ASGI application. It uses the raw path, because a job's ID may contain an escaped slash."""

    def __init__(self, served: Site) -> None:
        self._served = served

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        request = HttpRequest(scope, receive)
        try:
            response = await self._respond(request)
        except ApiError as error:
            response = text_response(error.status, error.text)
            response.headers.update(self._served.state_headers(error.index))
            if error.status in (408, 413):  # the rest of the body is unread, so the connection can't be reused
                response.headers["Connection"] = "close"
        except ClientDisconnect:
            return
        except SnapshotError as error:
            response = text_response(500, str(error))
        response.headers["Vary"] = "Accept-Encoding"
        response.raw_headers = [(name.title(), value) for name, value in response.raw_headers]  # as in Go
        await response(scope, receive, send)

    async def _respond(self, request: HttpRequest) -> HttpResponse:
        """Return the response to a request, or raise the error with which a server rejects it."""
        served = self._served
        if served.faults.delay:
            await asyncio.sleep(served.faults.delay)
        path = request.scope["raw_path"].decode("ascii", "replace")
        self._reject_cross_origin(request)
        self._check_http_auth(request)
        if path == SERVED_PATH:
            return text_response(200, SERVED_TEXT)
        if served.web_ui is not None and (path in ("/", "/ui") or path.startswith("/ui/")):
            return await self._serve_ui_file(served.web_ui, request, path)
        if served.days is None:
            return await self._respond_from(served, request, path, lambda: served.ending)
        return await self._respond_from_day(served.days, request, path)

    async def _respond_from_day(self, days: Days, request: HttpRequest, path: str) -> HttpResponse:
        """Respond from the day that a request names, or from the selected day."""
        served = self._served
        name, path = self._named_day(request, path)
        is_days_endpoint = not path
        is_unknown = name != "" and days.named(name) is None
        if is_days_endpoint or is_unknown:  # the response lists file names, or Nomad must rebuild the day
            await self._authorize_snapshot(served, request, restore=True)
        if is_days_endpoint:
            return await self._respond_for_days(days, request, name)
        if not _request_token(request) and path not in OPEN_PATHS:  # reject it before a day is opened
            await self._require_token(served, request)
        chosen = days.chosen
        try:
            cluster = await run_in_threadpool(days.find, name)
        except SnapshotError:  # the error contains the file's path
            await self._authorize_snapshot(served, request, restore=True)
            raise
        cluster.faults = served.faults
        # Blocking queries end when another day is selected, because the web UI no longer needs them.
        return await self._respond_from(cluster, request, path, lambda: served.ending or days.chosen is not chosen)

    def _named_day(self, request: HttpRequest, path: str) -> tuple[str, str]:
        """Return the name of a day, and the path without it. The path is "" for the endpoints that manage days.

        For `/v1/at/monday/jobs`, this is `("monday", "/v1/jobs")`, and for `/v1/at/monday`, `("monday", "")`. The name
        can also be the URL's user name, as in `http://monday@127.0.0.1:4646`. If there is none, it is "".
        """
        if path.startswith(DAYS):
            name, slash, endpoint = path.removeprefix(DAYS).partition("/")
            return unquote(name), f"/v1/{endpoint}" if slash else ""
        if self._served.http_auth is None:  # otherwise the URL's credentials are for basic authentication
            return _basic_auth_user(request), path
        return "", path

    async def _respond_for_days(self, days: Days, request: HttpRequest, name: str) -> HttpResponse:
        """List the days (`GET /v1/at/`) or the writes in the log (`…/writes`), or select a day (`PUT …/friday`)."""
        if request.method == "PUT" and name:
            await run_in_threadpool(days.choose, name, request.query_params.get("label", "")[:MAX_LABEL])
            body: Any = days.to_json()
        elif request.method != "GET" or name not in ("", WRITES):
            raise ApiError(405, "Invalid method")
        elif name == WRITES:
            body = await run_in_threadpool(days.writes)
        else:
            if "triage" in request.query_params:
                await run_in_threadpool(days.judge)
            body = days.to_json()
        return HttpResponse(go_json(body), media_type="application/json")

    async def _respond_from(
        self, cluster: SimulatedCluster, request: HttpRequest, path: str, is_canceled: Callable[[], bool]
    ) -> HttpResponse:
        """Respond from one cluster. A blocking query ends as soon as `is_canceled` returns True."""
        query = dict(reversed(request.query_params.multi_items()))  # if a parameter is repeated, the first value wins
        lacks_slash = _WITHOUT_SLASH.fullmatch(path) is not None
        if "//" in path or lacks_slash:
            with_day = request.scope["raw_path"].decode("ascii", "replace")
            return redirect(re.sub("/+", "/", with_day) + "/" * lacks_slash, request.url.query)
        _reject_early(cluster, request.method, path, query)
        if path == SNAPSHOT:
            await self._authorize_snapshot(cluster, request, restore=request.method != "GET")
            if request.method == "GET":
                return await run_in_threadpool(archive_response, cluster, request)
            return await self._receive_archive(cluster, request)
        if path not in OPEN_PATHS:
            await self._require_token(cluster, request)
        secret = _request_token(request)
        max_body = MAX_ANONYMOUS_BODY
        if request.method != "GET" and await run_in_threadpool(cluster.knows, secret):
            max_body = MAX_BODY
        body = await _read_body(request, max_body)
        handle = partial(
            cluster.answer, request.method, path, query, secret, body, host=request.headers.get("Host", "")
        )
        is_pretty = query.get("pretty", "0") != "0"
        is_blocking = query.get("index") and (request.method == "GET" or path == STATUSES)
        if not is_blocking:  # A change of threads costs more than most handlers, so there is only one.
            return await run_in_threadpool(lambda: json_response(*handle(), request, is_pretty=is_pretty))
        response, headers = await _blocking_query(cluster, request, query, handle, is_canceled)
        # Encoding and compressing a long list must not block the event loop.
        return await run_in_threadpool(json_response, response, headers, request, is_pretty=is_pretty)

    async def _require_token(self, cluster: SimulatedCluster, request: HttpRequest) -> None:
        """Reject a request without a known token, regardless of the snapshot's own ACLs."""
        secret = _request_token(request)
        if self._served.allow_anonymous or cluster.is_session_token(secret):
            return
        is_known = await run_in_threadpool(cluster.knows, secret) if secret else False
        if is_known:
            return
        has_acls = await run_in_threadpool(cluster.has_acls) if secret else False
        if has_acls:  # Nomad rejects this token, too
            raise ApiError(403, "Permission denied")
        raise ApiError(403, NEEDS_TOKEN)

    async def _authorize_snapshot(self, cluster: SimulatedCluster, request: HttpRequest, *, restore: bool) -> None:
        """Reject a request whose token may not save a snapshot or, with `restore`, restore one."""
        await self._require_token(cluster, request)
        if not await run_in_threadpool(cluster.may_snapshot, _request_token(request), restore=restore):
            raise ApiError(403, "Permission denied")

    def _reject_cross_origin(self, request: HttpRequest) -> None:
        """Reject requests that another website makes through the user's browser.

        This includes DNS rebinding, where the other site's host name resolves to this server.
        """
        served = self._served
        # Other sites may link to the web UI.
        opens_page = request.headers.get("Sec-Fetch-Dest") == "document" and request.url.path.startswith("/ui/")
        if request.headers.get("Sec-Fetch-Site") == "cross-site" and not opens_page:
            raise ApiError(403, f"This is {served.address}. Cross-origin requests are rejected.")
        if served.uds is not None or not is_loopback(served.server.host):
            return
        for header in (request.headers.get("Host", ""), request.headers.get("Origin", "").rpartition("//")[2]):
            name = header[1:].partition("]")[0] if header.startswith("[") else header.partition(":")[0]
            if name and not is_loopback(name.lower()):
                raise ApiError(403, f"This is {served.address}. It rejects requests for {name:.100}.")

    def _check_http_auth(self, request: HttpRequest) -> None:
        """Check the credentials of basic authentication, if the cluster requires them."""
        credentials = self._served.http_auth
        if credentials is None:
            return
        expected = f"Basic {base64.b64encode(credentials.encode()).decode()}"
        if not secrets.compare_digest(request.headers.get("Authorization", "").encode(), expected.encode()):
            raise ApiError(401, "Unauthorized")

    async def _serve_ui_file(self, web_ui: WebUI, request: HttpRequest, path: str) -> HttpResponse:
        if request.method not in ("GET", "HEAD"):
            raise ApiError(405, "Invalid method")
        if not path.startswith("/ui/"):
            return redirect("/ui/", request.url.query)
        prefix = request.headers.get("X-Forwarded-Prefix", "")
        if not re.fullmatch(r"(/[\w.@%~-]+)*", prefix):
            raise ApiError(400, "X-Forwarded-Prefix is not a path")
        name = unquote(path.removeprefix("/ui/"))
        served = self._served
        content, media_type = await run_in_threadpool(
            web_ui.file, name, prefix, _request_token(request), served.days, served.copy_warning
        )
        if not content:
            raise ApiError(404, "")
        return compressed_response(content, {"Content-Security-Policy": POLICY}, request, media_type=media_type)

    async def _receive_archive(self, cluster: SimulatedCluster, request: HttpRequest) -> HttpResponse:
        with closed_on_error(state.temporary_file("the restored archive", cluster.in_memory)) as file:
            async for chunk in receive_chunks(request):
                await run_in_threadpool(file.write, chunk)
            await run_in_threadpool(cluster.swap, file)
        return HttpResponse()


def is_loopback(host: str) -> bool:
    """Whether a host name or IP address can only be reached from this machine."""
    try:
        return host == "localhost" or ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False


# -- requests


def _reject_early(cluster: SimulatedCluster, method: str, path: str, query: dict[str, str]) -> None:
    """Raise the errors that a server returns before it checks the token and the body."""
    if cluster.faults.forbidden:
        raise ApiError(403, "Permission denied")
    if query.get("region", cluster.server.region) != cluster.server.region:
        raise ApiError(500, "No path to region")
    if path == SNAPSHOT and method not in ("GET", "PUT", "POST"):
        raise ApiError(405, "Invalid method")
    reads_stale = method == "GET" and query.get("stale") in ("", *TRUE)
    if cluster.faults.no_leader and not reads_stale and not path.startswith("/v1/agent/"):
        raise ApiError(500, "No cluster leader")


async def _blocking_query(
    cluster: SimulatedCluster,
    request: HttpRequest,
    query: dict[str, str],
    handle: Callable[[], _WithHeaders],
    is_canceled: Callable[[], bool],
) -> _WithHeaders:
    """Repeat a request after each state change, until the response's index exceeds the query's or it times out.

    Return the last response and its headers, or raise its error: a query can also wait for an object that is missing.
    """
    deadline = time.monotonic() + seconds_to_wait(query)
    pages: list[set[Any]] = []  # the jobs in each response of /v1/jobs/statuses
    while True:
        changes = cluster.changes
        api_error = None
        try:
            response, headers = await run_in_threadpool(handle)
            index = response.index
            if response.list_index:
                pages.append({(job["Namespace"], job["ID"]) for job in response.body})
                # The index is that of the last change to a job on the page. A job that left the page does not raise it,
                # but Nomad then also responds, with the index of the last change to any job.
                if pages[-1] != pages[0]:
                    index = response.list_index
                    headers |= cluster.state_headers(index)
        except ApiError as error:
            api_error, index = error, error.index
        is_new = index is None or index > int(query["index"])
        if is_new or not await _wait_for_change(cluster, changes, request, deadline, is_canceled):
            if api_error is not None:
                raise api_error
            return response, headers


async def _wait_for_change(
    cluster: SimulatedCluster, changes: int, request: HttpRequest, deadline: float, is_canceled: Callable[[], bool]
) -> bool:
    """Wait until a cluster has had more than this number of changes. Return False if the query ends first."""
    # Without a change, restored nodes may still miss their heartbeats.
    next_check = time.monotonic() + POLL_INTERVAL if cluster.ages else math.inf
    while cluster.changes == changes and time.monotonic() < next_check:
        if time.monotonic() >= deadline or is_canceled():
            return False
        await asyncio.sleep(0.05)
        if await request.is_disconnected():
            raise ClientDisconnect
    return True


async def _read_body(request: HttpRequest, limit: int) -> bytes:
    body = bytearray()
    async for chunk in receive_chunks(request):
        body += chunk
        if len(body) > limit:
            raise ApiError(413, "http: request body too large")
    return bytes(body)


def _request_token(request: HttpRequest) -> str:
    """Return the ACL token of a request; "" if it has none."""
    if token := request.headers.get("X-Nomad-Token", "").strip():
        return token
    credentials = _authorization_value(request, "bearer").split()
    return credentials[0] if credentials else ""


def _authorization_value(request: HttpRequest, scheme: str) -> str:
    """Return the Authorization header without its scheme; "" if it has another scheme."""
    sent_scheme, _, credentials = request.headers.get("Authorization", "").partition(" ")
    return credentials if sent_scheme.lower() == scheme else ""


def _basic_auth_user(request: HttpRequest) -> str:
    """Return the name in `http://monday@127.0.0.1:4646`, which clients send as basic auth; "" if there is none."""
    try:
        return (
            base64.b64decode(_authorization_value(request, "basic")).decode().removesuffix(":")
        )  # a timestamp has colons, too
    except ValueError:
        return ""
