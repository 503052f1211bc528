"""Finds and deletes the addresses in Nomad's service discovery whose allocations do not run.

A restore brings back the registrations of the backup, and a client deletes a registration only once.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from urllib.parse import quote

from snapkit.client.client import Client
from snapkit.client.cluster_errors import ServerError
from snapkit.progress import phase
from snapkit.restore.clients.stubs import Stub, list_allocations, should_run
from snapkit.restore.clients.workloads import Allocation
from snapkit.restore.journal import Journal


def dead_addresses(client: Client, allocations: Iterable[Allocation]) -> list[Stub]:
    """Return the registrations of allocations that have ended, or that are among these with the state `lost`."""
    services = []
    for namespace in client.get("/v1/services", namespace="*").value or ():
        services += [(namespace["Namespace"], service["ServiceName"]) for service in namespace["Services"] or ()]
    registrations: list[Stub] = []
    with phase("Reading the service addresses") as progress:
        for number, (namespace, name) in enumerate(services, 1):
            registrations += client.get(f"/v1/service/{quote(name, safe='')}", namespace=namespace).value or ()
            progress(number, len(services))
    if not registrations:
        return []
    # The allocations are listed last, so that the list has the one of each registration.
    alive = {stub["ID"] for stub in list_allocations(client) if should_run(stub)}
    alive -= {allocation.id for allocation in allocations if allocation.state == "lost"}
    return [registration for registration in registrations if registration["AllocID"] not in alive]


@phase("Deleting dead service addresses")
def delete_addresses(client: Client, journal: Journal, registrations: Sequence[Stub]) -> None:
    """Delete service registrations. A client may have deleted some of them in the meantime."""
    if not registrations:
        return
    with journal.step("delete-addresses", registrations=[registration["ID"] for registration in registrations]):
        for registration in registrations:
            name = quote(registration["ServiceName"], safe="")
            path = f"/v1/service/{name}/{quote(registration['ID'], safe='')}"
            try:
                client.delete(path, namespace=registration["Namespace"])
            except ServerError as error:
                if "service registration not found" not in error.body:
                    raise
