"""The one numbered list of a restore: a plan begins it, and each outcome continues it."""

from __future__ import annotations

from collections.abc import Iterator

from snapkit._internal.display.text import counted
from snapkit.restore.messages import SAVE_THE_DATA
from snapkit.restore.planning.plan_content import PlanContent, is_server
from snapkit.restore.screens.lines import Line

MAX_LISTED = 5  # clients in a step
#: The steps on new servers. The manual has the same numbers.
SAVE, RESTORE, RESTART_AGENTS, PUT_BACK, RESTART_JOBS = range(1, 6)
#: On the old servers, a plan has numbered steps only for sticky data: stop the writes, save, and restore.
AFTER_SAVED_DISKS = 4


def numbered(number: int | str, text: str) -> Line:
    return Line(f"{number}. {text}", "item")


def steps_on_new_servers(plan: PlanContent) -> Iterator[Line]:
    """Yield the steps for the plan's screen."""
    yield Line("RESTART NO AGENT yet: that deletes its tasks' data.")
    if any(job.possible_disks for job in plan.jobs):
        yield numbered(SAVE, "Save the sticky data. At a prompt, use another terminal.")
        yield Line("save", "recipe")
    else:
        jobs = "newer jobs" if plan.jobs else "jobs"  # The plan of an earlier version lists no jobs.
        yield numbered(SAVE, f"If {jobs} have sticky data, save it: {SAVE_THE_DATA}")
    names = plan.archive.get("clients") or ["all clients"]
    clients = ", ".join(names) if len(names) <= MAX_LISTED else counted(len(names), "client")
    yield numbered(RESTORE, "Restore. After a quiet day, that already stops all newer tasks.")
    yield numbered(RESTART_AGENTS, f"Restart the agents of {clients}.")
    yield numbered(PUT_BACK, "Put the saved data back.")
    yield numbered(RESTART_JOBS, "Restart the remaining jobs.")
    has_system_job = any(job.type == "system" and job.may_be_replaced for job in plan.jobs)
    if has_system_job and any(is_server(name, plan.live) for name in names):
        text = (
            f"On a server whose client is disabled, a released system job is down until step {RESTART_JOBS} or later."
        )
        yield Line(text, "warning")
