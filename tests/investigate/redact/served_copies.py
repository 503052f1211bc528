"""Redacted archives, and what a server must answer about them."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import snapkit
from snapkit.investigate.redact.profiles import Profile
from snapkit.investigate.redact.redactor import redact_snapshot
from tests.conftest import ORACLES, path_of

ORACLE = ORACLES / "redacted.json"
PROFILES: tuple[Profile, ...] = ("share", "training", "strict")
ARCHIVE = "v2.0.5/friday"
KEY = "the tests'"
TOKEN = "5eed5eed-0000-4000-8000-000000000001"


def made(profile: Profile, folder: Path) -> Path:
    target = folder / f"{profile}.snap"
    redact_snapshot(path_of(ARCHIVE), target, profile=profile, key=KEY, token=TOKEN)
    return target


def wanted(path: Path) -> dict[str, Any]:
    """Return the answers that a server should give, read from the archive itself."""
    with snapkit.open(path) as snap:
        unlocked: dict[Any, Any] = snap.unlock()["Items"].to_dict()
        accessor = snap.table("acl_tokens", reveal=True).query("SecretID == @TOKEN").index[0]
        return {
            "jobs": sorted([namespace, job] for namespace, job in snap.jobs.index),
            "nodes": sorted([node, name] for node, name in snap.nodes["Name"].items()),
            "policies": dict(snap.acl_policies["Rules"].items()),
            "variables": sorted([namespace, path, items] for (namespace, path), items in unlocked.items()),
            "token": [accessor, "management"],
        }
