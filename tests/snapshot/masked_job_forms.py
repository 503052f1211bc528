"""A job with secrets, and each form in which snapkit gives it."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import snapkit
from tests.cli import output_of


def job(name: str, **task: Any) -> dict[str, Any]:
    main = {"Name": "main", "Driver": "raw_exec", "Config": {"command": "true"}, **task}
    groups = [{"Name": "main", "Count": 0, "Tasks": [main]}]
    return {"Namespace": "default", "ID": name, "Version": 0, "Datacenters": ["dc1"], "TaskGroups": groups}


def outputs(file: Path, name: str, reveal: bool) -> dict[str, Any]:
    """Return a job in each form that `nomad job run -json` takes: alone, or as the field Job."""
    flags = ["--json", *["--reveal"] * reveal]
    position = ["secret", "plain"].index(name)
    lines = file.with_suffix(".jsonl")
    with snapkit.open(file) as snap:
        snapkit.export(snap, lines, tables=["allocs"], reveal=reveal, overwrite=True)
        return {
            "show jobs": json.loads(output_of("show", file, "jobs", name, *flags)),
            "show job_versions": json.loads(output_of("show", file, "job_versions", f"default/{name}/0", *flags)),
            "show allocs": json.loads(output_of("show", file, "allocs", name, *flags)),
            "get": snap.get("jobs", "default", name, reveal=reveal),
            "metadata": snap.get("jobs", "default", name, reveal=reveal, metadata=True),
            "at": snap.at("jobs", position, reveal=reveal),
            "objects": list(snap.objects("jobs", reveal=reveal))[position],
            "export": json.loads(lines.read_text().splitlines()[position]),
        }


CASES = [("secret", False, True), ("secret", True, False), ("plain", False, False)]
