"""Reads and writes individual objects in a live cluster."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from urllib.parse import quote

from snapkit._internal.model.acl import BindingRule
from snapkit._internal.model.nodes import NodeStub
from snapkit._internal.model.responses import JobPlan, JobVersions
from snapkit._internal.schema.types import BY_TABLE
from snapkit.client.client import ApiResponse, Client
from snapkit.client.cluster_errors import PermissionDeniedError, ServerError
from snapkit.client.typed_reads import find_as, get_as, incomplete_response, parse_response
from snapkit.restore.objects.api_objects import ApiObject, Object, job_to_send
from snapkit.restore.objects.api_shapes import checked_object


def find_live(client: Client, obj: ApiObject) -> Object | None:
    """Return the live object that this one would replace; None if there is none."""
    if obj.table == "acl_binding_rules":
        return _find_binding_rule(client, obj)
    if obj.table == "jobs" and "/" in obj.target[1]:
        return _find_last_version(client, *obj.target)
    namespace = {}
    if obj.table in ("jobs", "variables"):
        namespace = {"namespace": obj.target[0]}
    live = _find(client, obj.table, obj.target[-1], **namespace)
    if live is not None and obj.table == "acl_tokens":  # its roles may have other IDs than in the snapshot
        links = filter(None, live.get("Roles") or ())
        return live | {"Roles": [{"Name": link.get("Name")} for link in links]}
    return live


def _find(client: Client, table: str, name: str, **query: str) -> Object | None:
    path = _api_path(table, name)
    response = client.find(path, **query)
    return None if response is None else checked_object(client, path, table, response.value)


def _find_last_version(client: Client, namespace: str, job: str) -> Object | None:
    """Return a live job by its versions. Nomad routes the path of a job such as `shop/services` to another endpoint."""
    path = f"{_api_path('jobs', job)}/versions"
    found = find_as(client, path, JobVersions, namespace=namespace) or JobVersions()
    versions = [checked_object(client, path, "jobs", version) for version in found.Versions or ()]
    return max(versions, key=lambda version: version.get("Version") or 0, default=None)


def _find_binding_rule(client: Client, obj: ApiObject) -> Object | None:
    """Return the live binding rule with the same ID, or else one with the same content. Recovery gives a new ID."""
    if rule := _find(client, obj.table, obj.key[0]):
        return rule
    path = "/v1/acl/binding-rules"
    names = BY_TABLE[obj.table].settable
    for stub in get_as(client, path, list[BindingRule]):
        if not stub.ID:
            raise incomplete_response(client, path, "the ID of a binding rule")
        rule = _find(client, obj.table, stub.ID)
        if rule and all((rule.get(name) or "") == (obj.body.get(name) or "") for name in names):
            return rule
    return None


def plan_job(client: Client, obj: ApiObject) -> JobPlan:
    """Return what the scheduler would do with a job. This writes nothing."""
    namespace, name = obj.target
    body = {"Job": job_to_send(obj), "Diff": True}
    path = f"{_api_path('jobs', name)}/plan"
    return parse_response(client, path, client.put(path, body, namespace=namespace).value, JobPlan)


def is_live(client: Client, table: str, name: str) -> bool:
    """Whether an object is live. True if the token may not read it, because the server checks that itself."""
    try:
        return client.find(_api_path(table, name)) is not None
    except PermissionDeniedError:
        return True


def lacks_variable(client: Client, namespace: str, path: str) -> bool:
    """Whether the cluster responds that a variable does not exist. False if the token may not read it."""
    try:
        return client.find(_api_path("variables", path), namespace=namespace) is None
    except PermissionDeniedError:
        return False


def lacks_csi_volume(client: Client, namespace: str, volume_id: str) -> bool:
    """Whether the cluster responds that a CSI volume is not registered. False if the token may not read it."""
    try:
        return client.find(f"/v1/volume/csi/{quote(volume_id, safe='')}", namespace=namespace) is None
    except PermissionDeniedError:
        return False


def offered_host_volumes(client: Client) -> dict[str, list[str]] | None:
    """Return the IDs of the host volumes that nodes report, by name. A static one has the ID "". None: unreadable."""
    try:
        nodes = get_as(client, "/v1/nodes", list[NodeStub])
    except PermissionDeniedError:
        return None
    offered = defaultdict(list)
    for node in nodes:
        for name, volume in node.host_volumes.items():
            offered[name].append(volume.ID)
    return dict(offered)


def lacks_host_volume(client: Client, namespace: str, offered_ids: Sequence[str]) -> bool:
    """Whether none of the host volumes that nodes report under one name can be used. False if that is unknown.

    A node still reports a dynamic volume that a restore has removed from the servers, and the scheduler ignores it.
    """
    if "" in offered_ids:
        return False
    for volume_id in offered_ids:
        try:
            if client.find(f"/v1/volume/host/{quote(volume_id, safe='')}", namespace=namespace) is not None:
                return False
        except PermissionDeniedError:
            return False
    return True


def _api_path(table: str, name: str) -> str:
    return BY_TABLE[table].api_path.format(quote(name, safe=""))


def write(client: Client, obj: ApiObject, live: Object | None, live_index: int) -> ApiResponse:
    """Write an object. `live` is the one that it replaces, and `live_index` the index of its last write; 0 without one.

    The server rejects a job or a variable if its index has changed (check-and-set).
    """
    body = obj.body
    path = BY_TABLE[obj.table].api_path.replace("/role/name/", "/role/")  # a role is found by its name, but has an ID
    match obj.table:
        case "jobs":
            request = {"Job": job_to_send(obj), "EnforceIndex": True, "JobModifyIndex": live_index}
            if obj.submission is not None:
                request["Submission"] = obj.submission
            return client.put("/v1/jobs", request, namespace=obj.target[0])
        case "variables":
            query = {"namespace": obj.target[0], "cas": str(live_index)}
            response = client.put(_api_path("variables", obj.target[1]), body, accept=(409,), **query)
            if response.status == 409:
                message = "Someone else has written or locked the variable"
                advice = "Run this again. If the variable is locked, first wait until its holder has released the lock"
                raise ServerError(message, client.address, advice, response.status)
            return response
        case "acl_roles" | "acl_binding_rules" if live is not None:
            return client.put(path.format(quote(live["ID"], safe="")), body | {"ID": live["ID"]})
        case "acl_tokens" if live is not None:  # the server rejects changes to the other fields
            return client.put(_api_path("acl_tokens", live["AccessorID"]), live | body)
        case "acl_roles" | "acl_binding_rules" | "acl_auth_methods" | "acl_tokens" if live is None:
            return client.put(path.removesuffix("/{}"), body)  # the server assigns most of them an ID
        case _:
            return client.put(path.format(quote(obj.target[-1], safe="")), body)
