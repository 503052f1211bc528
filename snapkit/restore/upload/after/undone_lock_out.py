"""Tells whether a restore or a rollback has undone a lock-out, until somebody locks out again."""

from __future__ import annotations

from contextlib import suppress

from snapkit.client.cluster_errors import ClusterError
from snapkit.findings import Finding
from snapkit.restore.planning.lock_out_warning import (
    WOULD_UNDO,
    is_locked_out_again,
    listed_tokens,
    lock_out_findings,
    undone_finding,
)
from snapkit.restore.upload.session import RestoreSession


def undone_lock_out(session: RestoreSession) -> list[Finding]:
    """Return the warning for the outcome, if it applies."""
    if not _has_undone(session):
        return []
    with suppress(ClusterError):  # The warning then stays.
        if is_locked_out_again(session.sent, listed_tokens(session.run.find_client())):
            return []
    return [undone_finding()]


def _has_undone(session: RestoreSession) -> bool:
    run = session.run
    planned_checks = {finding.check for finding in run.plan.report.finding_list}
    if not session.is_rollback and WOULD_UNDO in planned_checks:
        return True
    # A rollback has no plan, and a lock-out can be newer than a plan.
    before = session.states.get("before")
    return any(lock_out_findings(session.sent, before, run.journal.path.parent))
