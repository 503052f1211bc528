"""Decodes the values of `-var` in a job's submission."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any
from urllib.parse import quote_plus, unquote_plus

if TYPE_CHECKING:
    from snapkit.snapshot.snapshot import Snapshot


def decoded_flags(values: list[str], job: Mapping[str, Any], snapshot: Snapshot) -> list[str]:
    """Return the stored values of a job's flags as the user typed them."""
    return list(map(unquote_plus, values)) if _are_url_encoded(values, job, snapshot) else values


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
    return "root_keys" in snapshot.table_sizes
