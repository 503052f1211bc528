"""Reads a submitted job file, with the values of its variables."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from typing import Any
from urllib.parse import quote_plus, unquote_plus

from snapkit.errors import NotInSnapshotError
from snapkit.restore.objects.hcl_text import as_expression
from snapkit.snapshot import Snapshot


def submission_of(snapshot: Snapshot, key: tuple[str, ...], job: Mapping[str, Any]) -> dict[str, Any] | None:
    """Return the job file of a job's version, with its format and variables, in the API's format."""
    try:
        saved = snapshot.get("job_submissions", *key, int(job.get("Version") or 0), reveal=True)
    except NotInSnapshotError:
        return None
    submission = {name: saved.get(name) for name in ("Source", "Format", "Variables")}
    if flags := saved.get("VariableFlags"):
        values = [str(value or "") for value in flags.values()]
        if _are_url_encoded(values, job, snapshot):
            values = [unquote_plus(value) for value in values]
        submission["VariableFlags"] = dict(zip(flags, values, strict=True))
    return submission


def _are_url_encoded(values: list[str], job: Mapping[str, Any], snapshot: Snapshot) -> bool:
    """Whether the server encoded the values of `-var`, as Nomad does since 1.9.4.

    A snapshot does not record its patch release, and a server decodes the values in its own state on a read. So this
    checks the values first, then the form in which the job uses them, then whether the snapshot is from 1.9 or later.
    """
    if any(quote_plus(unquote_plus(value)) != value for value in values):
        return False
    job_text = json.dumps(job)
    for value in values:
        has_decoded, has_raw = (json.dumps(text)[1:-1] in job_text for text in (unquote_plus(value), value))
        if has_decoded != has_raw:
            return has_decoded
    return bool(snapshot.records("root_keys"))


def flags_as_hcl(submission: Mapping[str, Any]) -> str:
    """Return the values of `-var` as the content of a variable file."""
    source = str(submission["Source"])
    lines = []
    for name, value in (submission.get("VariableFlags") or {}).items():
        if not re.fullmatch(r"[\w-]+", name) or not re.search(rf"\b{name}\b", source):
            continue  # the nomad command also submits each NOMAD_VAR_ of its environment
        if not (value.lstrip().startswith(("[", "{")) and _is_collection(source, name)):
            value = as_expression(value)
        lines.append(f"{name} = {value}\n")
    return "".join(lines)


def _is_collection(source: str, name: str) -> bool:
    """Whether a variable is a list, map or object. Nomad parses `-var` as an expression for these, else as a string."""
    blocks = re.split(r"\b(?=(?:variable|job)\s+\"?[^\s\"]+\"?\s*\{)", source)
    block = next((block for block in blocks if re.match(rf'variable\s+"?{name}"?\s*\{{', block)), "")
    if declared := re.search(r"\btype\s*=\s*(\w+)", block):
        return declared[1] != "string"
    return re.search(r"\bdefault\s*=\s*[\[{]", block) is not None
