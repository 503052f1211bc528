"""Finds and deletes the addresses in Nomad's service discovery whose allocations do not run.

A restore brings back the registrations of the backup, and a client deletes a registration only once.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple
from urllib.parse import quote

from snapkit._internal.display.text import key_text, listed
from snapkit._internal.model.responses import NamespaceServices
from snapkit._internal.model.services import Registration
from snapkit._internal.progress import phase
from snapkit._internal.urls import bracketed
from snapkit.client.client import Client
from snapkit.client.cluster_errors import ClusterError, ServerError
from snapkit.client.typed_reads import get_as, list_allocations
from snapkit.findings import Finding
from snapkit.restore.clients.job_watch_result import Allocation
from snapkit.restore.journal import Journal
from snapkit.restore.journal_steps import JournalStep
from snapkit.restore.messages import CHECKS

ADDRESS_KEPT = "check.address-kept"
MAX_LISTED = 5  # addresses in one finding


class KeptAddress(NamedTuple):
    """A dead registration that could not be deleted."""

    registration: Registration
    reason: str  # a sentence

    @property
    def endpoint(self) -> str:
        return f"{bracketed(self.registration.Address)}:{self.registration.Port}"


def dead_addresses(client: Client, allocations: Iterable[Allocation]) -> list[Registration]:
    """Return the registrations of allocations that have ended, or that are among these with the state `lost`."""
    registrations = _list_registrations(client)
    if not registrations:
        return []
    stubs = list_allocations(client)  # They are listed last, so that the list has the one of each registration.
    if not stubs:  # Nomad deletes a registration with its allocation, so this list is incomplete.
        return []
    maybe_alive = {stub.ID for stub in stubs if stub.is_live or stub.is_incomplete}
    if "" in maybe_alive:  # An allocation without an ID can be that of any other registration.
        listed_ids = {stub.ID for stub in stubs}
        maybe_alive |= {registration.AllocID for registration in registrations} - listed_ids
    maybe_alive -= {allocation.id for allocation in allocations if allocation.state == "lost"}
    return [registration for registration in registrations if registration.AllocID not in maybe_alive]


def _list_registrations(client: Client) -> list[Registration]:
    """Return the registrations of all services, except those that lack an ID or a name."""
    services = []
    for namespace in get_as(client, "/v1/services", list[NamespaceServices], namespace="*"):
        names = [service.ServiceName for service in namespace.Services or ()]
        services += [(namespace.Namespace, name) for name in names if name]
    registrations = []
    with phase("Reading the service addresses") as progress:
        for number, (namespace_name, name) in enumerate(services, 1):
            path = f"/v1/service/{quote(name, safe='')}"
            registrations += get_as(client, path, list[Registration], namespace=namespace_name)
            progress(number, len(services))
    return [each for each in registrations if each.ID and each.AllocID and each.ServiceName and each.Namespace]


@phase("Deleting dead service addresses")
def delete_addresses(client: Client, journal: Journal, registrations: Sequence[Registration]) -> list[KeptAddress]:
    """Delete service registrations, and return those that remain. A failure must not keep the jobs from restarting."""
    kept: list[KeptAddress] = []
    if not registrations:
        return kept
    identifiers = [registration.ID for registration in registrations]
    with journal.step(JournalStep.DELETE_ADDRESSES, registrations=identifiers) as details:
        for position, registration in enumerate(registrations):
            try:
                _delete(client, registration)
            except ServerError as error:
                kept.append(KeptAddress(registration, f"The server responded with HTTP {error.status}."))
            except ClusterError:  # Each further request would wait for its timeout.
                kept += [KeptAddress(untried, "The request failed.") for untried in registrations[position:]]
                break
        if kept:
            details["kept"] = [address.registration.ID for address in kept]
    return kept


def _delete(client: Client, registration: Registration) -> None:
    """Nomad refuses an ID with a slash, as from the name of a group: it splits the path after decoding it."""
    name = quote(registration.ServiceName, safe="")
    path = f"/v1/service/{name}/{quote(registration.ID, safe='')}"
    try:
        client.delete(path, namespace=registration.Namespace)
    except ServerError as error:
        if "service registration not found" not in error.body:  # Otherwise its client has deleted it since.
            raise


def address_findings(kept: Sequence[KeptAddress]) -> Iterator[Finding]:
    """Warn once about each service that still lists addresses without a process."""
    by_service = defaultdict(list)
    for address in kept:
        by_service[address.registration.Namespace, address.registration.ServiceName].append(address)
    for service, addresses in by_service.items():
        endpoints = listed([address.endpoint for address in addresses], MAX_LISTED)
        message = f"Nomad still lists {endpoints}, where nothing runs. The deletion failed. {addresses[0].reason}"
        yield CHECKS[ADDRESS_KEPT].finding(f"service {key_text(service)}", message)
