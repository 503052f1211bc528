"""Judges whether the clients act on a restored state."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from snapkit.report.findings import CLIENT_ASLEEP, CLIENT_IGNORES, Finding
from snapkit.report.text import counted
from snapkit.restore.clients import client_probe
from snapkit.restore.clients.client_probe import Probed
from snapkit.restore.clients.raised_index import refusal
from snapkit.restore.journal import newest_restore
from snapkit.restore.state.after_restore import ready_nodes
from snapkit.restore.state.replacement import Replacement
from snapkit.restore.wording import CHECKS

RESTART_CLIENTS = "check.restart-clients"
NOT_PROBED = "check.client-not-probed"
NOT_RAISED = "check.index-not-raised"
#: The checks that each probe decides anew.
CLIENT_CHECKS = (RESTART_CLIENTS, NOT_PROBED, NOT_RAISED, CLIENT_IGNORES, CLIENT_ASLEEP)
_SILENT = (
    "Check its agent's log. `Permission denied` for Node.UpdateStatus means that the restored state lacks the root key "
    "that signed its identity. Then restart the agent, after deleting client/intro_token.jwt if that exists. This "
    "restart can kill its tasks"
)


def ignoring(probes: Iterable[Probed]) -> list[Probed]:
    return [each for each in probes if each.result == "ignores"]


def probe_findings(probes: Iterable[Probed]) -> Iterator[Finding]:
    """Report the clients that did not accept the probe job."""
    for each in probes:
        place = f"node {each.node}"
        if each.result == "ignores":
            yield CHECKS[CLIENT_IGNORES].finding(place, f"The client {each.name} did not accept the probe job.")
        elif each.result == "not probed":
            message = f"The client {each.name} was not probed: {each.reason}."
            yield CHECKS[NOT_PROBED].finding(place, message, "" if each.responds else _SILENT)


def client_findings(replacement: Replacement, probes: Sequence[Probed]) -> list[Finding]:
    """Return the findings of a probe for the outcome of a restore."""
    run = replacement.run
    if run.options.get("raise_index"):
        return [*probe_findings(probes), *_sleeping_clients(replacement, probes)]
    if advice := advice_to_restart(replacement):  # not an error, because scripts restart the clients next
        return advice
    # Other checks report the clients that do not respond.
    responding = [each for each in probes if each.responds]
    return [*probe_findings(responding), *_sleeping_clients(replacement, probes)]


def _sleeping_clients(replacement: Replacement, probes: Iterable[Probed]) -> Iterator[Finding]:
    """Report the clients that got no probe, and so go on with allocations that the restored state lacks.

    Nomad does not show whether they have stopped them since. So only the first probe makes this an error.
    """
    entries = newest_restore(replacement.run.journal.entries)
    uploaded = max((each.number for each in entries if each.step == f"{replacement.prefix}upload"), default=0)
    done = [each for each in entries if (each.step, each.event) == (client_probe.STEP, "done")]
    is_first = sum(each.number > uploaded for each in done) <= 1
    work = replacement.saved.latest("clients") or {}
    known = replacement.sent.records("allocs")
    for probe in probes:
        removed = [each for each in work.get(probe.node, ()) if (each,) not in known]
        if removed and probe.result == "not probed" and probe.responds:
            message = f"The client {probe.name} may still run {counted(len(removed), 'removed allocation')}."
            yield CHECKS[CLIENT_ASLEEP].finding(f"node {probe.node}", message, severity=None if is_first else "warning")


def advice_to_restart(replacement: Replacement) -> list[Finding]:
    """Return the warning that new servers need restarted clients, unless a probe has settled that."""
    run = replacement.run
    if replacement.is_rollback or not run.plan.has_new_servers or not ready_nodes(replacement.sent):
        return []
    probe = run.journal.last(client_probe.STEP, "done")
    if probe is not None and probe.details.get("obeying") and not probe.details.get("ignoring"):
        return []
    message = "The servers are new, so clients that kept running may ignore the scheduler."
    advice = "Restart the Nomad agent of each client now" if refusal(run.plan, run.journal) else ""
    return [CHECKS[RESTART_CLIENTS].finding("the clients", message, advice)]
