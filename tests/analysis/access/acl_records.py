"""Builds ACL tokens and policies, and opens a snapshot that has them."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import snapkit
from tests.support import samples

Open = Callable[..., snapkit.Snapshot]

STRUCTS = {
    "acl_tokens": "ACLToken",
    "acl_policies": "ACLPolicy",
    "acl_roles": "ACLRole",
    "namespaces": "Namespace",
    "node_pools": "NodePool",
    "nodes": "Node",
    "jobs": "Job",
    "acl_binding_rules": "ACLBindingRule",
    "job_versions": "Job",
    "indexes": "IndexEntry",
}
TOKEN: dict[str, Any] = {"ExpirationTime": None, "Roles": None, "Policies": None, "Type": "client", "CreateTime": None}
#: A management token. With it, ACLs are on.
ROOT = TOKEN | {"AccessorID": "root", "Name": "root", "SecretID": "s-root", "Type": "management"}


def token(name: str, *policies: str, **values: Any) -> dict[str, Any]:
    return TOKEN | {"AccessorID": f"a-{name}", "SecretID": f"s-{name}", "Name": name, "Policies": policies} | values


def policy(name: str, rules: str, **job: str) -> dict[str, Any]:
    return {"Name": name, "Rules": rules, "JobACL": job or None}


def cluster(open_: Open, *, policies: list[dict[str, Any]], **tables: list[dict[str, Any]]) -> snapkit.Snapshot:
    tables = {"acl_policies": policies, "namespaces": [{"Name": n} for n in ("default", "shop", "ops")]} | tables
    tables["acl_tokens"] = [ROOT, *tables.get("acl_tokens", [])]
    made = {
        table: [samples.struct(STRUCTS[table], salt=str(i), **values) for i, values in enumerate(rows)]
        for table, rows in tables.items()
    }
    return open_(samples.archive(made))
