"""Checks the state of a cluster after a restore or a rollback, using the facts that the journal recorded before it."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from math import inf
from typing import Any

from snapkit._internal.display.text import key_text, listed
from snapkit._internal.model.servers import AgentSelf
from snapkit._internal.progress import phase
from snapkit.client.cluster_errors import ClusterError
from snapkit.client.typed_reads import get_as
from snapkit.client.upload_result import StateOrigin, detect_state, last_writes, origin_of
from snapkit.findings import Finding
from snapkit.restore.clients.last_reports import ClientWork
from snapkit.restore.journal_steps import JournalStep
from snapkit.restore.messages import CHECKS
from snapkit.restore.outcome.seen_processes import record_seen
from snapkit.restore.planning.job_effect_prediction import DATA_LOST, deleted_data
from snapkit.restore.planning.preflight_inputs import RegionServer, region_servers
from snapkit.restore.planning.replication import compare_regions
from snapkit.restore.upload.after.clients_out_of_sync import advice_to_restart
from snapkit.restore.upload.after.compare_with_backup import check_cluster
from snapkit.restore.upload.after.node_identities import IdentityRenewer
from snapkit.restore.upload.check_result import CheckResult
from snapkit.restore.upload.lost_writes import lost_writes
from snapkit.restore.upload.safety_save import SafetySave
from snapkit.restore.upload.session import RestoreSession

MAX_LISTED = 5  # variables in a finding


@phase("Checking the cluster")
def compare_state(session: RestoreSession, max_wait: float = inf) -> CheckResult:
    """Compare the cluster with the snapshot that was sent, and record the findings in the journal.

    While it waits for the clients, it asks those that need a new identity to renew theirs.
    """
    run = session.run
    origins: list[StateOrigin] = []
    autopilot = _autopilot_to_reapply(session)
    may_have_newer = bool(advice_to_restart(session))
    seen = record_seen(session)
    with run.journal.step(session.steps.check) as details:
        states = session.states
        checked = check_cluster(
            run.find_client(),
            states["sent"],
            before=None if session.is_rollback else states.get("before"),  # a rollback is meant to revert it
            replaced=states.get("before"),
            work=work_before(session.saved),
            synced_nodes=session.synced_nodes,
            may_have_newer=may_have_newer,
            is_secondary=run.plan.live.get("secondary", False),
            autopilot=autopilot,
            timeout=min(run.timeout, max_wait),
            now=run.options.now,
            seen=seen,
            on_live=lambda live: origins.append(origin_of(live, states, session.index_before)),
            on_wait=IdentityRenewer(session).request,
        )
        if mismatch := _describe_mismatch(origins[0] if origins else "unreadable", session):
            # All other differences are a consequence.
            other = CHECKS["check.other-restore"].finding(run.clients[0].address, f"The cluster has {mismatch} now.")
            checked = replace(checked, report=replace(checked.report, finding_list=(other,)))
        else:
            findings = [*compare_named_servers(session), *_deleted_data(session), *_reverted_variables(session)]
            findings += compare_regions(run.find_client(), run.plan.live.get("followers", ()))
            if checked.workloads is not None:  # Otherwise, there are no steps to which it could refer.
                findings += advice_to_restart(session, checked.clients.keys() - set(checked.silent))
            checked = checked.with_findings(findings)
        checked = checked.with_findings(_unsaved_writes(session))
        details |= journal_details(checked)
    return checked


def _autopilot_to_reapply(session: RestoreSession) -> dict[str, Any] | None:
    """Return the settings that the upload has reset. None once a check has passed: they may have been changed since."""
    journal = session.run.journal
    end = journal.last(JournalStep.END)
    upload = journal.last(session.steps.upload)
    if end is not None and upload is not None and end.number > upload.number and end.details.get("state_ok"):
        raised = journal.last(JournalStep.RAISE_INDEX)
        if raised is None or raised.number < end.number:
            return None
    preflight = journal.last(JournalStep.PREFLIGHT, "done")
    return preflight.details.get("autopilot") if preflight else None


def work_before(saved: SafetySave) -> ClientWork | None:
    """Return the allocations that each client ran. None if Raft entries after the last save may have changed that."""
    work: ClientWork | None = saved.latest("clients")
    return work if saved.latest("unsaved") == 0 else None


def _deleted_data(session: RestoreSession) -> Iterator[Finding]:
    """Name the sticky disks that were deleted without acceptance: by a rollback, or after the last preflight check."""
    before = session.states.get("before")
    is_accepted = DATA_LOST in session.run.accepted and not session.is_rollback
    was_reported = bool(session.done_since_upload(JournalStep.END))
    if before is not None and not is_accepted and not was_reported:
        record = session.disk_record
        yield from deleted_data(before, session.sent, record.checked if record else ())


def _reverted_variables(session: RestoreSession) -> Iterator[Finding]:
    """Name the changed variables. A template waits for a higher index until its blocking query times out."""
    if (before := session.states.get("before")) is not None:
        restored = last_writes(session.sent, "variables")
        keys = [key for key, index in last_writes(before, "variables").items() if index != restored.get(key)]
    elif session.is_rollback:  # The plan has only the effects of the restore.
        return
    else:
        planned = [effect for effect in session.run.plan.effects if effect.table == "variables"]
        keys = [effect.key for effect in planned if effect.happens != "comes back"]
    if keys:
        names = listed(sorted(map(key_text, keys)), MAX_LISTED)
        message = f"Running tasks can keep the newer value of {names} for 5 minutes after the upload."
        yield CHECKS["check.variable-in-tasks"].finding("variables", message)


def _unsaved_writes(session: RestoreSession) -> Iterator[Finding]:
    """Report the writes that the restore reverted although the plan does not list them."""
    saved = session.saved
    if saved.details and "before" in session.states:  # users can skip the safety save, or delete its file
        yield from lost_writes(session)
        yield from _unsaved_entries(saved)


def journal_details(checked: CheckResult) -> dict[str, Any]:
    """Return a check's result as journal details. The next restore reads `lost` and `unknown`."""
    report = checked.report
    workloads = checked.workloads
    details = {"summary": report.summary, "findings": [str(finding) for finding in report.finding_list], "lost": []}
    if workloads is not None:
        details["jobs"] = workloads.summary
        details["lost"] = [each.id for each in workloads.allocations if each.state == "lost"]
        details["unknown"] = [each.id for each in workloads.allocations if each.state == "unknown" or each.is_seen]
    if checked.drift is not None:
        details["drift"] = checked.drift.headline
    return details


def _describe_mismatch(state: StateOrigin, session: RestoreSession) -> str:
    """Describe a state that differs from the uploaded one. Empty if it matches or is unreadable."""
    step = "rollback" if session.is_rollback else "restore"
    return {"before": f"the state from before the {step}", "other": "another state"}.get(state, "")


def compare_named_servers(session: RestoreSession) -> Iterator[Finding]:
    """Compare the servers in the `servers` option, and list the followers that were not compared."""
    client = session.run.find_client()
    servers: list[RegionServer] = []
    leader = ""
    try:
        _, servers = region_servers(client)
        leader = client.leader()
    except ClusterError as error:
        if not servers:
            yield CHECKS["check.server-not-compared"].finding("the servers", f"They can't be listed. {error.message}")
    compared = {server.name for server in servers if leader and server.address == leader}
    for address in session.run.options.servers:
        name = ""
        try:
            server = client.at(address)
            name = get_as(server, "/v1/agent/self", AgentSelf).member.Name
            state, message = detect_state(
                [server], session.states, session.index_before, session.run.timeout, stale=True
            )
        except ClusterError as error:
            state = "unreadable"
            message = str(error)
        place = f"server {name or address}"
        if state == "unreadable":
            yield CHECKS["check.server-unread"].finding(place, message)
            continue
        compared.add(name)
        if mismatch := _describe_mismatch(state, session):
            yield CHECKS["check.server-differs"].finding(place, f"The server at {address} has {mismatch}.")
    if not_compared := sorted({server.name for server in servers} - compared):
        yield CHECKS["check.server-not-compared"].finding("the servers", f"Not compared: {', '.join(not_compared)}.")


def _unsaved_entries(saved: SafetySave) -> Iterator[Finding]:
    """Report the entries appended to the Raft log after the last save."""
    check = CHECKS["check.unsaved-entries"]
    first = int(saved.details["index"] or 0) + 1
    count = saved.latest("unsaved")
    if count is None:
        message = "It is unknown whether there were writes during the end of the upload."
        yield check.finding("the Raft log", message, severity="note")
    elif count == 1:
        yield check.finding("the Raft log", f"Only the Raft log has entry {first}.")
    elif count:
        yield check.finding("the Raft log", f"Only the Raft log has entries {first} to {first + count - 1}.")
