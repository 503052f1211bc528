"""The endpoints that a server forwards to its clients: logs, files, shells and statistics.

They check the request and then refuse it, because a backup has no clients. After a restore, as people practise it, the
statistics tell which allocations would still run.
"""

from __future__ import annotations

import time
from collections.abc import Mapping
from typing import Any

from snapkit.server.api.core import Answer, Api, ApiError, Object, Request, authorize, route

NO_PATH = "No path to node: this is a backup, and its tasks run elsewhere"

#: The statistics of an allocation that still runs. They have no figures, but show that a client knows it.
_STATS: Mapping[str, Any] = {
    "ResourceUsage": {"MemoryStats": None, "CpuStats": None, "DeviceStats": []}, "Tasks": {},
}  # fmt: skip


@route("/client/fs/{what}/")
def no_allocation(api: Api, request: Request) -> Answer:
    raise ApiError(400, "must provide a valid alloc id")


@route("/client/fs/{what}/{id:path}")
def files(api: Api, request: Request) -> Answer:
    rights = ["read-fs"]
    if request.path["what"] == "logs":
        rights.append("read-logs")
        if not request.query.get("task"):
            raise ApiError(400, "must provide task name")
    _require_allocation(api, request, *rights)
    raise ApiError(404, NO_PATH)


#: The rights to act on an allocation. Everything else needs `read-job`.
_RIGHTS = {"gc": "submit-job", **dict.fromkeys(("restart", "signal", "pause", "resume"), "alloc-lifecycle")}


@route("/client/allocation/{id}/{what}", "GET", "PUT", "POST", "DELETE", bodiless=True)
def allocation(api: Api, request: Request) -> Answer:
    what, ended = request.path["what"], api.server.ended
    alloc = _require_allocation(api, request, _RIGHTS.get(what, "read-job"))
    if what != "stats" or ended is None:  # only after a restore is it known which allocations still run
        raise ApiError(404, NO_PATH)
    if alloc["ID"] in ended or alloc["ClientStatus"] != "running":
        raise _unknown(alloc["ID"])
    return Answer({**_STATS, "Timestamp": time.time_ns()})


@route("/allocation/{id}/checks")
def checks(api: Api, request: Request) -> Answer:
    _require_allocation(api, request, "read-job")
    raise ApiError(404, NO_PATH)


def _require_allocation(api: Api, request: Request, *rights: str) -> Object:
    """Return the allocation in the path, if it exists and the caller has one of the permissions."""
    alloc = api.get("allocs", request.path["id"], missing=_unknown(request.path["id"]))
    request.require(*rights, namespace=alloc["Namespace"])
    return alloc


def _unknown(alloc_id: str) -> ApiError:
    return ApiError(404, f'Unknown allocation "{alloc_id}"')


@route("/client/stats")
@route("/client/metadata")
@route("/client/identity")
def read_node(api: Api, request: Request) -> Answer:
    return _refuse_for_node(api, request, "read")


@route("/client/gc", "GET", "PUT", "POST", bodiless=True)
@route("/client/metadata", "PUT", "POST")
@route("/client/identity/renew", "PUT", "POST")
def write_node(api: Api, request: Request) -> Answer:
    return _refuse_for_node(api, request, "write")


def _refuse_for_node(api: Api, request: Request, right: str) -> Answer:
    node = request.query.get("node_id") or str(request.body.get("NodeID") or "")
    if not node:
        raise ApiError(400, "No local Node and node_id not provided")
    authorize(request.acl.allow_node(right))
    api.get("nodes", node, missing=ApiError(404, f"Unknown node {node}"))
    raise ApiError(404, NO_PATH)
