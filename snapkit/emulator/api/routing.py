"""Finds the endpoint for a request, or Nomad's error if there is none.

Source: Nomad's command/agent/http.go, http_ce.go and *_endpoint.go.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from urllib.parse import unquote

from snapkit.emulator.api import (  # noqa: F401 - they register their routes
    access,
    agent,
    clients,
    jobs,
    nodes,
    operate,
    search,
    statuses,
    write_access,
    write_jobs,
)
from snapkit.emulator.api.core import ROUTES, ApiError, Route

#: The subresources of a job. Nomad prefers them, although a job's ID may contain a slash and end with such a word.
_JOB_SUBRESOURCES = (
    r".*(?:/|%2[Ff])(?:evaluate|revert|stable|dispatch|payload|scale|actions?|force|versions|allocations|evaluations"
    r"|deployments?|summary|submission|services|plan|tag)"
)
#: The regular expressions for the variables in a route's pattern, such as `{id}`, `{id:path}` and `{id:job}`.
_CAPTURED = {None: "[^/]+", "path": ".+", "job": f"(?!{_JOB_SUBRESOURCES}$).+"}
_WRITE = ("PUT", "POST")
#: The requests that Nomad supports and a served snapshot does not, unless a route matches them.
_UNSUPPORTED: Mapping[str, Collection[str]] = {
    "/v1/jobs/parse": _WRITE,
    "/v1/job/.+/(stable|dispatch/payload|periodic/force)": _WRITE,
    "/v1/job/.+/action": ("GET",),
    "/v1/node/[^/]*/(evaluate|drain|purge)": _WRITE,
    "/v1/evaluations": ("DELETE",),
    "/v1/deployment/(fail|pause|promote|allocation-health|unblock)/.*": _WRITE,
    "/v1/volumes": _WRITE,
    "/v1/volumes/external": ("GET",),
    "/v1/volumes/snapshot": ("GET", "DELETE", *_WRITE),
    "/v1/volumes/claim/.*": ("DELETE",),
    "/v1/volume/(csi|host)/.*": ("DELETE", *_WRITE),
    "/v1/acl/(login|identity/client-introduction-token|oidc/auth-url|oidc/complete-auth)": _WRITE,
    "/v1/client/.*": ("GET", "DELETE", *_WRITE),
    "/v1/agent/(host|monitor|monitor/export|schedulers|keyring/list|pprof/.*)": ("GET",),
    "/v1/agent/(servers|join|force-leave|reload|keyring/install|keyring/use|keyring/remove)": _WRITE,
    "/v1/agent/schedulers/config": ("GET", *_WRITE),
    "/v1/service/[^/]+/[^/]+": ("DELETE",),
    "/v1/operator/raft/peer": ("DELETE",),
    "/v1/operator/raft/transfer-leadership": _WRITE,
    "/v1/operator/keyring/(rotate|key/.*)": ("DELETE", *_WRITE),
    "/v1/operator/autopilot/configuration": ("PUT",),
    "/v1/operator/scheduler/configuration": _WRITE,
    "/v1/operator/upgrade-check/.*": ("GET",),
    "/v1/system/(gc|reconcile/summaries)": _WRITE,
    "/v1/event/stream": ("GET",),
}
_ENTERPRISE = re.compile(
    r"/v1/(sentinel/(policies|policy/.*)|quotas|quota-usages|quota(/.*)?|recommendations?|recommendations/apply"
    r"|recommendation/.*|operator/utilization)"
)
#: Nomad's errors for a path that ends before the name or ID of an object.
_WITHOUT_NAME: Mapping[str, tuple[int, str]] = {
    "/v1/namespace/": (400, "Missing Namespace Name"),
    "/v1/var/": (400, "missing variable path"),
    "/v1/acl/policy/": (400, "Missing Policy Name"),
    "/v1/acl/token/": (400, "Missing Token Accessor"),
    "/v1/acl/role/": (400, "missing ACL role ID"),
    "/v1/acl/role/name/": (400, "missing ACL role name"),
    "/v1/acl/auth-method/": (400, "missing ACL auth-method name"),
    "/v1/acl/binding-rule/": (400, "missing ACL binding rule ID"),
    "/v1/service/": (400, "missing service name"),
    "/v1/job/": (404, "job not found"),
    "/v1/node/pool/": (404, "node pool not found"),
    "/v1/scaling/policy/": (404, "policy not found"),
    "/v1/deployment/": (500, "missing deployment ID"),
    "/v1/node/": (500, "missing node ID"),
    "/v1/volume/csi/": (500, "missing volume ID"),
    "/v1/allocation/": (500, "alloc lookup failed: index error: UUID must be 36 characters"),
    "/v1/evaluation/": (500, "failed to lookup eval: eval lookup failed: index error: UUID must be 36 characters"),
}


def _compile_route(route: Route) -> re.Pattern[str]:
    return re.compile(re.sub(r"\{(\w+)(?::(\w+))?\}", lambda m: f"(?P<{m[1]}>{_CAPTURED[m[2]]})", route.pattern))


#: The routes with their regular expressions, the most specific ones first.
_COMPILED = [
    (_compile_route(route), route)
    for route in sorted(ROUTES, key=lambda route: route.pattern.endswith((":path}", ":job}")))
]


def find_route(method: str, path: str) -> tuple[Route, dict[str, str]]:
    """Return the route for a percent-encoded path, and the parts of the path that its pattern captures."""
    has_path = False
    for pattern, route in _COMPILED:
        if match := pattern.fullmatch(path):
            if method in route.methods:
                return route, {name: unquote(value) for name, value in match.groupdict().items()}
            has_path = True
    raise _routing_error(method, path, has_path)


def _routing_error(method: str, path: str, has_path: bool) -> ApiError:
    """Return the error for a request that matches no route. `has_path`: a route matches for other methods."""
    methods = next((methods for pattern, methods in _UNSUPPORTED.items() if re.fullmatch(pattern, path)), ())
    if path == "/v1/operator/utilization" and method not in _WRITE:  # the only Enterprise endpoint that checks it
        return ApiError(405, "Invalid method")
    if _ENTERPRISE.fullmatch(path):
        return ApiError(501, "Nomad Enterprise only endpoint")
    if path in _WITHOUT_NAME:
        return ApiError(*_WITHOUT_NAME[path])
    if method in methods:
        return ApiError(501, f"{method} {path} is not supported by a served snapshot")
    if methods or has_path:
        return ApiError(405, "Invalid method")
    return ApiError(404, "")
