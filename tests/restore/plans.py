"""Builds the plan of a restore without a cluster, and reads its displays."""

from html import unescape

import snapkit
from snapkit.findings import Report
from snapkit.restore.planning import preflight
from snapkit.restore.planning.job_effect_findings import node_findings
from snapkit.restore.planning.job_effect_prediction import job_effects
from snapkit.restore.planning.object_effects import effects
from snapkit.restore.planning.plan import Plan
from snapkit.restore.screens.plan_screen import plan_screen
from snapkit.runbooks.steps.restore.plan_details import screen_details
from snapkit.runbooks.verdict import Verdict

ARCHIVE = {"source": "/b/night.snap", "sha256": "0", "id": "", "index": 1, "created": None, "cluster_id": "c" * 8}
LIVE = {"address": "http://nomad", "region": "", "cluster_id": "c" * 8, "index": 2, "taken": "", "servers": []}


def plan_with(jobs=(), changes=(), findings=(), *, are_new_servers=False):
    found = (*node_findings(jobs, has_unknown_clients=are_new_servers), *preflight._effect_findings(changes), *findings)
    archive = ARCHIVE | {"clients": ["one", "two"]}
    return Plan(
        archive,
        LIVE | {"new_servers": are_new_servers, "clients": ["two"]},
        tuple(changes),
        (),
        Report("", found),
        tuple(jobs),
    )


def plan_of(live, backup, *, are_new_servers=False):
    with snapkit.open(live) as now, snapkit.open(backup) as then:
        changes = effects(now, then)
        jobs = job_effects(now, then, changes, are_new_servers=are_new_servers)
    return plan_with(jobs, changes, are_new_servers=are_new_servers)


def rows(plan):
    return {row[1]: row for row in plan_screen(plan).table.rows}


def displays(plan):
    """Return the text, the page without its collapsed parts, and the runbook's step."""
    screen = plan_screen(plan)
    return plan.to_text(), unescape(screen.fragment()), repr(Verdict("ok", "", tuple(screen_details(screen, None))))
