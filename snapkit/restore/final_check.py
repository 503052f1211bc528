"""Checks a cluster at the end of a restore or a rollback, with what the journal knows from before."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any

from snapkit.client.client import Client
from snapkit.client.cluster_errors import ClusterError
from snapkit.client.result import Found, look
from snapkit.report.findings import SEVERITIES, Finding
from snapkit.restore.after_restore import Checked, check_cluster
from snapkit.restore.impact import Effect, effects
from snapkit.restore.preflight import limited
from snapkit.restore.preflight_inputs import RegionServer, region_servers
from snapkit.restore.replacement import Replacement
from snapkit.restore.safety_save import SafetySave
from snapkit.restore.selection import TABLES
from snapkit.restore.wording import CHECKS
from snapkit.restore.workloads import restart
from snapkit.snapshot import Snapshot


def check_replacement(replacement: Replacement) -> Checked:
    """Check the cluster. If the options ask for it, restart lost jobs, and check again."""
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
    """Compare the cluster with the snapshot that was sent, and write the findings into the journal."""
    run, saved = replacement.run, replacement.saved
    # The allocations that each client ran. If the Raft log has entries after the last save, they may have changed this.
    clients_before = saved.detail("clients") if saved.detail("unsaved") == 0 else None
    preflight = run.journal.last("preflight", "done")
    autopilot = preflight.about.get("autopilot") if preflight else None  # its settings, which a restore removes
    with run.journal.step(f"{replacement.prefix}check") as details, replacement.states() as states:
        checked = check_cluster(
            run.find_client(),
            states["sent"],
            before=None if replacement.is_rollback else states.get("before"),  # nobody misses what a rollback undoes
            work=clients_before,
            autopilot=autopilot,
            timeout=run.timeout,
            now=run.options.get("now"),
        )
        findings = _all_findings(replacement, states, checked.report.finding_list)
        checked = replace(checked, report=replace(checked.report, finding_list=tuple(findings)))
        details |= _for_journal(checked)
    return checked


def _all_findings(
    replacement: Replacement, states: Mapping[Found, Snapshot], differences: Sequence[Finding]
) -> list[Finding]:
    """Return the findings about servers, lost writes and differences from the snapshot, the worst first."""
    findings, saved = list(compare_servers(replacement, states)), replacement.saved
    has_save = bool(saved.about) and "before" in states  # people can refuse the safety save, or delete its file
    if has_save:
        findings += [*limited(_lost_writes(replacement, states), f"{saved.path} has all."), *_unsaved_entries(saved)]
    if all(finding.check != "check.other-restore" for finding in findings):  # else the differences are a consequence
        findings += differences
    return sorted(findings, key=lambda finding: SEVERITIES.index(finding.severity))


def _for_journal(checked: Checked) -> dict[str, Any]:
    """Return the result of a check as the journal has it. The next restore reads `lost` and `unknown`."""
    report, drift, workloads = checked.report, checked.drift, checked.workloads
    details = {"summary": report.summary, "findings": [str(finding) for finding in report.finding_list], "lost": []}
    if workloads is not None:
        details["jobs"] = workloads.summary
        for state in ("lost", "unknown"):
            details[state] = [each.id for each in workloads.allocations if each.state == state]
    if drift is not None:
        details["drift"] = drift.headline
    return details


def compare_servers(replacement: Replacement, states: Mapping[Found, Snapshot]) -> Iterator[Finding]:
    """Compare the leader with the state that was sent, and if it has that, also the servers that the options name."""
    client = replacement.run.find_client()
    found, _ = look([client], states, replacement.index_before)
    if wrong := _wrong_state(found, replacement):  # another check reports what can't be read
        yield CHECKS["check.other-restore"].finding(client.address, f"The cluster has {wrong} now.")
    else:
        yield from _compare_named_servers(client, replacement, states)


def _wrong_state(found: Found, replacement: Replacement) -> str:
    """Describe a state that is not the one that was sent. Empty if it is that one, or can't be read."""
    step = "rollback" if replacement.is_rollback else "restore"
    return {"before": f"the state from before the {step}", "other": "another state"}.get(found, "")


def _compare_named_servers(
    client: Client, replacement: Replacement, states: Mapping[Found, Snapshot]
) -> Iterator[Finding]:
    """Compare the servers that the options name, and list those that neither are named nor the leader."""
    servers, leader = list[RegionServer](), ""
    with suppress(ClusterError, AttributeError):  # no answer, or one that is no object: the list stays empty
        _, servers = region_servers(client)
        leader = client.leader()
    compared = {server.name for server in servers if server.address == leader}
    for address in replacement.run.options.get("servers") or ():
        name = ""
        try:
            server = client.at(address)
            name = str(server.get("/v1/agent/self").value["member"]["Name"])
            found, message = look([server], states, replacement.index_before, replacement.run.timeout, stale=True)
        except (ClusterError, KeyError, TypeError) as error:
            found, message = "unreadable", str(error)
        place = f"server {name or address}"
        if found == "unreadable":
            yield CHECKS["check.server-unread"].finding(place, message)
            continue
        compared.add(name)
        if wrong := _wrong_state(found, replacement):
            yield CHECKS["check.server-differs"].finding(place, f"The server at {address} has {wrong}.")
    if others := sorted({server.name for server in servers} - compared):
        yield CHECKS["check.server-not-compared"].finding("the servers", f"Not compared: {', '.join(others)}.")


def _lost_writes(replacement: Replacement, states: Mapping[Found, Snapshot]) -> Iterator[Finding]:
    """Report the objects that somebody wrote between the plan and the end of the upload. The safety save has them.

    The plan lists what the restore does to all other objects. There is no such list for a rollback.
    """
    saved = replacement.saved
    may_differ = "again" in saved.about or replacement.run.options.get("allow_changes")
    if may_differ and not replacement.is_rollback:
        planned = set(replacement.run.plan.effects)
        for effect in effects(states["before"], states["sent"]):
            if effect not in planned:
                yield _lost_write(effect, saved.path)


def _unsaved_entries(saved: SafetySave) -> Iterator[Finding]:
    """Report the entries that the Raft log got after the last save."""
    check, first, count = CHECKS["check.unsaved-entries"], int(saved.about["index"] or 0) + 1, saved.detail("unsaved")
    if count is None:
        message = "It is unknown whether changes came while the last bytes were sent."
        yield check.finding("the Raft log", message, severity="note")
    elif count == 1:
        yield check.finding("the Raft log", f"Only the Raft log has entry {first}.")
    elif count:
        yield check.finding("the Raft log", f"Only the Raft log has entries {first} to {first + count - 1}.")


def _lost_write(effect: Effect, saved: str) -> Finding:
    """Return the finding for a write that the restore has undone. `saved`: the file that has it."""
    if effect.happens == "comes back":
        message, advice = "It was deleted. The restore brought it back.", "Delete it again"
    else:
        message, advice = "It was written. The restore has undone this.", f"The file {saved} has it"
        if effect.table in TABLES:
            command = ["snapkit", "recover", saved, "/".join((effect.table, *effect.key))]
            if effect.happens == "changes":
                command.append("--overwrite")
            advice = f"To bring it back: `{shlex.join(command)}`"
    return CHECKS["check.lost-write"].finding(effect.place, message, advice)
