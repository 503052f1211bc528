"""Points from a plan to `recover`, which reverts single objects on a cluster that works."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from snapkit._internal.display.shell import shell_line
from snapkit._internal.display.text import key_text
from snapkit._internal.remedies import remedy
from snapkit.findings import COPY
from snapkit.restore.planning.job_effect_prediction import DATA_LOST
from snapkit.restore.planning.object_effects import Effect
from snapkit.restore.planning.plan_types import PlanContent
from snapkit.restore.screens.lines import Line
from snapkit.snapshot.ids import RUN

MAX_LISTED = 5  # objects in a command
#: `recover` brings the objects of these tables back as they were. Tokens and roles would get new secrets and IDs.
_RECOVERED_UNCHANGED = ("jobs", "variables", "namespaces", "node_pools", "acl_policies")
#: The errors that stop a restore, but not `recover`.
_ONLY_OF_RESTORE = ("preflight.token-lost", "preflight.disk")


def alternative_lines(plan: PlanContent, backup: Sequence[str], *, is_large: bool) -> Iterator[Line]:
    """Yield a command if it reverts all that the restore would, or else a hint."""
    if not _may_recover(plan):
        return
    # A job has its scaling policies.
    effects = [effect for effect in plan.effects if effect.table != "scaling_policies" and not effect.is_replicated]
    runs_again = {("jobs", job.key) for job in plan.jobs if job.is_batch and job.after != "idle"}
    objects = []
    for effect in effects:
        is_recoverable = effect.table in _RECOVERED_UNCHANGED and effect.happens != "goes away"
        is_child = effect.table == "jobs" and RUN.search(effect.key[-1])  # Nomad refuses to register one
        if is_recoverable and not is_child and (effect.table, effect.key) not in runs_again:
            objects.append(_object_selector(effect))
    if not objects:
        return
    if backup and len(objects) == len(effects) <= MAX_LISTED:
        yield Line("You may not need a restore. This command reverts only the objects that it names:")
        yield Line(shell_line(["snapkit", "recover", *backup, *objects, "--overwrite"]), "command")
    elif is_large or not any(job.definition == "goes away" for job in plan.jobs):  # `recover` deletes nothing.
        yield Line(remedy("recover_some"))


def has_sticky_disks(plan: PlanContent) -> bool:
    """Whether the restore concerns a sticky disk. `recover` keeps no copy of one, so it is no alternative then."""
    if any(job.disks or job.possible_disks or job.may_lack_disk for job in plan.jobs):
        return True
    return any(finding.check == DATA_LOST for finding in plan.report.finding_list)  # Earlier versions planned no jobs.


def _object_selector(effect: Effect) -> str:
    return key_text((effect.table, *effect.key))


def _may_recover(plan: PlanContent) -> bool:
    if has_sticky_disks(plan):
        return False
    checks = {finding.check for finding in plan.report.finding_list}
    is_disconnected = any(job.disconnected for job in plan.jobs)
    # Servers that fell behind lack allocations that still run. `recover` would replace them, with empty disks.
    is_behind = "preflight.ahead" in checks
    return not (plan.has_new_servers or is_behind or COPY in checks or is_disconnected or plan.errors(_ONLY_OF_RESTORE))
