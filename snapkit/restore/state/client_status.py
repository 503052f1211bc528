"""Judges whether the clients act on a restored state."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from snapkit._internal.display.text import counted
from snapkit.findings import CLIENT_ASLEEP, CLIENT_IGNORES, Finding
from snapkit.restore.clients.client_probe import Probed
from snapkit.restore.journal_steps import JournalStep
from snapkit.restore.messages import CHECKS, CLIENT_DOES_NOT_CONNECT
from snapkit.restore.planning.plan_content import is_server
from snapkit.restore.state.after_restore import ready_nodes
from snapkit.restore.state.check_result import CheckResult
from snapkit.restore.state.session import RestoreSession

RESTART_CLIENTS = "check.restart-clients"
NOT_PROBED = "check.client-not-probed"
NOT_RAISED = "check.index-not-raised"
#: The checks that each probe decides anew.
CLIENT_CHECKS = (RESTART_CLIENTS, NOT_PROBED, NOT_RAISED, CLIENT_IGNORES, CLIENT_ASLEEP)
_SILENT = f"See {CLIENT_DOES_NOT_CONNECT}"


def ignoring(probes: Iterable[Probed]) -> list[Probed]:
    return [probe for probe in probes if probe.result == "ignores"]


def need_restart(checked: CheckResult) -> bool:
    """Whether clients ignore the scheduler, or may do so because the servers are new."""
    is_advised = any(finding.check == RESTART_CLIENTS for finding in checked.report.finding_list)
    return is_advised or bool(ignoring(checked.probes or ()))


def to_restart(checked: CheckResult) -> list[str]:
    """Return the names of the clients that respond, and are not known to follow the scheduler."""
    if checked.probes is None:
        return sorted(name for node, name in checked.clients.items() if node not in checked.silent)
    return sorted(probe.name for probe in checked.probes if probe.responds and probe.result != "accepts")


def silent_clients(checked: CheckResult) -> list[str]:
    """Return the names of the clients that Nomad lists as ready, and that do not respond."""
    if checked.probes is None:
        return sorted(name for node, name in checked.clients.items() if node in checked.silent)
    return sorted(probe.name for probe in checked.probes if probe.status == "ready" and not probe.responds)


def silent_on_servers(session: RestoreSession, checked: CheckResult) -> list[str]:
    """Return the silent clients that have the name of a new server. Such a client is disabled until the restore."""
    if not session.has_new_servers:
        return []
    return [name for name in silent_clients(checked) if is_server(name, session.run.plan.live)]


def probe_findings(probes: Iterable[Probed]) -> Iterator[Finding]:
    """Report the clients that did not accept the probe job."""
    for probe in probes:
        place = f"node {probe.node}"
        if probe.result == "ignores":
            yield CHECKS[CLIENT_IGNORES].finding(place, f"Node {probe.name} did not accept the probe job.")
        elif probe.result == "not probed":
            message = f"Node {probe.name} was not probed: {probe.reason}."
            yield CHECKS[NOT_PROBED].finding(place, message, "" if probe.responds else _SILENT)


def client_findings(session: RestoreSession, probes: Sequence[Probed]) -> list[Finding]:
    """Return the findings of a probe for the outcome of a restore."""
    run = session.run
    if run.options.raise_index:
        return [*probe_findings(probes), *_sleeping_clients(session, probes)]
    if advice := advice_to_restart(session):  # not an error, because scripts restart the clients next
        return advice
    # Other checks report the clients that do not respond.
    responding = [probe for probe in probes if probe.responds]
    return [*probe_findings(responding), *_sleeping_clients(session, probes)]


def _sleeping_clients(session: RestoreSession, probes: Iterable[Probed]) -> Iterator[Finding]:
    """Report the clients that got no probe, and so go on with allocations that the restored state lacks.

    Nomad does not show whether they have stopped them since. So only the first probe makes this an error.
    `unreachable.py` reports those that do not respond.
    """
    is_first = len(session.done_since_upload(JournalStep.PROBE)) <= 1
    work = session.saved.latest("clients") or {}
    known = session.sent.records("allocs")
    synced_nodes = session.synced_nodes
    for probe in probes:
        if probe.result != "not probed" or not probe.responds or probe.node in synced_nodes:
            continue
        if removed := [allocation for allocation in work.get(probe.node, ()) if (allocation,) not in known]:
            message = f"Node {probe.name} may still run {counted(len(removed), 'removed allocation')}."
            yield CHECKS[CLIENT_ASLEEP].finding(f"node {probe.node}", message, severity=None if is_first else "warning")


def advice_to_restart(session: RestoreSession) -> list[Finding]:
    """Return the warning that new servers need restarted clients, unless a probe has settled that."""
    if not session.has_new_servers or not ready_nodes(session.sent):
        return []
    probe = session.run.journal.last(JournalStep.PROBE, "done")
    if probe is not None and probe.details.get("obeying") and not probe.details.get("ignoring"):
        return []
    message = "The servers are new, so clients that kept running may ignore the scheduler."
    return [CHECKS[RESTART_CLIENTS].finding("the clients", message)]
