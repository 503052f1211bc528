"""Reads a restored cluster again for the summary. Each function gets the verdict of a step, and returns a current one.

The steps themselves can't be repeated for that, because they probe clients, restart jobs and write to the journal.
"""

from __future__ import annotations

import time
from dataclasses import replace

from snapkit._internal.display.text import key_text, listed
from snapkit._internal.model.jobs import JobKey
from snapkit.client.upload_result import origin_of
from snapkit.findings import JOB_IDLE
from snapkit.restore.clients.client_probe import wait_for_connections
from snapkit.restore.clients.job_findings import job_findings
from snapkit.restore.clients.job_watch_result import Workloads
from snapkit.restore.clients.repair import wait_for_jobs
from snapkit.runbooks.steps.changes_since_backup import changes_since, deleted_keys
from snapkit.runbooks.steps.restore.final_steps import require_followers
from snapkit.runbooks.steps.restore.repair_steps import tasks_that_can_wait
from snapkit.runbooks.steps.restore.restore_runbook import RestoreRunbook, wanted_state
from snapkit.runbooks.steps.restore.upload_step import index_before, latest_findings
from snapkit.runbooks.verdict import Verdict

MAX_LISTED = 10  # names in a sentence


def recheck_state(run: RestoreRunbook, earlier: Verdict) -> Verdict:
    """Fail if the state was replaced again, and name the restored objects that were deleted or changed since."""
    wanted = wanted_state(run)
    with run._state_after_join() as live:
        if origin_of(live, {"sent": wanted}, index_before(run)) == "other":
            run.fail("Somebody has replaced the state again, so the cluster no longer has the uploaded one.")
        changes = changes_since(wanted, live, run.keystore)
    deleted = deleted_keys(changes)
    outcome = earlier.outcome
    for verb, keys in (("Deleted", deleted), ("Changed", sorted(changes.keys() - deleted))):
        if keys:
            outcome += f" {verb} since then: {listed(list(map(key_text, keys)), MAX_LISTED)}."
    return replace(earlier, outcome=outcome)


def recheck_clients(run: RestoreRunbook, earlier: Verdict) -> Verdict:
    """Fail if a client has stopped responding."""
    names = {probe.node: probe.name for probe in run.progress.checked.probes or () if probe.responds}
    if silent := wait_for_connections(run.client, names, time.monotonic() + run.timeout):
        run.fail(f"These clients no longer respond: {listed(sorted(names[node] for node in silent), MAX_LISTED)}.")
    return earlier


def recheck_jobs(run: RestoreRunbook, earlier: Verdict) -> Verdict:
    """Count the jobs again, and fail if one has stopped working."""
    checked = run.progress.checked
    before = checked.workloads
    assert before is not None
    checked.watch.check_again()
    workloads = checked.watch.read()
    if _doubtful_jobs(workloads) - _doubtful_jobs(before):
        workloads = wait_for_jobs(checked.watch, run.timeout)
    findings = list(latest_findings(run))
    if (workloads.jobs, workloads.counts) == (before.jobs, before.counts):
        workloads = before  # It also knows which jobs may run in a newer version.
    else:
        findings = [each for each in findings if each.check != JOB_IDLE]
        findings += [each for each in job_findings(workloads, is_final=True) if each.check == JOB_IDLE]
    run.progress.can_wait = tasks_that_can_wait(run, findings)
    if worse := sorted(_doubtful_jobs(workloads) - _doubtful_jobs(before)):
        names = listed([f"{key_text(job)} ({workloads.counts[job]})" for job in worse], MAX_LISTED)
        run.fail(f"{workloads.summary} These jobs are no longer confirmed as running: {names}.")
    return replace(earlier, outcome=workloads.summary)


def recheck_servers(run: RestoreRunbook, earlier: Verdict) -> Verdict:
    """Fail if a server has become unhealthy, or has fallen behind."""
    require_followers(run)
    return earlier


def _doubtful_jobs(workloads: Workloads) -> set[JobKey]:
    """Return the service and system jobs that run worse than in the restored state, or whose state is unknown."""
    unconfirmed = {job for job, state in workloads.jobs.items() if state in ("lost", "failed", "unknown")}
    return unconfirmed.union(workloads.down).intersection(workloads.counts)
