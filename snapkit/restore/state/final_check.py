"""Checks a cluster at the end of a restore or a rollback, using the facts that the journal recorded before it."""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any

from snapkit.client.cluster_errors import ClusterError
from snapkit.client.result import StateOrigin, detect_state, origin_of
from snapkit.progress import phase
from snapkit.remedies import remedy
from snapkit.report.findings import SEVERITIES, Finding, Report
from snapkit.restore.clients.dead_addresses import dead_addresses, delete_addresses
from snapkit.restore.clients.eligibility import restore_eligibility
from snapkit.restore.clients.ghosts import restart, wait_for_replacements
from snapkit.restore.clients.obedience import advice_to_restart, make_clients_obey
from snapkit.restore.clients.workloads import ClientWork, Workloads
from snapkit.restore.objects.selection import TABLES
from snapkit.restore.planning.impact import Effect, effects
from snapkit.restore.planning.preflight import limit_findings
from snapkit.restore.planning.preflight_inputs import RegionServer, region_servers
from snapkit.restore.run import Outcome, RestoreRun
from snapkit.restore.state.after_restore import Checked, check_cluster, job_findings
from snapkit.restore.state.replacement import Replacement
from snapkit.restore.state.safety_save import SafetySave
from snapkit.restore.wording import CHECKS


@phase("Checking the cluster")
def check_replacement(replacement: Replacement) -> Checked:
    """Check the cluster. The options `raise_index` and `restart_lost` also have it probe clients, and restart jobs."""
    run = replacement.run
    with suppress(ClusterError):  # the check reports a cluster that does not respond
        restore_eligibility(run.find_client(), run.journal)
    about_clients = make_clients_obey(replacement) if run.options.get("raise_index") else None
    checked = _check_once(replacement, about_clients)
    jobs = run.options.get("restart_lost")
    if not jobs or checked.workloads is None:
        return checked
    client = run.find_client()
    tell = run.options.get("tell") or (lambda _: None)
    allocations = checked.workloads.to_restart(() if jobs is True else jobs)
    if allocations:
        restart(client, run.journal, allocations, tell)
    addresses = dead_addresses(client, checked.workloads.allocations)
    delete_addresses(client, run.journal, addresses)
    if not allocations:
        return checked
    wait_for_replacements(client, allocations, tell)
    return _check_once(replacement, about_clients)


def work_before(saved: SafetySave) -> ClientWork | None:
    """Return the allocations that each client ran. None if Raft entries after the last save may have changed that."""
    work: ClientWork | None = saved.latest("clients")
    return work if saved.latest("unsaved") == 0 else None


def _check_once(replacement: Replacement, about_clients: Sequence[Finding] | None) -> Checked:
    """Compare the cluster with the snapshot that was sent, and record the findings in the journal.

    `about_clients` has the findings of the probe, if there was one.
    """
    run = replacement.run
    preflight = run.journal.last("preflight", "done")
    origins: list[StateOrigin] = []
    with run.journal.step(f"{replacement.prefix}check") as details:
        states = replacement.states
        checked = check_cluster(
            run.find_client(),
            states["sent"],
            before=None if replacement.is_rollback else states.get("before"),  # a rollback is meant to revert it
            work=work_before(replacement.saved),
            autopilot=preflight.about.get("autopilot") if preflight else None,  # a restore resets this configuration
            timeout=run.timeout,
            now=run.options.get("now"),
            on_live=lambda live: origins.append(origin_of(live, states, replacement.index_before)),
        )
        if mismatch := _describe_mismatch(origins[0] if origins else "unreadable", replacement):
            # All other differences are a consequence.
            findings = [
                CHECKS["check.other-restore"].finding(run.clients[0].address, f"The cluster has {mismatch} now.")
            ]
            findings += _unsaved_writes(replacement)
        else:
            findings = [*compare_named_servers(replacement), *_unsaved_writes(replacement)]
            findings += advice_to_restart(replacement) if about_clients is None else about_clients
            findings += checked.report.finding_list
        checked = replace(checked, report=_with_findings(checked.report, findings))
        details |= _journal_details(checked)
    return checked


def record_jobs(run: RestoreRun, earlier: Outcome, workloads: Workloads) -> Outcome:
    """Return the result of an earlier check with a newer state of the jobs, and record it in the journal."""
    assert earlier.report is not None
    findings = [finding for finding in earlier.report.finding_list if not finding.check.startswith("check.job-")]
    report = _with_findings(earlier.report, [*findings, *job_findings(workloads)])
    checked = Checked(report, earlier.drift, workloads)
    step = "rollback-check" if earlier.status == "rolled back" else "check"
    run.journal.write(step, "done", **_journal_details(checked))
    return run.end(earlier.status, earlier.message.replace(earlier.report.verdict, report.verdict), checked)


def _with_findings(report: Report, findings: Iterable[Finding]) -> Report:
    ordered = sorted(findings, key=lambda finding: SEVERITIES.index(finding.severity))
    return replace(report, finding_list=tuple(ordered))


def _unsaved_writes(replacement: Replacement) -> Iterator[Finding]:
    """Report the writes that the restore reverted although the plan does not list them."""
    saved = replacement.saved
    if saved.details and "before" in replacement.states:  # users can skip the safety save, or delete its file
        yield from limit_findings(_lost_writes(replacement), f"{saved.path} contains all of them.")
        yield from _unsaved_entries(saved)


def _journal_details(checked: Checked) -> dict[str, Any]:
    """Return a check's result as journal details. The next restore reads `lost` and `unknown`."""
    report = checked.report
    workloads = checked.workloads
    details = {"summary": report.summary, "findings": [str(finding) for finding in report.finding_list], "lost": []}
    if workloads is not None:
        details["jobs"] = workloads.summary
        for state in ("lost", "unknown"):
            details[state] = [each.id for each in workloads.allocations if each.state == state]
    if checked.drift is not None:
        details["drift"] = checked.drift.headline
    return details


def _describe_mismatch(state: StateOrigin, replacement: Replacement) -> str:
    """Describe a state that differs from the uploaded one. Empty if it matches or is unreadable."""
    step = "rollback" if replacement.is_rollback else "restore"
    return {"before": f"the state from before the {step}", "other": "another state"}.get(state, "")


def compare_named_servers(replacement: Replacement) -> Iterator[Finding]:
    """Compare the servers in the `servers` option, and list the followers that were not compared."""
    client = replacement.run.find_client()
    servers: list[RegionServer] = []
    leader = ""
    with suppress(ClusterError, AttributeError):  # no response, or not a JSON object: the list stays empty
        _, servers = region_servers(client)
        leader = client.leader()
    compared = {server.name for server in servers if server.address == leader}
    for address in replacement.run.options.get("servers") or ():
        name = ""
        try:
            server = client.at(address)
            name = str(server.get("/v1/agent/self").value["member"]["Name"])
            state, message = detect_state(
                [server], replacement.states, replacement.index_before, replacement.run.timeout, stale=True
            )
        except (ClusterError, KeyError, TypeError) as error:
            state = "unreadable"
            message = str(error)
        place = f"server {name or address}"
        if state == "unreadable":
            yield CHECKS["check.server-unread"].finding(place, message)
            continue
        compared.add(name)
        if mismatch := _describe_mismatch(state, replacement):
            yield CHECKS["check.server-differs"].finding(place, f"The server at {address} has {mismatch}.")
    if not_compared := sorted({server.name for server in servers} - compared):
        yield CHECKS["check.server-not-compared"].finding("the servers", f"Not compared: {', '.join(not_compared)}.")


def _lost_writes(replacement: Replacement) -> Iterator[Finding]:
    """Report the objects that were written between the plan and the end of the upload. The safety save has them.

    The plan lists what the restore does to all other objects. There is no such list for a rollback.
    """
    saved = replacement.saved
    may_differ = "again" in saved.details or replacement.run.options.get("allow_changes")
    if may_differ and not replacement.is_rollback:
        planned = set(replacement.run.plan.effects)
        for effect in effects(replacement.states["before"], replacement.sent):
            if effect not in planned:
                yield _lost_write(effect, saved.path)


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


def _lost_write(effect: Effect, saved: str) -> Finding:
    """Return the finding for a write that the restore has undone. `saved` is the file that contains it."""
    if effect.happens == "comes back":
        message = "It was deleted. The restore recreated it."
        advice = "Delete it again"
    else:
        message = "It was written. The restore reverted this write."
        advice = f"The file {saved} contains it"
        if effect.table in TABLES:
            arguments = shlex.join([saved, "/".join((effect.table, *effect.key))])
            name = "recover_changed" if effect.happens == "changes" else "recover_missing"
            advice = remedy(name, arguments=arguments)
    return CHECKS["check.lost-write"].finding(effect.place, message, advice)
