"""The endpoints that search objects by ID prefix, or by a substring of their name (fuzzy search).

A search covers one context, such as `jobs`, or all of them. The order and the limits are Nomad's, because they
determine which objects it finds.
Source: Nomad's nomad/search_endpoint.go.
"""

from __future__ import annotations

import string
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from itertools import islice

from snapkit._internal.model.policy_parser import DENY
from snapkit._internal.schema.types import BY_TABLE, fields
from snapkit.analysis.access.acl import Acl
from snapkit.emulator.api.core import Api, ApiError, Object, Request, Response, authorize, query_meta, route
from snapkit.emulator.api.table import Row

#: The table of each context, in the order of Nomad's error message.
TABLES: Mapping[str, str] = {
    "allocs": "allocs", "jobs": "jobs", "nodes": "nodes", "node_pools": "node_pools", "evals": "evals",
    "deployment": "deployments", "plugins": "csi_plugins", "volumes": "csi_volumes",
    "scaling_policy": "scaling_policies", "vars": "variables", "namespaces": "namespaces",
    "host_volumes": "host_volumes",
}  # fmt: skip


# -- prefix search

MAX_MATCHES = 20  # per context
_WITH_UUIDS = ("evals", "allocs", "deployment", "nodes")


@route("/search", "PUT", "POST")
def search(api: Api, request: Request) -> Response:
    """Find IDs by prefix."""
    requested, namespace = _context_and_namespace(request)
    prefix = str(request.body.get("Prefix") or "")
    permitted = _permitted_namespaces(api, request.acl, requested, namespace)
    permitted = _require_permission(request.acl, requested, namespace, permitted)
    if "vars" in permitted:  # Nomad searches variables in all namespaces
        permitted |= _permitted_namespaces(api, request.acl, "vars", "*")
    looked_up = prefix if requested == "jobs" else _round_down(prefix)
    matches: dict[str, list[str] | None] = {}
    truncated: dict[str, bool] = {}
    for context, namespaces in permitted.items():
        if context not in _WITH_UUIDS or _is_uuid_prefix(looked_up):
            ids = _visible_ids(api, request.acl, context, namespaces, looked_up)
            matches[context] = [each for each in ids[:MAX_MATCHES] if each.startswith(prefix)] or None
            truncated[context] = len(ids) > MAX_MATCHES
    return _search_response(api, permitted, matches, truncated)


def _round_down(prefix: str) -> str:
    """Return a prefix without its last digit if their number is odd, because two digits of a UUID are one byte.

    Nomad does so with names, too: for `web`, it takes the first 20 IDs that begin with `we`, and returns those of them
    that begin with `web`.
    """
    return prefix[:-1] if len(prefix.replace("-", "")) % 2 else prefix


def _is_uuid_prefix(prefix: str) -> bool:
    """Whether Nomad finds UUIDs by this prefix. It finds none by `abc`, which `_round_down()` returns for `abc-`."""
    return set(prefix) <= set(f"{string.hexdigits}-") and len(prefix.replace("-", "")) % 2 == 0


# -- fuzzy search

MIN_LENGTH = 2  # bytes of the search term: Nomad's min_term_length
MAX_SEARCHED, MAX_FOUND = 20, 100  # per context: Nomad's limit_query and limit_results
#: The contexts whose objects have names. In the others, the search matches ID prefixes.
_WITH_NAMES = ("allocs", "jobs", "nodes", "node_pools", "plugins", "vars", "namespaces")
#: For each task driver: the option that is searched, and the kind of its matches.
_OPTIONS = {
    "docker": ("image", "images"),
    "java": ("class", "classes"),
    "exec": ("command", "commands"),
    "raw_exec": ("command", "commands"),
}
_Matches = dict[str, list[Object]]  # such as {"tasks": [{"ID": "nginx", "Scope": ["shop", "web", "front"]}]}


@route("/search/fuzzy", "PUT", "POST")
def fuzzy_search(api: Api, request: Request) -> Response:
    """Find names that contain a string. Like Nomad, this searches only the first objects of each context."""
    requested, namespace = _context_and_namespace(request)
    text = str(request.body.get("Text") or "")
    permitted = _permitted_namespaces(api, request.acl, requested, namespace)
    if namespace != "*":  # for all namespaces, Nomad denies nothing, and filters the results by ACL
        permitted = _require_permission(request.acl, requested, namespace, permitted)
    if len(text.encode()) < MIN_LENGTH:
        raise ApiError(500, f"fuzzy search query must be at least {MIN_LENGTH} characters, got {len(text.encode())}")
    matches: _Matches = {}
    truncated: dict[str, bool] = {}
    for context, namespaces in permitted.items():
        if context in _WITH_NAMES:
            order = ("CreateIndex", "ID") if context == "allocs" and namespace == "*" else ()
            items = list(islice(_visible_rows(api, request.acl, context, namespaces, order=order), MAX_SEARCHED + 1))
            by_kind, is_truncated = _match_names(api, context, items, text.lower())
            matches |= by_kind
            truncated |= is_truncated
        elif namespaces:  # empty if a caller without permissions requests all namespaces
            ids = _visible_ids(api, request.acl, context, namespaces)
            matches[context] = [{"ID": each} for each in ids[:MAX_MATCHES] if each.startswith(text)]
            truncated[context] = len(ids) > MAX_MATCHES
    return _search_response(api, permitted, matches, truncated)


def _match_names(api: Api, context: str, items: Sequence[Row], text: str) -> tuple[_Matches, dict[str, bool]]:
    """Return the matches in the first objects of a context, and whether there are more.

    Both are keyed by the kind of name: the context or, in a job, also `groups`, `tasks`, `services` or `images`.
    """
    matches: _Matches = defaultdict(list)
    in_last: set[str] = set()  # the kinds of the matches in the last object that is searched
    for item in items[:MAX_SEARCHED]:
        in_last = set()
        for kind, name, scope in _names_in(api, context, item):
            if text in name.lower():
                matches[kind].append({"ID": name, "Scope": scope} if scope else {"ID": name})
                in_last.add(kind)
    # Nomad notices that there are more objects only if the last one that it searches has a match.
    truncated = in_last if len(items) > MAX_SEARCHED else set()
    truncated |= {kind for kind, hits in matches.items() if len(hits) > MAX_FOUND}

    def by_relevance(match: Object) -> tuple[int, int, str]:
        return match["ID"].lower().find(text), len(match["ID"].encode()), match["ID"]

    best = {kind: sorted(hits[:MAX_FOUND], key=by_relevance) for kind, hits in matches.items()}
    return best, {context: False} | dict.fromkeys(truncated, True)


def _names_in(api: Api, context: str, item: Row) -> Iterator[tuple[str, str, list[str] | None]]:
    """Yield the names in an object, each with its kind and scope: `("tasks", "nginx", ["shop", "web", "front"])`."""
    match context:
        case "allocs":
            yield context, item["Name"], [item["Namespace"], item["ID"]]
        case "nodes":
            yield context, item["Name"], [item["ID"]]
        case "node_pools":
            yield context, item["Name"], [item["Name"]]
        case "vars":
            yield context, item["Path"], [item["Namespace"], item["Path"]]
        case "plugins":
            yield context, item["ID"], None
        case "namespaces":
            yield context, item["Name"], None
        case "jobs":
            yield from _names_in_job(api.get("jobs", item["Namespace"], item["ID"], missing="job not found"))


def _names_in_job(job: Object) -> Iterator[tuple[str, str, list[str]]]:
    scope = [job["Namespace"], job["ID"]]
    yield "jobs", job["Name"], scope
    for group in job["TaskGroups"] or ():
        in_group = [*scope, group["Name"]]
        yield "groups", group["Name"], scope
        for service in group.get("Services") or ():
            yield "services", service["Name"], in_group
        for task in group["Tasks"] or ():
            in_task = [*in_group, task["Name"]]
            yield "tasks", task["Name"], in_group
            for service in task.get("Services") or ():
                yield "services", service["Name"], in_task
            option, kind = _OPTIONS.get(task["Driver"], ("", ""))
            if isinstance(value := (task.get("Config") or {}).get(option), str):
                yield kind, value, in_task


# -- permissions

#: The capabilities of which any one allows searching a context in a namespace.
_CAPABILITIES: Mapping[str, Sequence[str]] = {
    **dict.fromkeys(("allocs", "jobs", "evals", "deployment"), ("read-job",)),
    "volumes": ("csi-list-volume", "csi-read-volume", "list-jobs", "read-job"),
    "scaling_policy": ("list-scaling-policies", "read-job"),
    "host_volumes": ("host-volume-read",),
}


def _context_and_namespace(request: Request) -> tuple[str, str]:
    """Return the context and the namespace that a request names. They can also be `all` and `*`."""
    namespace = request.query.get("namespace") or request.body.get("Namespace") or "default"
    return str(request.body.get("Context") or ""), str(namespace)


def _permitted_namespaces(api: Api, acl: Acl, requested: str, namespace: str) -> dict[str, Set[str]]:
    """Return each requested context, with those of the requested namespaces in which the caller may search it.

    If a token may read only the jobs of `shop`, this is `{"jobs": {"shop"}, "nodes": set(), …}`.
    """
    if requested not in ("all", *TABLES):
        names = " ".join(TABLES)
        raise ApiError(500, f"context must be one of [{names}] or 'all' for all contexts; got \"{requested}\"")
    contexts = TABLES if requested == "all" else [requested]
    namespaces = {namespace}
    if namespace == "*":
        namespaces = {"default", *(item["Name"] for item in api.rows("namespaces"))}
    return {context: {each for each in namespaces if _may_search(acl, context, each)} for context in contexts}


def _require_permission(
    acl: Acl, requested: str, namespace: str, permitted: Mapping[str, Set[str]]
) -> dict[str, Set[str]]:
    """Omit the contexts that the caller may search nowhere. If the request is for a single one, deny it instead."""
    if requested == "scaling_policy":  # list-scaling-policies suffices only for the context `all`
        authorize(acl.allow_namespace(namespace, "read-job"))
    authorize(requested == "all" or bool(permitted[requested]))
    return {context: namespaces for context, namespaces in permitted.items() if namespaces}


def _may_search(acl: Acl, context: str, namespace: str) -> bool:
    match context:
        case "nodes":
            return acl.allow_node("read")
        case "node_pools":
            return acl.management or any(granted - {DENY} for granted in acl.grants["node_pool"].by_name.values())
        case "plugins":
            return acl.allow_plugin("list")
        case "vars":
            return acl.allow_namespace_variables(namespace)
        case "namespaces":
            return acl.sees_namespace(namespace)
    return any(acl.allow_namespace(namespace, capability) for capability in _CAPABILITIES[context])


# -- the objects


def _visible_ids(api: Api, acl: Acl, context: str, namespaces: Set[str], prefix: str = "") -> list[str]:
    """Return the first IDs with a prefix: one more than MAX_MATCHES, to detect truncation."""
    key = BY_TABLE[TABLES[context]].key[-1]
    rows = _visible_rows(api, acl, context, namespaces, prefix)
    return [str(row[key]) for row in islice(rows, MAX_MATCHES + 1)]


def _visible_rows(
    api: Api, acl: Acl, context: str, namespaces: Set[str], prefix: str = "", order: tuple[str, ...] = ()
) -> Iterator[Row]:
    """Return the rows of a context that the caller may find in these namespaces, by default sorted by their key."""
    table = api.table(TABLES[context])

    def is_visible(item: Row) -> bool:
        match context:
            case "node_pools":
                return acl.allow_node_pool(item["Name"], "read")
            case "namespaces":
                return acl.sees_namespace(item["Name"])
            case "nodes" | "plugins":  # they are in no namespace
                return bool(namespaces)
            case "scaling_policy":  # Nomad finds them only if the request is for a single namespace
                return len(namespaces) == 1 and (item.get("Target") or {}).get("Namespace") in namespaces
        return item["Namespace"] in namespaces

    values = {}
    if len(namespaces) == 1 and "Namespace" in fields(table.kind.struct):
        [values["Namespace"]] = namespaces
    return filter(is_visible, table.sorted_by(order or table.kind.key, values, prefix=prefix))


def _search_response(api: Api, contexts: Iterable[str], matches: Mapping[str, object], truncated: Object) -> Response:
    index = api.index(*(TABLES[context] for context in contexts if context != "plugins"))
    return Response({"Matches": matches, "Truncations": truncated, **query_meta(index)}, index)
