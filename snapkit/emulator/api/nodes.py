"""The endpoints that read nodes, node pools, volumes and plugins."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from operator import itemgetter

from snapkit.emulator.api.core import Api, ApiError, Object, Request, Response, Stub, authorize, pick, route
from snapkit.emulator.api.jobs import JOB_FIELDS, alloc_fields, alloc_stub, is_terminal, job_stub
from snapkit.emulator.api.lists import Selection, full_list, in_namespaces, paginate
from snapkit.emulator.api.table import POSITION, Row

#: The fields of a node in a list, beside `Address`, `Version` and `Drain`.
NODE_STUB = (
    "ID", "Attributes", "Datacenter", "Name", "NodePool", "NodeClass", "SchedulingEligibility", "Status",
    "StatusDescription", "Drivers", "HostVolumes", "LastDrain", "NodeResources", "ReservedResources", "CreateIndex",
    "ModifyIndex",
)  # fmt: skip
_READ_FOR_STUB = (*NODE_STUB, "HTTPAddr", "DrainStrategy")


# -- nodes


@route("/nodes")
def nodes(api: Api, request: Request) -> Response:
    try:
        stub = _node_stub(api, request)
    except ApiError as error:
        raise ApiError(400, f"Failed to parse node list fields: {error.text}") from error
    authorize(request.acl.allow_node("read"))
    return paginate(api, request, Selection("nodes"), fields=_READ_FOR_STUB, stub=stub, reversible=False)


def _node_stub(api: Api, request: Request) -> Stub:
    resources, os = request.flag("resources"), request.flag("os")

    def stub(node_: Object) -> Object:
        attributes = node_.get("Attributes") or {}
        result = {name: node_.get(name) for name in NODE_STUB}
        result["Address"] = (node_.get("HTTPAddr") or "").rpartition(":")[0].strip("[]")
        result["Version"] = attributes.get("nomad.version", "")
        result["Drain"] = node_.get("DrainStrategy") is not None
        result["Attributes"] = {"os.name": attributes.get("os.name", "")} if os else None
        if resources:
            whole = api.computed_row("nodes", api.rows("nodes", ID=node_["ID"])[-1])
            result["NodeResources"] = _without_buses(whole).get("NodeResources")
        else:
            result["NodeResources"] = result["ReservedResources"] = None
        return result

    return stub


@route("/node/pools")
def node_pools(api: Api, request: Request) -> Response:
    readable = Selection("node_pools", predicate=lambda row: request.acl.allow_node_pool(row["Name"], "read"))
    return paginate(api, request, readable)


@route("/node/pool/{name}/nodes")
def node_pool_nodes(api: Api, request: Request) -> Response:
    name = request.path["name"]
    authorize(request.acl.allow_node("read") and request.acl.allow_node_pool(name, "read"))
    if not _has_pool(api, request):
        return Response([], 0)
    selection = Selection("nodes", {} if name == "all" else {"NodePool": name})
    return paginate(api, request, selection, fields=_READ_FOR_STUB, stub=_node_stub(api, request), reversible=False)


def _has_pool(api: Api, request: Request) -> bool:
    """Whether the pool in the path exists. The lists of a pool's nodes and jobs reject a prefix."""
    if request.query.get("prefix"):
        raise ApiError(400, "prefix argument not allowed")
    return api.lookup("node_pools", request.path["name"]) is not None


@route("/node/pool/{name}/jobs")
def node_pool_jobs(api: Api, request: Request) -> Response:
    name = request.path["name"]
    authorize(request.acl.allow_node_pool(name, "read"))
    if not _has_pool(api, request):
        return Response([], 0)
    selection = in_namespaces(request, "list-jobs", "jobs").where(NodePool=name)
    return paginate(api, request, selection, fields=JOB_FIELDS, stub=job_stub(api, request), reversible=False)


@route("/node/pool/{name:path}")
def node_pool(api: Api, request: Request) -> Response:
    authorize(request.acl.allow_node_pool(request.path["name"], "read"))
    pool = api.get("node_pools", request.path["name"], missing="node pool not found")
    return Response(pool, pool["ModifyIndex"])


@route("/node/{id}/allocations")
def node_allocations(api: Api, request: Request) -> Response:
    authorize(request.acl.allow_node("read"))
    allocs = list(api.objects("allocs", NodeID=request.path["id"]))
    last_index = api.index("allocs") or 1  # a blocking query can't wait on index 0
    index = max((int(alloc["ModifyIndex"]) for alloc in allocs), default=last_index)
    readable_allocs = [alloc for alloc in allocs if request.acl.allow_namespace(alloc["Namespace"], "read-job")]
    readable_allocs.sort(key=lambda alloc: (is_terminal(alloc), alloc["ID"]))
    return Response(readable_allocs, index)


@route("/node/{id}")
def node(api: Api, request: Request) -> Response:
    authorize(request.acl.allow_node("read"))
    node_ = _without_buses(api.computed("nodes", request.path["id"], missing="node not found"))
    node_["SecretID"] = ""  # Nomad never returns it
    # With the node's own address, the nomad command and the web UI would send their token to a real node.
    node_ |= {"HTTPAddr": api.server.http, "TLSEnabled": api.server.tls}
    return Response(node_, node_["ModifyIndex"])


def _without_buses(node_: Object) -> Object:
    topology = ((node_.get("NodeResources") or {}).get("Processors") or {}).get("Topology") or {}
    topology.pop("BusAssociativity", None)  # the API omits it
    return node_


# -- volumes and plugins

HOST_VOLUME_STUB = (
    "Namespace", "ID", "Name", "PluginID", "NodePool", "NodeID", "CapacityBytes", "State", "CreateIndex", "CreateTime",
    "ModifyIndex", "ModifyTime",
)  # fmt: skip
CSI_VOLUME_STUB = (
    "ID", "Namespace", "Name", "ExternalID", "Topologies", "AccessMode", "AttachmentMode", "Schedulable", "PluginID",
    "Provider", "ControllerRequired", "ControllersHealthy", "ControllersExpected", "NodesHealthy", "NodesExpected",
    "ResourceExhausted", "CreateIndex", "CreateTime", "ModifyIndex", "ModifyTime",
)  # fmt: skip
PLUGIN_STUB = (
    "ID", "Provider", "ControllerRequired", "ControllersHealthy", "ControllersExpected", "NodesHealthy",
    "NodesExpected", "CreateIndex", "ModifyIndex",
)  # fmt: skip


@route("/volumes")
def volumes(api: Api, request: Request) -> Response:
    kind = request.query.get("type")
    if kind is None:
        return Response([])
    if kind == "host":
        return _host_volumes(api, request)
    if kind != "csi":
        raise ApiError(404, "resource not found")
    selection = in_namespaces(request, "csi-list-volume", "csi_volumes")
    selection = selection.where(PluginID=request.query.get("plugin_id", ""))
    if node_id := request.query.get("node_id"):
        is_allowed = selection.predicate
        selection = replace(selection, predicate=lambda row: is_allowed(row) and _is_claimed_by(api, row, node_id))

    def stub(volume: Object) -> Object:
        readers, writers = len(volume.get("ReadAllocs") or ()), len(volume.get("WriteAllocs") or ())
        current = api.computed("csi_volumes", volume["Namespace"], volume["ID"], missing="volume not found")
        return pick(current, CSI_VOLUME_STUB) | {"CurrentReaders": readers, "CurrentWriters": writers}

    return paginate(api, request, selection, stub=stub, reversible=False)


def _is_claimed_by(api: Api, row: Row, node_id: str) -> bool:
    [volume] = api.table("csi_volumes").decode([row], ("ReadClaims", "WriteClaims"))
    return any(claim["NodeID"] == node_id for claim in _volume_claims(volume))


def _volume_claims(volume: Object) -> Iterator[Object]:
    for name in ("ReadClaims", "WriteClaims"):
        yield from (volume.get(name) or {}).values()


def _host_volumes(api: Api, request: Request) -> Response:
    """Return the stubs of host volumes. The prefix may match the ID or the name.

    For all namespaces, Nomad checks the permission in a namespace called `*`.
    """
    namespace, prefix = request.namespace, request.query.get("prefix", "")
    is_allowed = request.acl.allow_namespace(namespace, "host-volume-read")

    def is_listed(row: Row) -> bool:
        return is_allowed and (row["ID"].startswith(prefix) or row["Name"].startswith(prefix))

    selection = Selection("host_volumes", predicate=is_listed).in_namespace(namespace)
    selection = selection.where(NodeID=request.query.get("node_id", ""), NodePool=request.query.get("node_pool", ""))
    stub = partial(pick, names=HOST_VOLUME_STUB)
    return paginate(api, request, selection, fields=HOST_VOLUME_STUB, stub=stub, by_prefix=False)


@route("/volumes/claims")
def volume_claims(api: Api, request: Request) -> Response:
    """Return an empty list: snapkit does not read the claims of task groups on host volumes."""
    return Response([], api.index("task_group_host_volume_claim") or 1)


@route("/volume/host/{id}")
def host_volume(api: Api, request: Request) -> Response:
    request.require("host-volume-read")
    volume = api.computed("host_volumes", *request.key, missing="volume not found")
    return Response(volume, volume["ModifyIndex"])


@route("/volume/csi/{id}")
def csi_volume(api: Api, request: Request) -> Response:
    request.require("csi-read-volume")
    volume = api.computed("csi_volumes", *request.key, missing="volume not found")
    claimed_by = {claim["AllocationID"] for claim in _volume_claims(volume)}
    stub = alloc_stub(request)
    rows = sorted((row for alloc_id in claimed_by for row in api.rows("allocs", ID=alloc_id)), key=itemgetter(POSITION))
    allocs = [stub(alloc) for alloc in api.table("allocs").decode(rows, alloc_fields(request))]
    volume["Allocations"] = allocs
    if volume.get("Secrets"):
        volume["Secrets"] = None  # Nomad never returns them
    return Response(volume, api.index("csi_volumes"))


@route("/plugins")
def plugins(api: Api, request: Request) -> Response:
    kind = request.query.get("type")
    if kind is None:
        return Response([])
    if kind != "csi":
        return Response(None)
    authorize(request.acl.allow_plugin("list"))
    return full_list(api, request, "csi_plugins", api.rows("csi_plugins"), fields=PLUGIN_STUB)


@route("/plugin/csi/{id}")
def plugin(api: Api, request: Request) -> Response:
    authorize(request.acl.allow_plugin("read"))
    plugin_ = api.computed("csi_plugins", request.path["id"], missing=ApiError(404, "plugin not found", 0))
    return Response(plugin_, plugin_["ModifyIndex"])
