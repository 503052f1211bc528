"""Has the server of a rehearsal validate the jobs of a snapshot. A restore accepts jobs that a registration rejects."""

from __future__ import annotations

import re

from snapkit._internal.model.responses import JobValidation
from snapkit._internal.progress import phase
from snapkit._internal.schema.credentials import mask_credentials
from snapkit.checks import CHECKS
from snapkit.client.client import Client
from snapkit.client.cluster_errors import ClusterError, NoLeaderError, ServerError
from snapkit.client.typed_reads import incomplete_response, parse_response
from snapkit.findings import JOB_REJECTED, Finding
from snapkit.restore.objects.api_objects import Object, job_body
from snapkit.snapshot import Snapshot

#: Errors that only show that the temporary server lacks the cluster's configuration: `vault` and `job_max_priority`.
_OF_CONFIGURATION = re.compile(r'Vault (".*" )?not enabled but used in the job|job priority must be between')
_LIST_HEADING = re.compile(r"\d+ errors? occurred:\s*\* ")


def validate_jobs(client: Client, snapshot: Snapshot, release: str) -> tuple[list[Finding], int]:
    """Return a finding for each job that the server rejects, and the number of jobs that it validated."""
    parents = snapshot._text_objects("jobs", {"ParentID": None})
    # A child has the settings of its parent, and nobody submits it.
    positions = [position for position, job in enumerate(parents) if not job.get("ParentID")]
    findings = []
    validated = 0
    with phase("Validating the jobs") as progress:
        for done, job in enumerate(snapshot.objects("jobs", positions=positions, reveal=True)):
            progress(done, len(positions))
            place = f"job {job.get('Namespace')}/{job.get('ID')}"
            try:
                errors = [
                    error for error in _fetch_validation_errors(client, job) if not _OF_CONFIGURATION.match(error)
                ]
            except ClusterError as error:
                findings.append(CHECKS["rehearse.job-unchecked"].finding(place, error.message))
                continue
            validated += 1
            if errors:
                reasons = mask_credentials("; ".join(map(_one_line, errors)), snapshot.mask, free_text=True)
                findings.append(CHECKS[JOB_REJECTED].finding(place, f"Nomad {release} rejects it: {reasons}"))
    return findings, validated


def _fetch_validation_errors(client: Client, job: Object) -> list[str]:
    """Return the server's reasons to reject a job."""
    path = "/v1/validate/job"
    try:
        response = client.put(path, {"Job": job_body(job)}).value
    except NoLeaderError:
        raise
    except ServerError as error:  # it can't decode the job, or fails to complete it before the validation
        return [error.body.strip() or error.message]
    if response is None:
        raise incomplete_response(client, path, "the result")
    return parse_response(client, path, response, JobValidation).ValidationErrors or []


def _one_line(error: str) -> str:
    """Return Nomad's nested lists of errors as one line."""
    items = re.split(r"\n\s*\* ", _LIST_HEADING.sub("", error))
    return "; ".join(" ".join(item.split()) for item in items)
