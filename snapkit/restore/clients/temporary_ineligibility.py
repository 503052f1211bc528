"""Makes nodes ineligible for a moment. The journal names them first, so that the next process can put them back."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Set
from contextlib import contextmanager
from urllib.parse import quote

from snapkit.client.client import Client
from snapkit.client.typed_reads import list_nodes
from snapkit.restore.journal import Journal
from snapkit.restore.journal_steps import JournalStep


@contextmanager
def excluding_nodes(client: Client, journal: Journal, nodes: Collection[str]) -> Iterator[Callable[[Set[str]], None]]:
    """Yield a function that sets which of these eligible nodes are ineligible. Afterwards, all are eligible again."""
    excluded: set[str] = set()

    def exclude(wanted: Set[str]) -> None:
        for node in sorted(wanted - excluded):
            _set_eligibility(client, node, "ineligible")
        for node in sorted(excluded.difference(wanted)):
            _set_eligibility(client, node, "eligible")
        excluded.clear()
        excluded.update(wanted)

    if nodes:
        journal.write(JournalStep.INELIGIBLE, "begun", nodes=sorted(nodes))
    try:
        yield exclude
    finally:
        restore_eligibility(client, journal)


def restore_eligibility(client: Client, journal: Journal) -> list[str]:
    """Make the nodes eligible again that the journal lists as excluded, and return their names."""
    entry = journal.last(JournalStep.INELIGIBLE)
    if entry is None or entry.event == "done":
        return []
    rollback = journal.last(JournalStep.ROLLBACK_UPLOAD, "done")
    if rollback is not None and rollback.number > entry.number:  # that state has its own eligibility
        return []
    names = []
    for node in list_nodes(client):
        is_excluded = node.ID in entry.details.get("nodes", ()) and node.SchedulingEligibility != "eligible"
        if is_excluded and not node.is_draining:  # someone may have started a drain since
            _set_eligibility(client, node.ID, "eligible")
            names.append(node.Name)
    journal.write(JournalStep.INELIGIBLE, "done", eligible_again=names)
    return names


def _set_eligibility(client: Client, node: str, eligibility: str) -> None:
    client.put(f"/v1/node/{quote(node, safe='')}/eligibility", {"NodeID": node, "Eligibility": eligibility})
