"""Points from a plan to `recover`, which reverts single objects on a cluster that works."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from snapkit._internal.display.shell import shell_line
from snapkit._internal.display.text import key_text, listed
from snapkit._internal.remedies import remedy
from snapkit.findings import COPY
from snapkit.restore.planning.impact import Effect
from snapkit.restore.planning.node_effects import DATA_LOST
from snapkit.restore.planning.plan_content import PlanContent
from snapkit.restore.screens.lines import Line
from snapkit.restore.screens.plan_table import job_names

MAX_LISTED = 5  # objects in a command or in a sentence
MAX_WITH_DISKS = 20  # objects in a command that spares the steps for sticky data
#: `recover` brings the objects of these tables back as they were. Tokens and roles would get new secrets and IDs.
_RECOVERED_UNCHANGED = ("jobs", "variables", "namespaces", "node_pools", "acl_policies")
#: The errors that stop a restore, but not `recover`.
_ONLY_OF_RESTORE = (DATA_LOST, "preflight.token-lost", "preflight.disk")


def alternative_lines(plan: PlanContent, backup: Sequence[str], *, is_large: bool) -> Iterator[Line]:
    """Yield a command if it reverts all that the restore would, or the jobs whose disks the restore puts at risk."""
    if not _may_recover(plan):
        return
    # A job has its scaling policies.
    effects = [effect for effect in plan.effects if effect.table != "scaling_policies" and not effect.is_replicated]
    runs_again = {("jobs", job.key) for job in plan.jobs if job.is_batch and job.after != "idle"}
    objects = []
    left = []
    for effect in effects:
        is_recoverable = effect.table in _RECOVERED_UNCHANGED and effect.happens != "goes away"
        if is_recoverable and (effect.table, effect.key) not in runs_again:
            objects.append(_name(effect))
        else:
            left.append(_name(effect))
    if not objects:
        return
    names = job_names(plan.jobs)
    sticky = [names[job.key] for job in plan.jobs if job.disks and key_text(("jobs", *job.key)) in objects]
    fits = len(objects) <= MAX_WITH_DISKS if sticky else len(objects) <= MAX_LISTED and not left
    if backup and fits:
        yield Line("You may not need a restore. This command reverts only the objects that it names:")
        yield Line(shell_line(["snapkit", "recover", *backup, *objects, "--overwrite"]), "command")
        if left:
            yield Line(f"Unlike the restore, it leaves these unchanged: {listed(left, MAX_LISTED)}.")
    elif is_large or not any(job.definition == "goes away" for job in plan.jobs):  # `recover` deletes nothing.
        yield Line(remedy("recover_some"))
    else:
        return
    if sticky:
        text = (
            f"`recover` keeps no copy of the sticky disks of {listed(sticky, MAX_WITH_DISKS)}. As in any deployment, "
            "a replica that moves, or whose node is short of disk space, can start empty."
        )
        yield Line(text, "warning")


def _name(effect: Effect) -> str:
    return key_text((effect.table, *effect.key))


def _may_recover(plan: PlanContent) -> bool:
    checks = {finding.check for finding in plan.report.finding_list}
    is_disconnected = any(job.disconnected for job in plan.jobs)
    # Servers that fell behind lack allocations that still run. `recover` would replace them, with empty disks.
    is_behind = "preflight.ahead" in checks
    return not (plan.has_new_servers or is_behind or COPY in checks or is_disconnected or plan.errors(_ONLY_OF_RESTORE))
