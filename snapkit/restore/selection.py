"""Selects the objects to recover, also with patterns such as `jobs/billing/*`."""

from __future__ import annotations

import re
from collections.abc import Sequence
from fnmatch import fnmatchcase
from typing import TypeAlias

from snapkit.errors import NotInSnapshotError, SnapshotError
from snapkit.schema.types import BY_TABLE, table_name
from snapkit.snapshot import Snapshot
from snapkit.snapshot.ids import split_key

#: A table and a key in it: `("jobs", "shop", "web")` or `"jobs/shop/web"`. With `*` in it, it is a pattern.
TableAndKey: TypeAlias = Sequence[str]

#: The tables whose objects can be recovered. They are in dependency order.
TABLES = (
    "namespaces", "node_pools", "acl_policies", "acl_roles", "acl_auth_methods", "acl_binding_rules", "acl_tokens",
    "variables", "jobs",
)  # fmt: skip
#: Nomad creates these itself, and rejects writes to them.
_BUILT_IN = {("node_pools", "all"), ("node_pools", "default")}


def parse(selector: TableAndKey) -> tuple[str, ...]:
    """Return the table and the parts of the key."""
    if not isinstance(selector, str):
        return tuple(map(str, selector)) or ("",)  # the error for an unknown table also covers an empty one
    name, _, key = selector.partition("/")
    table = table_name(name)
    return (table, *split_key("jobs" if table == "*" else table, key)) if key else (table,)


def is_pattern(snapshot: Snapshot, selector: tuple[str, ...]) -> bool:
    """Whether a table and a key are a pattern. A job ID may contain `*`, so the key of an existing object is not."""
    table, *key = selector
    if table not in TABLES:
        return table == "*"
    return any("*" in part for part in key) and tuple(key) not in snapshot.records(table)


def matching(snapshot: Snapshot, pattern: TableAndKey) -> list[tuple[str, ...]]:
    """Return the tables and keys of the recoverable objects that match a pattern, in the order of their recovery.

    `*` matches any string, including slashes. `*/billing/*` matches the namespace `billing`, its variables and its
    jobs. Finished batch jobs and the children of periodic and parameterized jobs never match, because they would run
    again.

    Args:
        snapshot: The snapshot to search.
        pattern: Such as `"jobs/billing/*"` or `("variables", "*", "nomad/jobs/*")`. Roles match by name, too.

    Raises:
        NotInSnapshotError: Nothing matches.
    """
    table, *key = parse(pattern)
    if table == "*" and len(key) != 2:
        raise SnapshotError("A pattern for all tables has the form */NAMESPACE/NAME", "", "Try '*/billing/*'")
    searches = {table: key}
    if table == "*":
        searches = {"namespaces": key[:1]} if key[1] == "*" else {}
        searches |= {"variables": key, "jobs": key}
    elif table in TABLES and len(key) < len(BY_TABLE[table].key):  # as `jobs/web`, which is in any namespace
        searches = {table: ["*", *key]}
    skipped = _BUILT_IN | (finished_jobs(snapshot) if "jobs" in searches else set())
    matches = [(name, *each) for name in TABLES if name in searches for each in _keys(snapshot, name, searches[name])]
    if matches := [each for each in matches if each not in skipped]:
        return matches
    message = f"No recoverable object matches {'/'.join((table, *key))!r:.80}"
    raise NotInSnapshotError(message, "", "`snapkit show FILE TABLE` lists the objects of a table")


def _keys(snapshot: Snapshot, table: str, parts: Sequence[str]) -> list[tuple[str, ...]]:
    """Return the keys of a table that match the parts of a pattern."""
    globs = [re.sub(r"[?[]", r"[\g<0>]", part) for part in parts]  # only `*` is special

    def matches(key: Sequence[str]) -> bool:
        return len(key) == len(globs) and all(map(fnmatchcase, key, globs))

    if table == "acl_roles":
        roles = snapshot.objects(table, {"ID": None, "Name": None})
        return [(str(role.get("ID")),) for role in roles if any(matches([str(text)]) for text in role.values())]
    return [key for key in (tuple(map(str, key)) for key in snapshot.records(table)) if matches(key)]


def finished_jobs(snapshot: Snapshot) -> set[tuple[str, ...]]:
    """Return the jobs that have finished, and the children of periodic and parameterized jobs."""
    return {
        ("jobs", str(job.get("Namespace")), str(job.get("ID")))
        for job in snapshot.objects("jobs", dict.fromkeys(("Namespace", "ID", "ParentID", "Status", "Stop")))
        if job.get("ParentID") or (job.get("Status") == "dead" and not job.get("Stop"))
    }
