"""Tells from the verdicts of a run whether the incident is over, and what is still to do."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from snapkit.report.text import counted
from snapkit.runbooks.verdict import Detail, Status, Table, Verdict


@dataclass(frozen=True, slots=True)
class Goal:
    """The steps of a runbook, and how its summary begins."""

    steps: Sequence[str] = ()  #: The titles, in their order
    reached: str = "The incident is over"
    missed: str = "The incident is not over"


def summarize(
    goal: Goal, verdicts: Mapping[str, Verdict], writes: str, tasks: Iterable[str], *, practice: bool
) -> Verdict:
    """Return the state of a run.

    Args:
        goal: The runbook's goal.
        verdicts: The latest verdict of each step that has run, by its title.
        writes: A sentence about what was written, or "".
        tasks: Open tasks that belong to no verdict.
        practice: Whether this is a practice run.
    """
    failed = [title for title, verdict in verdicts.items() if verdict.status == "failed"]
    warned = [title for title, verdict in verdicts.items() if verdict.status == "warning"]
    not_tried = [title for title, verdict in verdicts.items() if verdict.status == "not tried"]
    not_run = [title for title in goal.steps if title not in verdicts]
    todo = [f'Repeat the step "{title}", which failed: {verdicts[title].text}' for title in failed]
    for title in warned:
        is_own_step = title not in goal.steps and not verdicts[title].todo
        todo += [f"{title}: {verdicts[title].text}"] if is_own_step else verdicts[title].todo
    todo += tasks
    has_open_tasks = bool(todo)
    if not_run:
        todo.append(f"Run the steps that did not run: {_quoted(not_run)}.")
    for verdict in verdicts.values():
        if verdict.status != "warning":
            todo += verdict.todo

    missed = "The practice run is not complete" if practice else goal.missed
    if failed:
        headline = f"{missed}: {_quoted(failed)} failed."
    elif not verdicts:
        headline = f"{missed}: no step has run."
    elif not_run:
        headline = f"{missed}: {counted(len(not_run), 'step')} did not run."
    elif practice:
        headline = "The practice run is complete."
    elif has_open_tasks:
        headline = f"{missed}: all steps have run, but work is left to you."
    else:
        headline = f"{goal.reached}."
    sentences = [headline, *(verdict.outcome for verdict in verdicts.values()), writes]
    if not_tried:
        sentences.append(f"Not tried: {_quoted(not_tried)}.")
    if unexplained := [title for title in warned if title in goal.steps and not verdicts[title].todo]:
        sentences.append(f"There were warnings in {_quoted(unexplained)}.")

    status: Status = "ok"
    if failed or not verdicts:
        status = "failed"
    elif warned or not_run or has_open_tasks:
        status = "warning"
    instructions: list[Detail] = []
    for title in failed:
        instructions += [detail for detail in verdicts[title].details if not isinstance(detail, Table)]
    return Verdict(
        status, " ".join(filter(None, sentences)), tuple(instructions), practice, todo=tuple(dict.fromkeys(todo))
    )


def _quoted(titles: Iterable[str]) -> str:
    return ", ".join(f'"{title}"' for title in titles)
