"""Prints the outcome of a restore: its screen on a terminal, its findings on a pipe, or JSON."""

from __future__ import annotations

import shlex
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import replace
from typing import Any

import typer

from snapkit._internal.files import path_exists
from snapkit._internal.progress import phase
from snapkit.cli.output import echo, note, print_json, width
from snapkit.client.polling import poll
from snapkit.errors import SnapshotError
from snapkit.findings import by_kind
from snapkit.restore.clients.job_watch_result import OperatorStep
from snapkit.restore.journal import read
from snapkit.restore.messages import FOLLOW_STEPS, SWAP_TOKENS
from snapkit.restore.outcome.result import Outcome, findings_to_read, screen_of, write_commands
from snapkit.restore.screens.lines import Line

RESTART_MINUTES = 10  # A script can have a terminal too, so the wait for the operator ends.


def show_outcome(outcome: Outcome, json_: bool, is_rollback: bool = False) -> None:
    """Print the outcome. Exit with 1 if work is left, and with 2 unless the cluster is known to have the state."""
    if outcome._plaintext_warning:
        note(outcome._plaintext_warning, kind="warning")
    if json_:
        print_json(_to_json(outcome))
    elif sys.stdout.isatty() and (screen := screen_of(outcome)):
        echo(*screen.lines(file=write_commands(outcome), width=width()))
    else:
        echo(*_outcome_lines(outcome))
    if outcome.status in ("unchanged", "unclear"):
        advice = {
            "unchanged": "Create a new plan and apply it",
            "unclear": "Check the state and continue with --resume",
        }
        raise SnapshotError(outcome.message, outcome.journal, "" if is_rollback else advice[outcome.status])
    if not outcome.state_ok:  # After status 1, a script may restart the agents.
        raise SnapshotError(outcome.message, outcome.journal, "Resolve the errors above before you restart any agent")
    if not outcome.ok:
        raise typer.Exit(1)


def wait_for_last_restart(outcome: Outcome, pending: Callable[[], object]) -> None:
    """Print an outcome without its last command, and wait for the agents. If they don't restart, exit with 1."""
    screen = screen_of(outcome)
    assert screen is not None
    if outcome._plaintext_warning:
        note(outcome._plaintext_warning, kind="warning")
    *steps, command = screen.steps
    text = (
        "snapkit takes the last step by itself. Leave it running, and restart the agents from another terminal. "
        f"It waits for up to {RESTART_MINUTES} minutes, or until you press Ctrl-C."
    )
    entries = read(outcome.journal)
    with suppress(KeyboardInterrupt), phase("Waiting for you to restart the agents"):
        echo(*replace(screen, steps=[*steps, Line(text)], closing=()).lines(width=width()))
        # Another command may have gone on meanwhile, even with a rollback, whose jobs nobody has asked to restart.
        if not poll(pending, RESTART_MINUTES * 60, pause=2) and read(outcome.journal) == entries:
            return
    way_on = [Line("snapkit has not taken the last step. When you have restarted the agents, run:"), command]
    echo(*replace(screen, result=way_on, jobs=(), warnings=(), steps=()).lines(width=width()))
    raise typer.Exit(1)


def _outcome_lines(outcome: Outcome) -> Iterator[str]:
    """Yield the answer, the findings, the files, and last the numbered list. Scripts read these lines."""
    yield outcome.message
    if outcome.workloads is not None:
        yield outcome.workloads.summary
    yield from _finding_lines(outcome)
    if outcome.server_error:
        yield f"Server error: {outcome.server_error}"
    if outcome.needs_token_after:
        yield f"Your token no longer works. Swap the two tokens: {SWAP_TOKENS}"
    yield f"Journal: {outcome.journal}. The SHA-256 of its last line is {outcome.head}."
    if outcome.safety and path_exists(outcome.safety):
        yield f"The state before the restore: {outcome.safety}"
    if outcome.can_roll_back:  # without --confirm, so that the prompt names the data that it deletes
        yield f"To roll back the restore: snapkit restore --rollback {shlex.quote(outcome.journal)}"
    if outcome.next_steps:
        yield "What is left to do, in this order:"
    for number, step in enumerate(outcome.next_steps, 1):
        yield f"{number}. {step.text}"
        if step.command:
            yield f"   {step.command}"


def _finding_lines(outcome: Outcome) -> Iterator[str]:
    for of_one_check in by_kind(findings_to_read(outcome)):
        for finding in of_one_check:
            # The list follows, so it needs no pointer in each line.
            yield str(replace(finding, advice="") if finding.advice == FOLLOW_STEPS else finding)


def _to_json(outcome: Outcome) -> dict[str, Any]:
    steps = outcome.workloads.steps if outcome.workloads is not None else ()
    jobs = outcome.workloads.jobs if outcome.workloads is not None else {}
    return {
        "Status": outcome.status,
        "Ok": outcome.ok,
        "StateOk": outcome.state_ok,
        "Message": outcome.message,
        "ServerError": outcome.server_error,
        "Journal": outcome.journal,
        "Head": outcome.head,
        "Safety": outcome.safety,
        "Check": None if outcome.report is None else outcome.report.to_json(),
        "Jobs": [{"Namespace": namespace, "Job": job, "State": state} for (namespace, job), state in jobs.items()],
        "Steps": [_step_json(step) for step in steps],
        "NextSteps": [_step_json(step) for step in _next_steps_for_scripts(outcome)],
    }


def _next_steps_for_scripts(outcome: Outcome) -> Iterator[OperatorStep]:
    """Yield the next steps. Scripts run each command, so a purge of nodes that may still run is only in its text."""
    for step in outcome.next_steps:
        if step.kind == "purge nodes" and outcome._is_purge_a_guess:
            text = f"{step.text} (Only if all these nodes are off for good, run `{step.command}`.)"
            step = step._replace(text=text, command="")
        yield step


def _step_json(step: OperatorStep) -> dict[str, Any]:
    return {"Text": step.text, "Command": step.command, "Node": step.node, "RestartNodes": list(step.restart_nodes)}
