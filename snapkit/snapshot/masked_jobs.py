"""Makes Nomad refuse a job that has masks. It would run the job, with the masks as its arguments and environment."""

from __future__ import annotations

from typing import Any

import msgspec

from snapkit._internal.schema.credentials import MASKED

#: No stored job has this field. Nomad's API expects a block there, so it can't decode a job with text in its place.
#: The field is inside the job, so that this also holds after `{"Job": …}` was put around it.
REFUSED_FIELD = "Migrate"
_REASON = "Nomad refuses this job, because it has masks. Use --reveal, or reveal=True."


def refuse_masked_job(table: str, record: Any) -> None:
    """Add `REFUSED_FIELD` to a job with masks, or to the job in an allocation. The record is in Nomad's JSON."""
    if table not in ("jobs", "job_versions", "allocs") or not isinstance(record, dict):
        return
    job = record.get("Job") if table == "allocs" else record
    if isinstance(job, dict) and "ID" in job and "TaskGroups" in job and _has_masks(job):
        job[REFUSED_FIELD] = _REASON


def _has_masks(value: Any) -> bool:
    return MASKED.search(msgspec.json.encode(value).decode()) is not None  # `json` takes several times as long
