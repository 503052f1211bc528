"""Lets the operator say that the processes of unknown allocations run, by accepting `check.job-unknown`.

That is a statement about the allocations that the previous outcome asked to look for, and the journal keeps it until
the next upload. So an acceptance that was given in advance, or for other allocations, covers nothing.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from snapkit._internal.display.text import key_text, listed
from snapkit.client.typed_reads import list_allocations
from snapkit.findings import JOB_UNKNOWN
from snapkit.restore.clients.job_watch_result import OperatorStep
from snapkit.restore.journal_steps import JournalStep
from snapkit.restore.messages import CHECKS
from snapkit.restore.upload.check_result import CheckResult
from snapkit.restore.upload.session import RestoreSession

ACCEPTED_TOO_EARLY = f"An earlier acceptance of `{JOB_UNKNOWN}` does not cover these allocations."


def record_seen(session: RestoreSession) -> set[str]:
    """Record the statement of this call, if any. Return the IDs of all allocations that the operator has seen."""
    run = session.run
    seen = {each for line in session.done_since_upload(JournalStep.SEEN) for each in line.details["allocations"]}
    outcomes = session.done_since_upload(JournalStep.END)
    has_uploaded = any(entry.step == session.steps.upload for entry in run.journal.entries[run.earlier_entries :])
    if JOB_UNKNOWN not in run.accepts or has_uploaded:
        return seen
    asked = outcomes[-1].details.get("to_look_for") if outcomes else None
    if asked is None:  # The restore was interrupted before its outcome, or that is from version 0.20 or older.
        asked = [each.ID for each in list_allocations(run.find_client()) if each.is_live]
    if new := sorted(set(asked) - seen):
        run.journal.write(JournalStep.SEEN, "done", allocations=new)
    return seen.union(asked)


def to_look_for(checked: CheckResult, steps: Sequence[OperatorStep]) -> list[str]:
    """Return the IDs of the unknown allocations. There are none before agents are restarted, which ends processes."""
    if checked.workloads is None or any(step.restart_nodes for step in steps):
        return []
    jobs = {finding.job for finding in checked.report.finding_list if finding.check == JOB_UNKNOWN}
    return [each.id for each in checked.workloads.unknown if each.job in jobs]


def settle_unknown_jobs(
    session: RestoreSession, checked: CheckResult, steps: list[OperatorStep]
) -> tuple[CheckResult, list[OperatorStep]]:
    """Make unknown jobs the last step, and only warnings while other steps come first. Name the jobs that were seen."""
    assert checked.workloads is not None
    findings = [finding for finding in checked.report.finding_list if finding.check == JOB_UNKNOWN]
    if steps:
        findings = [replace(finding, severity="warning") for finding in findings]
    elif findings:
        jobs = listed([key_text(finding.job) for finding in findings if finding.job], 10)
        text = f"Look for the processes of {jobs} on the nodes, and follow the advice for `{JOB_UNKNOWN}`."
        was_accepted = JOB_UNKNOWN in session.run.accepted or session.done_since_upload(JournalStep.SEEN)
        steps = [OperatorStep(f"{text} {ACCEPTED_TOO_EARLY}" if was_accepted else text)]
    if about_seen := checked.workloads.about_seen:
        findings.append(replace(CHECKS[JOB_UNKNOWN].finding("operator", about_seen, severity="note"), advice=""))
    return checked.with_findings(findings, instead_of=[JOB_UNKNOWN]), steps
