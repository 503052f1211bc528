"""Reports the clients that have not confirmed a new identity, and builds the first step of such an outcome."""

from __future__ import annotations

import shlex
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime, timedelta

from snapkit._internal.display.text import listed
from snapkit._internal.remedies import remedy
from snapkit.client.cluster_errors import ClusterError
from snapkit.client.typed_reads import list_nodes
from snapkit.errors import as_sentence
from snapkit.findings import NODE_IDENTITY, Finding
from snapkit.restore.clients.job_watch_result import OperatorStep
from snapkit.restore.messages import CHECKS, CLIENT_DOES_NOT_CONNECT, NODE_IDENTITIES
from snapkit.restore.upload.after.node_identities import IdentityRenewer, Renewal
from snapkit.restore.upload.session import RestoreSession

MAX_LISTED = 20  # names in one sentence
REGISTRATION_TIME = timedelta(minutes=5)  # By default, Nomad waits as long for a node that it lists.
_REASONS = {
    "pending": "Its identity is unchanged since snapkit first asked.",
    "unlisted": "Nomad does not list the node.",
    "unreachable": "No server has a connection to it.",
}


def confirm_identities(
    session: RestoreSession, steps: Sequence[OperatorStep]
) -> tuple[list[Finding], list[OperatorStep]]:
    """Wait for the renewals. Return the findings, and the steps: with another first one if a finding is an error."""
    renewals = IdentityRenewer(session).confirm()
    restarted = {name for step in steps for name in step.restart_nodes}
    gone = _gone_nodes(session, renewals)
    findings = []
    expected = {}
    for node, renewal in sorted(renewals.items(), key=lambda item: item[1].name):
        if renewal.state == "unreachable" and renewal.name in restarted:
            continue  # The check that follows the restart asks it again.
        findings.append(_identity_finding(renewal, is_gone=node in gone))
        if node not in gone:
            expected[node] = renewal
    if not expected:
        return findings, list(steps)
    return findings, [_renewal_step(expected), *steps]


def _gone_nodes(session: RestoreSession, renewals: Mapping[str, Renewal]) -> Collection[str]:
    """Return the nodes that Nomad no longer expects. They must not keep a restore open forever."""
    gone = set()
    upload = session.run.journal.last(session.steps.upload)
    if upload is not None and datetime.now(UTC) - datetime.fromisoformat(upload.time) > REGISTRATION_TIME:
        gone = {node for node, renewal in renewals.items() if renewal.state == "unlisted"}
    if unreachable := {node for node, renewal in renewals.items() if renewal.state == "unreachable"}:
        with suppress(ClusterError):
            gone |= unreachable & {node.ID for node in list_nodes(session.run.find_client()) if node.is_unresponsive}
    return gone


def _identity_finding(renewal: Renewal, *, is_gone: bool) -> Finding:
    place = f"node {renewal.name}"
    reason = _REASONS.get(renewal.state) or as_sentence(renewal.error)
    message = f"The upload has deleted the signing key of the node, which has not confirmed a new identity. {reason}"
    if not is_gone:
        return CHECKS[NODE_IDENTITY].finding(place, message)
    advice = (
        f"If the node comes back, {remedy('check_again')} before a server restarts. "
        f"If its agent runs, see {CLIENT_DOES_NOT_CONNECT}"
    )
    return CHECKS[NODE_IDENTITY].finding(place, message, advice, "warning")


def _renewal_step(renewals: Mapping[str, Renewal]) -> OperatorStep:
    names = [renewal.name for renewal in renewals.values()]
    sentences = [f"DON'T RESTART ANY SERVER yet: it may then reject {listed(names, MAX_LISTED)}."]
    if unreachable := [renewal.name for renewal in renewals.values() if renewal.state == "unreachable"]:
        sentences.append(f"First make sure that the agent of {listed(unreachable, MAX_LISTED)} runs and is connected.")
    sentences.append(f"Renew the node identities with this command, and then {remedy('check_again')}.")
    sentences.append(f"If the command fails, or this step remains, see {NODE_IDENTITIES}")
    command = f'for id in {shlex.join(renewals)}; do nomad node identity renew "$id"; done'
    return OperatorStep(" ".join(sentences), command, kind="renew identities")
