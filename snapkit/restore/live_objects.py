"""Reads single objects of a live cluster, compares them with those of a snapshot, and writes them."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from typing import Any
from urllib.parse import quote

from snapkit.analysis.records.field_diff import differences as field_differences
from snapkit.client.client import ApiResponse, Client
from snapkit.client.cluster_errors import PermissionDeniedError, ServerError
from snapkit.errors import RecordError
from snapkit.restore.api_objects import REDACTED, ApiObject, Object, job_body
from snapkit.schema.codec import Mask, from_json, pack, to_json
from snapkit.schema.types import BY_TABLE, Type
from snapkit.server.api import jobspec


def find_live(client: Client, obj: ApiObject) -> Object | None:
    """Return the live object that this one would replace; None if there is none."""
    if obj.table == "acl_binding_rules":
        return _find_binding_rule(client, obj)
    namespace = {}
    if obj.table in ("jobs", "variables"):
        namespace = {"namespace": obj.target[0]}
    answer = client.find(_path(obj.table, obj.target[-1]), **namespace)
    if answer is None or not isinstance(answer.value, dict):
        return None
    if obj.table == "acl_tokens":  # its roles may have other IDs than in the snapshot
        return answer.value | {"Roles": [{"Name": link["Name"]} for link in answer.value.get("Roles") or ()]}
    return answer.value


def _find_binding_rule(client: Client, obj: ApiObject) -> Object | None:
    """Return the live binding rule with the same ID, or else one with the same content. Recovery gives a new ID."""
    answer = client.find(_path(obj.table, obj.key[0]))
    if answer is not None:
        return dict(answer.value)
    for stub in client.get("/v1/acl/binding-rules").value or ():
        rule = client.find(_path(obj.table, stub["ID"]))
        names = BY_TABLE[obj.table].settable
        if rule and all((rule.value.get(name) or "") == (obj.body.get(name) or "") for name in names):
            return dict(rule.value)
    return None


def is_live(client: Client, table: str, name: str) -> bool:
    """Whether an object is live. True if the token may not read it, because the server checks that itself."""
    try:
        return client.find(_path(table, name)) is not None
    except PermissionDeniedError:
        return True


def _path(table: str, name: str) -> str:
    return BY_TABLE[table].api_path.format(quote(name, safe=""))


# -- comparing


def differences(obj: ApiObject, live: Object | None, mask: Mask) -> Iterator[tuple[str, Any, Any]]:
    """Yield the path, the live value, and the value in the snapshot of each difference."""
    if obj.table == "variables":
        yield from _different_items((live or {}).get("Items") or {}, obj.body["Items"], mask)
        return
    kind = Type("struct", struct=BY_TABLE[obj.table].struct)
    if live is None:
        fields = to_json(from_json(obj.body, kind), kind, mask)
        yield from ((name, None, value) for name, value in fields.items() if value)
        return
    bodies = [{name: live.get(name) for name in obj.body}, obj.body]
    if obj.table == "jobs":
        bodies = [_with_defaults(obj, body) for body in (job_body(live), obj.body)]
    before, after = (pack(from_json(body, kind)) for body in bodies)
    for change in field_differences(before, after, kind):
        values = change.values(None)
        # Nobody can compare a secret that the server does not show. A token can have null for no policies.
        if values[0] != REDACTED and any(value not in ([], None) for value in values):
            yield change.path, *change.values(mask)


def _different_items(live: Mapping[str, str], wanted: Mapping[str, str], mask: Mask) -> Iterator[tuple[str, Any, Any]]:
    """Yield the differences between the items of two variables."""
    for name in sorted({*live, *wanted}):
        values = live.get(name), wanted.get(name)
        if values[0] != values[1]:
            before, after = (text if text is None or mask is None else mask(text.encode()) for text in values)
            yield f"Items[{json.dumps(name)}]", before, after


def _with_defaults(obj: ApiObject, body: Object) -> Object:
    """Return a job with the defaults that today's servers fill in. A job of an older release lacks them."""
    try:
        return jobspec.canonical(body, obj.target[0], str(body.get("Region") or "global"))
    except (AttributeError, KeyError, TypeError) as error:
        raise RecordError(f"The record is damaged ({error})", f"job {'/'.join(obj.key)}") from error


# -- writing


def write(client: Client, obj: ApiObject, live: Object | None, live_index: int) -> ApiResponse:
    """Write an object. `live` is the one that it replaces, and `live_index` the index of its last write; 0 without one.

    The server refuses a job or a variable if that is not the index any more.
    """
    body = obj.body
    path = BY_TABLE[obj.table].api_path.replace("/role/name/", "/role/")  # a role is found by its name, but has an ID
    match obj.table:
        case "jobs":
            request = {"Job": body, "EnforceIndex": True, "JobModifyIndex": live_index}
            if obj.submission is not None:
                request["Submission"] = obj.submission
            return client.put("/v1/jobs", request, namespace=obj.target[0])
        case "variables":
            query = {"namespace": obj.target[0], "cas": str(live_index)}
            answer = client.put(_path("variables", obj.target[1]), body, accept=(409,), **query)
            if answer.status == 409:
                message = "Somebody else has written or locked the variable"
                raise ServerError(message, client.address, "Run this again", answer.status)
            return answer
        case "acl_roles" | "acl_binding_rules" if live is not None:
            return client.put(path.format(quote(live["ID"], safe="")), body | {"ID": live["ID"]})
        case "acl_tokens" if live is not None:  # the server refuses a change of the other fields
            return client.put(_path("acl_tokens", live["AccessorID"]), live | body)
        case "acl_roles" | "acl_binding_rules" | "acl_auth_methods" | "acl_tokens" if live is None:
            return client.put(path.removesuffix("/{}"), body)  # the server gives most of them an ID
        case _:
            return client.put(path.format(quote(obj.target[-1], safe="")), body)
