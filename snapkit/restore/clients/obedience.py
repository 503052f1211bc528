"""Gets the clients to obey the scheduler after a restore: probes them, and raises the index if they ignore it."""

from __future__ import annotations

import time

from snapkit.client.cluster_errors import ClusterError
from snapkit.errors import SnapshotError
from snapkit.report.findings import Finding
from snapkit.restore.clients import client_probe
from snapkit.restore.clients.client_probe import Probed, probe_clients, probe_findings, wait_for_connections
from snapkit.restore.clients.raised_index import raise_index, refusal
from snapkit.restore.state.after_restore import has_leader, ready_nodes
from snapkit.restore.state.replacement import Replacement
from snapkit.restore.wording import CHECKS


def make_clients_obey(replacement: Replacement) -> list[Finding]:
    """Probe the clients. If one ignores new servers, raise the index, and probe again. Return the findings."""
    try:
        return _probe_and_raise(replacement)
    except ClusterError as error:  # the check that follows says more
        return [CHECKS["check.client-not-probed"].finding("the clients", f"The probe failed. {error.message}")]


def _probe_and_raise(replacement: Replacement) -> list[Finding]:
    run = replacement.run
    reason = refusal(run.plan, run.journal)
    if replacement.is_rollback:
        reason = "The index is never raised after a rollback."
    # If the index may be raised, a short wait is enough: a client that is only slow obeys afterwards too.
    results = _probe(replacement, run.timeout if reason else 0)
    if all(each.result != "ignores" for each in results):
        return list(probe_findings(results))
    advice = ""
    if not reason:
        try:
            raise_index(replacement)
        except SnapshotError as error:
            reason = error.message
            advice = error.advice
        else:
            return list(probe_findings(_probe(replacement, run.timeout)))
    return [*probe_findings(results), CHECKS["check.index-not-raised"].finding("Raft", reason, advice)]


def _probe(replacement: Replacement, seconds: float) -> list[Probed]:
    run = replacement.run
    deadline = time.monotonic() + run.timeout
    has_leader(run.find_client(), deadline)
    wait_for_connections(run.find_client(), ready_nodes(replacement.sent), deadline)
    return probe_clients(run.find_client(), run.journal, seconds)


def advice_to_restart(replacement: Replacement) -> list[Finding]:
    """Return the warning that new servers need restarted clients, unless a probe or a raise has settled that."""
    run = replacement.run
    if replacement.is_rollback or not run.plan.has_new_servers or not ready_nodes(replacement.sent):
        return []
    probe = run.journal.last(client_probe.STEP, "done")
    if probe is not None and probe.about.get("obeying") and not probe.about.get("ignoring"):
        return []
    message = "The servers are new, so clients that kept running may ignore the scheduler."
    advice = (
        "Restart the Nomad agent of each client now. Its tasks keep running" if refusal(run.plan, run.journal) else ""
    )
    return [CHECKS["check.restart-clients"].finding("the clients", message, advice)]
