"""A job for real clients, whose process a test can find."""

from __future__ import annotations

from typing import Any


def sleeping(name: str, kind: str, seconds: int) -> dict[str, Any]:
    """Return a job with a single process that no other test has."""
    task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "/bin/sleep", "args": [str(seconds)]}}
    group = {"Name": "g", "Count": 1, "Tasks": [task | {"Resources": {"CPU": 20, "MemoryMB": 20}}]}
    return {"Job": {"ID": name, "Name": name, "Type": kind, "Datacenters": ["dc1"], "TaskGroups": [group]}}
