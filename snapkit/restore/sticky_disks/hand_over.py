"""Decides for a repair how the saved disks reach their replicas.

A replacement takes the data out of the directory of the dead allocation. But a client above a limit of its garbage
collector deletes that directory as soon as the allocation is stopped, unless it has collected it before. So there, an
allocation that the client had forgotten is not stopped. A restart of the agent starts it in its own directory.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress
from urllib.parse import quote

from snapkit._internal.model.allocations import Alloc
from snapkit.client.client import Client
from snapkit.client.cluster_errors import ServerError
from snapkit.client.typed_reads import get_as
from snapkit.restore.clients.client_probe import nodes_that_keep_directories
from snapkit.restore.clients.job_watch_result import Allocation
from snapkit.restore.journal import Journal
from snapkit.restore.node_requests import with_short_timeout
from snapkit.restore.sticky_disks.disk_list import SavedDisk
from snapkit.restore.sticky_disks.markers import has_saved_data


def leaves_disk_behind(dead: Allocation) -> bool:
    """Whether its replacement would start empty. Nomad's service scheduler ignores an allocation that is complete."""
    return dead.is_complete and dead.job_type == "service"


class HandOver:
    """The saved disks of one repair."""

    def __init__(self, client: Client, journal: Journal, disks: Iterable[SavedDisk] = ()) -> None:
        self._client = client
        self._journal = journal
        self._by_target = {disk.target: disk for disk in disks}

    def lacks_data(self, dead: Allocation) -> bool:
        """Whether a disk was saved for an allocation, and is not seen in its directory, or would stay there."""
        disk = self._by_target.get(dead.id)
        return disk is not None and (leaves_disk_behind(dead) or not has_saved_data(self._client, dead.id, disk))

    def keep_in_place(self, dead: Sequence[Allocation]) -> list[Allocation]:
        """Return the allocations whose data a stop would put at risk, and prepare them for a restart of their agents.

        The probe also sets the collectors off. So `lacks_data()` can be true afterwards where it was not before.
        """
        with_data = [each for each in dead if each.id in self._by_target and not self.lacks_data(each)]
        if not with_data:
            return []
        safe_nodes = nodes_that_keep_directories(self._client, self._journal, {each.node for each in with_data})
        at_risk = [each for each in with_data if each.sign == "forgotten" and each.node not in safe_nodes]
        for allocation in at_risk:
            self._store_task_states(allocation)
        return at_risk

    def _store_task_states(self, allocation: Allocation) -> None:
        """Signal a restart, which starts nothing here, but makes the client store the states of the tasks.

        An agent restores only allocations with such states, and one that is killed has no other occasion to store
        them. Source: hasLocalState in Nomad's client/client.go.
        """
        path = f"allocation/{quote(allocation.id, safe='')}"
        namespace = allocation.job[0]
        with suppress(ServerError):  # A normal restart of the agent works all the same.
            record = get_as(self._client, f"/v1/{path}", Alloc, namespace=namespace)
            # Nomad keeps ten events, so repeated signals would push out the one that shows a forgotten allocation.
            if record.last_event_time("Restart Signaled") < record.last_event_time("Received"):
                with_short_timeout(self._client).put(f"/v1/client/{path}/restart", {}, namespace=namespace)
