"""The JSON types of the responses that snapkit relies on. A proxy can respond with status 200 and any other JSON."""

import re
from typing import Any, NotRequired, TypedDict

import msgspec

_Object = dict[str, Any]
_Objects = list[_Object] | None  # Go encodes an empty list as null


class _Members(TypedDict):
    Members: _Objects


class _RaftConfiguration(TypedDict):
    Servers: _Objects


class _Agent(TypedDict):
    config: NotRequired[_Object]
    member: NotRequired[_Object]
    stats: NotRequired[_Object]


#: The path of a GET request -> the type of its response.
_TYPES: dict[str, Any] = {
    "/v1/acl/auth-methods": _Objects,
    "/v1/acl/binding-rules": _Objects,
    "/v1/acl/policies": _Objects,
    "/v1/acl/token/self": _Object,
    "/v1/acl/tokens": _Objects,
    "/v1/agent/members": _Members,
    "/v1/agent/self": _Agent,
    "/v1/allocations": _Objects,
    "/v1/deployments": _Objects,
    "/v1/evaluations": _Objects,
    "/v1/jobs": list[_Object],
    "/v1/namespaces": _Objects,
    "/v1/node/pools": _Objects,
    "/v1/nodes": list[_Object],
    "/v1/operator/autopilot/configuration": _Object,
    "/v1/operator/autopilot/health": _Object,
    "/v1/operator/raft/configuration": _RaftConfiguration,
    "/v1/regions": list[str],
    "/v1/services": _Objects,
    "/v1/status/leader": str,
    "/v1/status/peers": list[str],
}
#: Nomad confirms a write to these paths with its Raft index. Others, such as /v1/system/gc, can get an empty response.
_INDEXED_WRITES = re.compile(
    "/v1/(acl/(auth-method|binding-rule|bootstrap|policy|role|token)|allocation|client/allocation/[^/]+/restart"
    "|job|jobs$|namespace|node|operator/keyring|service|var)(/|$)"
)


def confirms_write(path: str, value: Any) -> bool:
    """Whether the JSON of a successful response without X-Nomad-Index can be Nomad's. None: the response is empty."""
    if path == "/v1/operator/autopilot/configuration":
        return isinstance(value, bool)
    if _INDEXED_WRITES.match(path):
        return isinstance(value, dict) and any(key.endswith("Index") for key in value)
    return True


def type_mismatch(path: str, value: Any) -> str:
    """Return how the response to a GET request differs from Nomad's. Empty if it fits, or its type is not listed."""
    try:
        msgspec.convert(value, _TYPES.get(path, Any))
    except msgspec.ValidationError as error:
        return str(error).replace("`", "'")
    return ""
