"""The last step after a restore of the authoritative region, which makes the other regions follow."""

from __future__ import annotations

from collections.abc import Iterator

from snapkit._internal.procedures import RESTART_AGENT
from snapkit._internal.remedies import remedy
from snapkit.restore.clients.job_watch_result import OperatorStep
from snapkit.restore.journal_steps import JournalStep
from snapkit.restore.planning.replication import REGION_DIFFERS, REGION_UNREAD
from snapkit.restore.upload.check_result import CheckResult
from snapkit.restore.upload.session import RestoreSession


def region_steps(session: RestoreSession, checked: CheckResult) -> Iterator[OperatorStep]:
    """Yield a step for each region that differs. Only the first outcome has one for a region that can't be read."""
    is_first = not session.done_since_upload(JournalStep.END)
    for finding in checked.report.finding_list:
        if finding.check == REGION_DIFFERS:
            action = f"Restart the leader of {finding.place}"
        elif finding.check == REGION_UNREAD and is_first:
            action = f"If {finding.place} replicates from this region, restart its leader"
        else:
            continue
        text = (
            f"{action}, so that it fetches the restored ACLs. Its `replication_token` must be a restored token. "
            f"{RESTART_AGENT.reference} Then {remedy('check_again')}. This shows the leaders:"
        )
        yield OperatorStep(text, "nomad server members")
