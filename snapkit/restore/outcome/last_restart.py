"""Tells when the agents have restarted, if an outcome needs nothing else of the operator."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from snapkit.client.client import Client
from snapkit.restore.clients.restarted_agents import awaits_restart
from snapkit.restore.journal import read
from snapkit.restore.outcome.result import Outcome
from snapkit.restore.upload.after.clients_out_of_sync import RESTART_CLIENTS


def watch_last_restart(client: Client, outcome: Outcome, *, restart_lost: bool) -> Callable[[], set[str]] | None:
    """Return a function whose result is empty once the agents have restarted, so that the last step is due.

    Return None if the operator has more to do or to decide, or if the restart of an agent would not show. The last step
    restarts all lost jobs, so there must be none, unless `restart_lost` says that the operator has asked for that.
    """
    workloads = outcome.workloads
    kinds = [step.kind for step in outcome.next_steps if step.kind != "caveat"]
    if kinds != ["restart agents", "repair"] or workloads is None or outcome.report is None:
        return None
    if not outcome.state_ok or outcome.needs_token_after or (workloads.to_restart() and not restart_lost):
        return None
    if any(finding.check == RESTART_CLIENTS for finding in outcome.report.finding_list):
        return None  # Only a probe shows that a client has begun to follow new servers.
    end = read(outcome.journal)[-1].details
    pending = partial(awaits_restart, client, end.get("ended_by_restarts", ()), end.get("started_by_restarts", ()))
    awaited = pending()
    watched = {each.node_name for each in (*workloads.leftovers, *workloads.allocations) if each.id in awaited}
    return pending if all(watched.issuperset(step.restart_nodes) for step in outcome.next_steps) else None
