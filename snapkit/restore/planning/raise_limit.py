"""Decides whether the servers' release is one on which raising the Raft index has been tested."""

from __future__ import annotations

from snapkit._internal.nomad_releases import NEWEST_FOR_RAISED_INDEX
from snapkit.restore.planning.plan_types import PlanContent
from snapkit.restore.planning.preflight_inputs import release
from snapkit.snapshot.release import format_release


def why_raise_is_untested(plan: PlanContent) -> str:
    """Return why a restore onto new servers goes on without the raise that was asked for, or "" if it may raise."""
    # Each server is listed as `NAME BUILD STATUS`.
    builds = (server.split(" ")[-2] for server in plan.live["servers"] if not server.endswith(" left"))
    newest = max((release(build)[:2] for build in builds), default=())
    if not plan.has_new_servers or (newest and newest <= NEWEST_FOR_RAISED_INDEX):
        return ""
    running = f"run {format_release(newest)}" if newest else "do not report their release"
    tested = format_release(NEWEST_FOR_RAISED_INDEX)
    return f"Raising the index is tested up to Nomad {tested}, and the servers {running}."
