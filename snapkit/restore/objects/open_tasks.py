"""Lists what a recovery leaves for the operator to do."""

from __future__ import annotations

from collections.abc import Iterable

from snapkit._internal.display.text import counted, key_text
from snapkit.restore.objects.recovery_result import Recovery, Step


def tasks_after(result: Recovery) -> list[str]:
    """Return the tasks that follow from the writes of a recovery."""
    written = [step for step in result.step_list if step.result == "written"]
    tasks = [*result._suspicions, *tasks_of_objects(written), *open_questions(result)]
    if result._lock_out_warning:
        tasks.append(result._lock_out_warning)
    if count := len(result.tokens()):
        tasks.append(f"Give the new secrets of {counted(count, 'token')} to their owners.")
    if result._sticky_warning:
        tasks.append("Check that the jobs with sticky disks still have their data.")
    return tasks


def remaining_tasks(dry_run: Recovery) -> list[str]:
    """Return the tasks that follow from the live state, so each further dry run has them until they are done."""
    steps = dry_run.step_list
    return [
        *(step._suspicion for step in steps if step._suspicion),
        *(_task(step, note) for step in steps for note in step._tasks),
        *(_task(step, step.note) for step in steps if step.is_withheld),
        *open_questions(dry_run),
    ]


def tasks_of_objects(recovered: Iterable[Step]) -> list[str]:
    """Return the tasks that follow from the state in which some objects were saved."""
    return [_task(step, note) for step in recovered for note in step.obj.todo]


def open_questions(recovery: Recovery) -> list[str]:
    """Return a task for each check that a failed request has prevented."""
    return [_task(step, f"{note} Check that yourself.") for step in recovery.step_list for note in step._unchecked]


def _task(about: Step, note: str) -> str:
    return f"{key_text(about.obj.live_key)}: {note}"
