"""Refuses to use a plan or a journal on another cluster than the one that it was made for."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from snapkit._internal.files import path_exists
from snapkit._internal.remedies import remedy
from snapkit.archive.model import LIVE_LIMITS
from snapkit.client.client import Client
from snapkit.client.cluster_errors import ClusterError, PermissionDeniedError
from snapkit.errors import SnapshotError, as_sentence
from snapkit.restore.planning.plan import CONFIRMATION_LENGTH, Plan, PlanChangedError, RestoreError
from snapkit.restore.planning.preflight_inputs import live_server_ids, region_servers
from snapkit.snapshot import open_snapshot
from snapkit.snapshot.cluster_identity import ClusterIdentity, compare, server_ids


def require_cluster_of_plan(client: Client, plan: Plan) -> None:
    """Raise PlanChangedError if the client leads to another cluster than the plan."""
    if _other_cluster(client, plan, _planned_cluster(plan, ""), may_be_restored=False):
        message = f"The plan is for another cluster: {_describe_plan_target(plan)}. Nothing was sent."
        raise PlanChangedError(message, "", f"Check {remedy('address')} and NOMAD_REGION. {remedy('new_plan')}")


def require_cluster_of_journal(
    client: Client, plan: Plan, journal: Path, safety: str, *, must_know: bool = False
) -> None:
    """Raise RestoreError if the client leads to another cluster than the restore in a journal.

    `plan` is the journal's plan, and `safety` the path of its safety snapshot, if any. With `must_know`, it is
    also an error if the servers can't be identified.
    """
    live = _other_cluster(client, plan, _planned_cluster(plan, safety), may_be_restored=True, must_know=must_know)
    if live is None:
        return
    found = _cluster_label(live.cluster_id, live.region)
    message = (
        f"The journal belongs to other servers: those of {_describe_plan_target(plan)}. "
        f"{client.address} now leads to {found}, which has none of them. Nothing was sent."
    )
    advice = f"Check {remedy('address')}, NOMAD_REGION and the journal."
    if safety and path_exists(safety):
        advice += f" To give this cluster the saved state anyway, restore it as a backup: {safety}"
    raise RestoreError(message, str(journal), advice)


def _describe_plan_target(plan: Plan) -> str:
    return f"{_cluster_label(plan.live['cluster_id'], plan.live.get('region'))} at {plan.live['address']}"


def _cluster_label(cluster_id: str | None, region: str | None) -> str:
    name = f"cluster {cluster_id[:CONFIRMATION_LENGTH]}" if cluster_id else "a cluster"
    return f"{name} (region {region})" if region else name


def _planned_cluster(plan: Plan, safety: str) -> ClusterIdentity:
    """Return the cluster of a plan. If the plan lacks the server IDs, the safety snapshot has them."""
    servers = frozenset(plan.live.get("server_ids") or ())
    if not servers and safety:
        with suppress(SnapshotError), open_snapshot(safety, limits=LIVE_LIMITS) as saved:
            servers = server_ids(saved.meta.servers)
    return ClusterIdentity(plan.live["cluster_id"] or "", plan.live.get("region") or "", servers)


def _other_cluster(
    client: Client, plan: Plan, planned: ClusterIdentity, *, may_be_restored: bool, must_know: bool = False
) -> ClusterIdentity | None:
    """Return the live cluster if it is not the planned one. None if it is, or if that is unknown."""
    live = ClusterIdentity(servers=live_server_ids(client))
    if compare(planned, live) == "same":  # the usual case, which needs no download
        return None
    with suppress(ClusterError):
        live = replace(live, region=region_servers(client)[0])
    try:
        with client.snapshot(stale=True) as state:
            live = replace(live, cluster_id=state.meta.cluster_id or "")
            if not live.servers or "server_ids" not in plan.live:
                live = replace(live, servers=live.servers | server_ids(state.meta.servers))
    except SnapshotError as error:
        if must_know and not live.servers:
            if isinstance(error, PermissionDeniedError):
                raise
            doubt = (
                f"It is unknown whether these are the servers of {_describe_plan_target(plan)}, so nothing was sent."
            )
            raise RestoreError(f"{doubt} {as_sentence(error.message)}", error.place, error.advice) from error
    if may_be_restored and live.cluster_id == plan.archive["cluster_id"]:
        planned = replace(planned, cluster_id=live.cluster_id)
    sameness = compare(planned, live)
    if sameness == "unknown" and planned.servers and live.servers:
        return live  # a clone can't be told from servers that have replaced the planned ones
    return live if sameness == "different" else None
