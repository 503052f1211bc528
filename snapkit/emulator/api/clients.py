"""The endpoints that a server forwards to its clients: logs, files, shells and statistics.

They validate the request and then reject it, because a backup has no clients. After a practice restore, the
statistics and the listing of a task's secrets show which allocations would still be running.
"""

from __future__ import annotations

import time
from collections.abc import Mapping
from typing import Any

from snapkit.emulator.api.core import Api, ApiError, Object, Request, Response, authorize, route

#: The response to a request for a client agent. Nomad's own message ends before the colon.
NO_PATH = "No path to node: this is a backup, and its tasks run elsewhere"

#: The statistics of an allocation that is still running. They are empty, but prove that a client has it.
_STATS: Mapping[str, Any] = {
    "ResourceUsage": {"MemoryStats": None, "CpuStats": None, "DeviceStats": []}, "Tasks": {},
}  # fmt: skip


@route("/client/fs/{action}/")
def no_allocation(api: Api, request: Request) -> Response:
    raise ApiError(400, "must provide a valid alloc id")


@route("/client/fs/{action}/{id:path}")
def files(api: Api, request: Request) -> Response:
    capabilities = ["read-fs"]
    if request.path["action"] == "logs":
        capabilities.append("read-logs")
        if not request.query.get("task"):
            raise ApiError(400, "must provide task name")
    alloc = _require_allocation(api, request, *capabilities)
    if request.path["action"] != "ls" or not request.query.get("path", "").endswith("/secrets"):
        raise (
            ApiError(404, NO_PATH)
            if api.server.ended is None or _still_runs(api, alloc)
            else _unknown_alloc_error(alloc["ID"])
        )
    _require_running(api, alloc)
    return Response([{"Name": "api.sock", "IsDir": False, "Size": 0, "FileMode": "Srw-rw-rw-"}])


#: The capability for each action on an allocation. All others need `read-job`.
_CAPABILITIES = {"gc": "submit-job", **dict.fromkeys(("restart", "signal", "pause", "resume"), "alloc-lifecycle")}


@route("/client/allocation/{id}/{action}", "GET", "PUT", "POST", "DELETE", bodiless=True)
def allocation(api: Api, request: Request) -> Response:
    action = request.path["action"]
    alloc = _require_allocation(api, request, _CAPABILITIES.get(action, "read-job"))
    if action not in ("stats", "checks"):
        raise ApiError(404, NO_PATH)
    _require_running(api, alloc)
    return Response({**_STATS, "Timestamp": time.time_ns()} if action == "stats" else {})


def _still_runs(api: Api, alloc: Object) -> bool:
    return alloc["ID"] not in (api.server.ended or ()) and alloc["ClientStatus"] == "running"


def _require_running(api: Api, alloc: Object) -> None:
    if api.server.ended is None:  # only after a restore is it known which allocations still run
        raise ApiError(404, NO_PATH)
    if not _still_runs(api, alloc):
        raise _unknown_alloc_error(alloc["ID"])


@route("/allocation/{id}/checks")
def checks(api: Api, request: Request) -> Response:
    _require_allocation(api, request, "read-job")
    raise ApiError(404, NO_PATH)


def _require_allocation(api: Api, request: Request, *capabilities: str) -> Object:
    """Return the allocation in the path, if it exists and the caller has one of the capabilities."""
    alloc_id = request.path["id"]
    alloc = api.get(
        "allocs", alloc_id, missing=_unknown_alloc_error(alloc_id), fields=("ID", "Namespace", "ClientStatus")
    )
    request.require(*capabilities, namespace=alloc["Namespace"])
    return alloc


def _unknown_alloc_error(alloc_id: str) -> ApiError:
    return ApiError(404, f'Unknown allocation "{alloc_id}"')


@route("/client/stats")
@route("/client/metadata")
@route("/client/identity")
def read_node(api: Api, request: Request) -> Response:
    return _reject_node_request(api, request, "read")


@route("/client/gc", "GET", "PUT", "POST", bodiless=True)
@route("/client/metadata", "PUT", "POST")
@route("/client/identity/renew", "PUT", "POST")
def write_node(api: Api, request: Request) -> Response:
    return _reject_node_request(api, request, "write")


def _reject_node_request(api: Api, request: Request, level: str) -> Response:
    node = request.query.get("node_id") or str(request.body.get("NodeID") or "")
    if not node:
        raise ApiError(400, "No local Node and node_id not provided")
    authorize(request.acl.allow_node(level))
    api.get("nodes", node, missing=ApiError(404, f"Unknown node {node}"))
    raise ApiError(404, NO_PATH)
