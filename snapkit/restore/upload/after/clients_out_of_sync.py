"""Judges whether the clients act on a restored state."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from snapkit._internal.display.text import counted
from snapkit._internal.remedies import remedy
from snapkit.client.cluster_errors import ClusterError
from snapkit.client.served import is_served_snapshot
from snapkit.findings import CLIENT_ASLEEP, CLIENT_IGNORES, Finding, Severity
from snapkit.restore.clients.client_probe import Probed
from snapkit.restore.clients.orphaned_allocations import removed_allocations
from snapkit.restore.journal_steps import JournalStep
from snapkit.restore.messages import CHECKS, CLIENT_DOES_NOT_CONNECT, node_label
from snapkit.restore.planning.plan_types import is_server
from snapkit.restore.upload.after.compare_with_backup import ready_nodes
from snapkit.restore.upload.check_result import CheckResult
from snapkit.restore.upload.session import RestoreSession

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


def silent_clients(checked: CheckResult, without: Collection[str] = ()) -> list[str]:
    """Return the names of the clients that Nomad lists as ready, and that do not respond. `without` has IDs."""
    return sorted(each.name for each in _ready_clients(checked) if not each.responds and each.node not in without)


def is_outdated(checked: CheckResult, probes: Sequence[Probed]) -> bool:
    """Whether a client has connected since the check of the state, or a silent one is no longer listed as ready."""
    was_silent = checked.clients.keys() & set(checked.silent)
    was_connected = checked.clients.keys() - was_silent
    connected = {probe.node for probe in probes if probe.responds}
    ready = {probe.node for probe in probes if probe.status == "ready"}
    return bool(connected - was_connected or was_silent - ready)


def _ready_clients(checked: CheckResult) -> list[Probed]:
    """Return the clients that Nomad lists as ready. A probe is more recent than the check of the state."""
    if checked.probes is not None:
        return [probe for probe in checked.probes if probe.status == "ready"]
    clients = checked.clients.items()
    return [Probed(name, node, "not probed", responds=node not in checked.silent) for node, name in clients]


def silent_on_servers(session: RestoreSession, checked: CheckResult) -> list[str]:
    """Return the silent clients that have the name of a new server. Such a client is disabled until the restore."""
    if not session.has_new_servers:
        return []
    reinstalled, _ = _responding_names(session, checked)
    on_servers = [name for name in silent_clients(checked) if is_server(name, session.run.plan.live)]
    return [name for name in on_servers if name not in reinstalled]


def replaced_clients(session: RestoreSession, checked: CheckResult) -> dict[str, str]:
    """Return the backup's silent clients that new ones seem to replace: their names for a sentence, by ID.

    That is so for all of them if only new clients respond, and otherwise for those whose name has passed to a new one.
    """
    if not session.has_new_servers:
        return {}
    known = session.sent.records("nodes")
    new, old = _responding_names(session, checked)
    rebuilt = new - old
    disabled = silent_on_servers(session, checked)
    replaced = {}
    for client in sorted(_ready_clients(checked)):
        is_missing = not client.responds and (client.node,) in known and client.name not in disabled
        if is_missing and (client.name in rebuilt or (new and not old)):
            replaced[client.node] = node_label(client.name, "old", rebuilt)
    return replaced


def is_purge_a_guess(session: RestoreSession, checked: CheckResult) -> bool:
    """Whether one of `replaced_clients()` has not passed its name to a new client. It may only lack the new address."""
    replaced = replaced_clients(session, checked)
    if not replaced:
        return False
    new, _ = _responding_names(session, checked)
    known = session.sent.records("nodes")
    old = {client.node: client.name for client in _ready_clients(checked) if (client.node,) in known}
    counts = Counter(old.values())  # A name that several old clients have does not show which of them is gone.
    return any(old[node] not in new or counts[old[node]] > 1 for node in replaced)


def has_only_new_clients(session: RestoreSession, checked: CheckResult) -> bool:
    """Whether clients respond, and the backup has none of them."""
    new, old = _responding_names(session, checked)
    return bool(new) and not old


def _responding_names(session: RestoreSession, checked: CheckResult) -> tuple[set[str], set[str]]:
    """Return the names of the clients that respond: of those that the backup lacks, and of those that it has."""
    known = session.sent.records("nodes")
    responding = [client for client in _ready_clients(checked) if client.responds]
    new = {client.name for client in responding if (client.node,) not in known}
    old = {client.name for client in responding if (client.node,) in known}
    return new, old


def unwoken_clients(session: RestoreSession) -> set[str]:
    """Return the IDs of the clients that had allocations which the upload has removed, and have accepted no probe."""
    if session.run.plan.has_new_servers:  # They don't know what the clients ran.
        return set()
    nodes = set(_removed_work(session))  # also without a safety snapshot, but it lacks pending allocations
    if (before := session.states.get("before")) is not None:
        nodes.update(alloc.NodeID for alloc in removed_allocations(before, session.sent))
    return nodes - session.synced_nodes


def _removed_work(session: RestoreSession) -> Counter[str]:
    """Count the allocations that the journal lists as running before the upload, and the state lacks, by node."""
    known = session.sent.records("allocs")
    counts: Counter[str] = Counter()
    for node, allocations in (session.saved.latest("clients") or {}).items():
        counts.update(node for allocation in allocations if (allocation,) not in known)
    return counts


def failure_findings(session: RestoreSession, checked: CheckResult, error: ClusterError) -> list[Finding]:
    """Report a probe whose requests have failed, and the clients that needed it."""
    advice = "" if session.run.plan.has_new_servers else _probe_again()  # There, a check alone probes nothing.
    failure = CHECKS[NOT_PROBED].finding("the clients", f"The probe failed. {error}", advice)
    severity: Severity = "warning" if session.done_since_upload(JournalStep.PROBE) else "error"
    return [failure, *_missed_clients(session, checked, checked.clients, severity)]


def unwoken_warnings(session: RestoreSession, checked: CheckResult, names: Mapping[str, str]) -> list[Finding]:
    """Warn about those of some clients that still need a probe. `names` has their names by ID."""
    if not names or is_served_snapshot(session.run.find_client()):
        return []
    return list(_missed_clients(session, checked, names, "warning"))


def _missed_clients(
    session: RestoreSession, checked: CheckResult, names: Mapping[str, str], severity: Severity
) -> Iterator[Finding]:
    unreported = unwoken_clients(session) - {orphan.node for orphan in checked.orphans}
    for node in sorted(unreported & names.keys()):
        message = f"Node {names[node]} is not known to have accepted a probe, and may still run removed allocations."
        yield CHECKS[CLIENT_ASLEEP].finding(f"node {node}", message, _probe_again(), severity)


def _probe_again() -> str:
    return f"To probe the clients that still need it, {remedy('check_again')}."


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
    `orphaned_allocations.py` and `unwoken_warnings()` report those that do not respond.
    """
    is_first = len(session.done_since_upload(JournalStep.PROBE)) <= 1
    removed = _removed_work(session)
    synced_nodes = session.synced_nodes
    for probe in probes:
        if probe.result != "not probed" or not probe.responds or probe.node in synced_nodes:
            continue
        if removed[probe.node]:
            message = f"Node {probe.name} may still run {counted(removed[probe.node], 'removed allocation')}."
            yield CHECKS[CLIENT_ASLEEP].finding(f"node {probe.node}", message, severity=None if is_first else "warning")


def advice_to_restart(session: RestoreSession, responding: Collection[str] = ()) -> list[Finding]:
    """Return the warning that new servers need restarted clients, unless a probe has settled that.

    A probe that only new clients have accepted says nothing about those of the backup in `responding`, a set of IDs.
    """
    old = ready_nodes(session.sent) if session.has_new_servers else set()
    if not old:
        return []
    probe = session.run.journal.last(JournalStep.PROBE, "done")
    if probe is not None and probe.details.get("obeying") and not probe.details.get("ignoring"):
        has_come_late = old.isdisjoint(probe.details["obeying"]) and not old.isdisjoint(responding)
        if not has_come_late:
            return []
    message = "The servers are new, so clients that kept running may ignore the scheduler."
    return [CHECKS[RESTART_CLIENTS].finding("the clients", message)]
