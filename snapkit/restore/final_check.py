"""Checks a cluster at the end of a restore or a rollback, using the facts that the journal recorded before it."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any

from snapkit.client.client import Client
from snapkit.client.cluster_errors import ClusterError
from snapkit.client.result import StateOrigin, detect_state
from snapkit.progress import phase
from snapkit.report.findings import SEVERITIES, Finding
from snapkit.restore.after_restore import Checked, check_cluster
from snapkit.restore.impact import Effect, effects
from snapkit.restore.preflight import limit_findings
from snapkit.restore.preflight_inputs import RegionServer, region_servers
from snapkit.restore.replacement import Replacement
from snapkit.restore.safety_save import SafetySave
from snapkit.restore.selection import TABLES
from snapkit.restore.wording import CHECKS
from snapkit.restore.workloads import restart
from snapkit.snapshot import Snapshot


@phase("Checking the cluster")
def check_replacement(replacement: Replacement) -> Checked:
    """Check the cluster. If `restart_lost` is set, restart lost jobs, and check again."""
    run = replacement.run
    checked = _check_once(replacement)
    jobs = run.options.get("restart_lost")
    if not jobs or checked.workloads is None:
        return checked
    allocations = checked.workloads.to_restart(() if jobs is True else jobs)
    if not allocations:
        return checked
    with run.journal.step("restart-lost", allocations=[allocation.id for allocation in allocations]):
        restart(run.find_client(), allocations, run.options.get("tell") or (lambda _: None))
    return _check_once(replacement)


def _check_once(replacement: Replacement) -> Checked:
    """Compare the cluster with the snapshot that was sent, and record the findings in the journal."""
    run, saved = replacement.run, replacement.saved
    # The allocations that each client ran. If the Raft log has entries after the last save, they may have changed this.
    clients_before = saved.latest("clients") if saved.latest("unsaved") == 0 else None
    preflight = run.journal.last("preflight", "done")
    autopilot = preflight.about.get("autopilot") if preflight else None  # a restore resets this configuration
    with run.journal.step(f"{replacement.prefix}check") as details, replacement.states() as states:
        checked = check_cluster(
            run.find_client(),
            states["sent"],
            before=None if replacement.is_rollback else states.get("before"),  # a rollback is meant to revert it
            work=clients_before,
            autopilot=autopilot,
            timeout=run.timeout,
            now=run.options.get("now"),
        )
        findings = _all_findings(replacement, states, checked.report.finding_list)
        checked = replace(checked, report=replace(checked.report, finding_list=tuple(findings)))
        details |= _journal_details(checked)
    return checked


def _all_findings(
    replacement: Replacement, states: Mapping[StateOrigin, Snapshot], differences: Sequence[Finding]
) -> list[Finding]:
    """Return the findings about servers, lost writes and differences from the snapshot, most severe first."""
    findings, saved = list(compare_servers(replacement, states)), replacement.saved
    has_save = bool(saved.details) and "before" in states  # users can skip the safety save, or delete its file
    if has_save:
        findings += [
            *limit_findings(_lost_writes(replacement, states), f"{saved.path} contains all of them."),
            *_unsaved_entries(saved),
        ]
    if all(finding.check != "check.other-restore" for finding in findings):  # else the differences are a consequence
        findings += differences
    return sorted(findings, key=lambda finding: SEVERITIES.index(finding.severity))


def _journal_details(checked: Checked) -> dict[str, Any]:
    """Return a check's result as journal details. The next restore reads `lost` and `unknown`."""
    report, drift, workloads = checked.report, checked.drift, checked.workloads
    details = {"summary": report.summary, "findings": [str(finding) for finding in report.finding_list], "lost": []}
    if workloads is not None:
        details["jobs"] = workloads.summary
        for state in ("lost", "unknown"):
            details[state] = [each.id for each in workloads.allocations if each.state == state]
    if drift is not None:
        details["drift"] = drift.headline
    return details


def compare_servers(replacement: Replacement, states: Mapping[StateOrigin, Snapshot]) -> Iterator[Finding]:
    """Compare the leader with the uploaded state and, if it matches, the servers in the `servers` option."""
    client = replacement.run.find_client()
    state, _ = detect_state([client], states, replacement.index_before)
    if mismatch := _describe_mismatch(state, replacement):  # another check reports an unreadable state
        yield CHECKS["check.other-restore"].finding(client.address, f"The cluster has {mismatch} now.")
    else:
        yield from _compare_named_servers(client, replacement, states)


def _describe_mismatch(state: StateOrigin, replacement: Replacement) -> str:
    """Describe a state that differs from the uploaded one. Empty if it matches or is unreadable."""
    step = "rollback" if replacement.is_rollback else "restore"
    return {"before": f"the state from before the {step}", "other": "another state"}.get(state, "")


def _compare_named_servers(
    client: Client, replacement: Replacement, states: Mapping[StateOrigin, Snapshot]
) -> Iterator[Finding]:
    """Compare the servers in the `servers` option, and list the followers that were not compared."""
    servers, leader = list[RegionServer](), ""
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
                [server], states, replacement.index_before, replacement.run.timeout, stale=True
            )
        except (ClusterError, KeyError, TypeError) as error:
            state, message = "unreadable", str(error)
        place = f"server {name or address}"
        if state == "unreadable":
            yield CHECKS["check.server-unread"].finding(place, message)
            continue
        compared.add(name)
        if mismatch := _describe_mismatch(state, replacement):
            yield CHECKS["check.server-differs"].finding(place, f"The server at {address} has {mismatch}.")
    if not_compared := sorted({server.name for server in servers} - compared):
        yield CHECKS["check.server-not-compared"].finding("the servers", f"Not compared: {', '.join(not_compared)}.")


def _lost_writes(replacement: Replacement, states: Mapping[StateOrigin, Snapshot]) -> Iterator[Finding]:
    """Report the objects that were written between the plan and the end of the upload. The safety save has them.

    The plan lists what the restore does to all other objects. There is no such list for a rollback.
    """
    saved = replacement.saved
    may_differ = "again" in saved.details or replacement.run.options.get("allow_changes")
    if may_differ and not replacement.is_rollback:
        planned = set(replacement.run.plan.effects)
        for effect in effects(states["before"], states["sent"]):
            if effect not in planned:
                yield _lost_write(effect, saved.path)


def _unsaved_entries(saved: SafetySave) -> Iterator[Finding]:
    """Report the entries appended to the Raft log after the last save."""
    check, first, count = CHECKS["check.unsaved-entries"], int(saved.details["index"] or 0) + 1, saved.latest("unsaved")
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
        message, advice = "It was deleted. The restore recreated it.", "Delete it again"
    else:
        message, advice = "It was written. The restore reverted this write.", f"The file {saved} contains it"
        if effect.table in TABLES:
            command = ["snapkit", "recover", saved, "/".join((effect.table, *effect.key))]
            if effect.happens == "changes":
                command.append("--overwrite")
            advice = f"To recover it: `{shlex.join(command)}`"
    return CHECKS["check.lost-write"].finding(effect.place, message, advice)
