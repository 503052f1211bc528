"""Renews the identities of the nodes whose signing key an upload has deleted.

Since Nomad 1.11, a client authenticates with an identity that a root key has signed. A server keeps a deleted key in
memory until it restarts, and then rejects the client. A restart of the client's agent before that keeps the identity.

The restored record of a node names the backup's key, whatever the client holds. So only the client can confirm a
renewal: its claim `iat` differs from the first one that it has shown since the upload. That compares no clocks.

The request only sets a flag for the client's next heartbeat (Nomad's client/node_identity_endpoint.go). That heartbeat
writes no allocation, so unlike a probe it does not make the client stop tasks or delete their data.
"""

from __future__ import annotations

from typing import Literal, NamedTuple

import msgspec

from snapkit._internal.display.text import counted
from snapkit._internal.progress import phase
from snapkit.client.client import Client
from snapkit.client.cluster_errors import ClusterError
from snapkit.client.polling import poll
from snapkit.client.served import is_served_snapshot
from snapkit.client.typed_reads import get_as, incomplete_response
from snapkit.restore.journal_steps import JournalStep
from snapkit.restore.node_requests import for_each_node, has_no_path, is_unknown_node, with_short_timeout
from snapkit.restore.planning.root_key_checks import nodes_by_signing_key, nodes_without_key
from snapkit.restore.upload.session import RestoreSession

IDENTITY_PATH = "/v1/client/identity"


class _Claims(msgspec.Struct):
    iat: float = 0  # Nomad decodes the claims without their types, and so sends a float.


class _Identity(msgspec.Struct):
    Claims: _Claims | None = None


class Renewal(NamedTuple):
    """What is known of the identity of one client."""

    name: str
    #: `unlisted`: the servers have no record of the node. `unreachable`: no server has a connection to it.
    state: Literal["renewed", "pending", "failed", "unlisted", "unreachable"]
    issued: float = 0  # its `iat`, if the client has shown it
    error: str = ""


class IdentityRenewer:
    """Asks each client once, and records the requests and the confirmations in the journal."""

    def __init__(self, session: RestoreSession) -> None:
        self._session = session
        self._names = _nodes_to_renew(session)
        self._is_first = not session.done_since_upload(JournalStep.END)
        self._first_issued: dict[str, float] = {}
        for entry in session.done_since_upload(JournalStep.RENEW_IDENTITIES):
            self._first_issued |= entry.details.get("issued", {})
        self._renewals: dict[str, Renewal] = {}

    def request(self) -> bool:
        """Ask the clients that have not been asked yet. Return whether a node is still expected to register."""
        self._update([node for node in self._names if node not in self._session.asked_to_renew])
        return self._awaits_registration()

    def confirm(self) -> dict[str, Renewal]:
        """Wait for the next heartbeat of each client, and return the unconfirmed renewals by the nodes' IDs."""
        if not self._names:
            return {}

        def is_waiting() -> bool:
            self._update(list(self._names))
            return bool(self._nodes_in_states("pending", "failed")) or self._awaits_registration()

        run = self._session.run
        with phase("Waiting for the clients to renew their identities"):
            poll(is_waiting, 0 if self._session.dialog.only_looks else run.timeout, pause=1)
        if renewed := self._nodes_in_states("renewed"):
            run.journal.write(JournalStep.IDENTITIES_RENEWED, "done", nodes=renewed)
        return {node: renewal for node, renewal in self._renewals.items() if renewal.state != "renewed"}

    def _nodes_in_states(self, *states: str) -> list[str]:
        return [node for node, renewal in self._renewals.items() if renewal.state in states]

    def _awaits_registration(self) -> bool:
        return self._is_first and bool(self._nodes_in_states("unlisted"))

    def _update(self, nodes: list[str]) -> None:
        session = self._session
        renewed = set(self._nodes_in_states("renewed"))
        nodes = [node for node in nodes if node not in renewed]
        if not nodes:
            return
        client = with_short_timeout(session.run.find_client())
        asked_before = set(session.asked_to_renew)
        renewals = for_each_node("Asking the clients", lambda node: self._renew(client, node), nodes)
        self._renewals |= renewals
        asked = sorted(session.asked_to_renew - asked_before)
        issued = {}
        for node, renewal in renewals.items():
            if renewal.issued and node not in self._first_issued:
                issued[node] = renewal.issued
        if asked or issued:
            self._first_issued |= issued
            session.run.journal.write(JournalStep.RENEW_IDENTITIES, "done", nodes=asked, issued=issued)

    def _renew(self, client: Client, node: str) -> Renewal:
        session = self._session
        name = self._names[node]
        issued = 0.0
        try:
            issued = _issued_at(client, node)
            if issued != self._first_issued.get(node, issued):
                return Renewal(name, "renewed", issued)
            if node not in session.asked_to_renew and not session.dialog.only_looks:
                client.put(f"{IDENTITY_PATH}/renew", {"NodeID": node}, node_id=node)
                session.asked_to_renew.add(node)
        except ClusterError as error:
            if is_unknown_node(error):
                return Renewal(name, "unlisted", issued)
            if has_no_path(error):
                return Renewal(name, "unreachable", issued)
            return Renewal(name, "failed", issued, error.message)
        return Renewal(name, "pending", issued)


def about_renewals(session: RestoreSession) -> str:
    """Return the sentence of an outcome about the confirmed renewals, if there are any."""
    count = len(_confirmed_nodes(session))
    return f"{counted(count, 'node')} confirmed a new identity." if count else ""


def _confirmed_nodes(session: RestoreSession) -> set[str]:
    nodes: set[str] = set()
    for entry in session.done_since_upload(JournalStep.IDENTITIES_RENEWED):
        nodes.update(entry.details.get("nodes", ()))
    return nodes


def _nodes_to_renew(session: RestoreSession) -> dict[str, str]:
    """Return the names of the nodes that have lost their key, and have confirmed no renewal yet, by ID."""
    by_key = session.saved.latest("signed_nodes") or {}
    if (before := session.states.get("before")) is not None:  # The journal of an earlier version lacks the nodes.
        by_key = nodes_by_signing_key(before)
    names = nodes_without_key(by_key, session.sent)
    for node in _confirmed_nodes(session):
        names.pop(node, None)
    if not names or is_served_snapshot(session.run.find_client()):
        return {}
    return names


def _issued_at(client: Client, node: str) -> float:
    claims = get_as(client, IDENTITY_PATH, _Identity, node_id=node).Claims
    if claims is None or not claims.iat:
        raise incomplete_response(client, IDENTITY_PATH, "the claim `iat`")
    return claims.iat
