"""Keeps the advice from starting a cryptominer or a reverse shell. `recover` and `triage` use the same evidence."""

from __future__ import annotations

from snapkit._internal.urls import as_argument
from snapkit.analysis.indicators.definitions import HARD_EVIDENCE
from snapkit.analysis.indicators.job_contents import job_content
from snapkit.analysis.records.packed import Key
from snapkit.investigate.why.outage import Outage
from snapkit.investigate.why.suspect_types import NextStep
from snapkit.snapshot import Snapshot


def is_malicious(snapshot: Snapshot, key: Key, table: str = "jobs") -> bool:
    """Whether a snapshot has a job, or with the table `job_versions` a version, that has hard evidence of an attack."""
    record = snapshot.records(table).get(key)
    return record is not None and any(each.id in HARD_EVIDENCE for each in job_content(bytes(record)))


def review_step(outage: Outage, subject: str = "") -> NextStep:
    """Return the step that replaces any advice to start a malicious job. `subject` names a version of it."""
    text = (
        f"{subject or f'Job {outage.name}'} looks MALICIOUS. An intruder may have planted it, so don't start it. "
        "Review what else has happened:"
    )
    return NextStep(text, ("snapkit", "triage", "--", *(as_argument(seen.source) for seen in outage.observations)))


def without_attack(outage: Outage, step: NextStep) -> NextStep:
    """Return a step if the job is honest, or if the step brings back an honest version. Otherwise, return a review.

    Any other repair would help the malicious version to run, also that of a variable or of a node.
    """
    if not step.text or not _is_last_version_malicious(outage):
        return step
    if step.restores not in (outage.key, outage.owner):
        return review_step(outage)
    warning = f"The last version of job {outage.name} looks MALICIOUS. Review it with `snapkit triage`."
    return step._replace(text=f"{warning} {step.text}")


def _is_last_version_malicious(outage: Outage) -> bool:
    """Whether the job or its failing run is malicious, in the last snapshot that has the job."""
    for snapshot, seen in reversed(list(zip(outage.series.snapshots, outage.observations, strict=True))):
        if seen.spec is not None:
            return any(is_malicious(snapshot, job.key) for job in (seen.spec, seen.subject) if job is not None)
    return False
