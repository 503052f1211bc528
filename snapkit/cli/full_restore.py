"""The command `restore`: replace the state of a cluster, resume an interrupted restore, or roll it back."""

from __future__ import annotations

import os
import shlex
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from snapkit.cli.app import app
from snapkit.cli.inputs import require_free, source_of
from snapkit.cli.options import Identity, Json, Keystore, Overwrite, argument, option
from snapkit.cli.output import echo, print_json, print_text, write_document
from snapkit.errors import SnapshotError
from snapkit.progress import phase
from snapkit.report.text import listed

if TYPE_CHECKING:
    from snapkit.client.client import Client
    from snapkit.report.findings import Finding
    from snapkit.restore.clients.workloads import OperatorStep
    from snapkit.restore.restore import Outcome, Plan

MAX_LINES = 20  # findings of one check in an outcome
MIN_REPEATS = 4  # findings with one text, which then share a line


@app.subcommand(
    "restore friday.snap --plan -o plan.json",
    "restore friday.snap --apply plan.json",
    "restore --resume restore-20261124T031500Z.jsonl",
    "restore --resume restore-20261124T031500Z.jsonl --restart-lost",
    "restore --rollback restore-20261124T031500Z.jsonl",
)
def restore(
    file: Annotated[str | None, argument("The snapshot; - for standard input.")] = None,
    plan_: Annotated[bool, option("Show the restore plan without changing anything.")] = False,
    all_: Annotated[bool, option("With --plan: list every job, object, finding and detail.")] = False,
    apply_: Annotated[Path | None, option("Apply the plan in this file.", "PLAN")] = None,
    resume_: Annotated[
        Path | None, option("Resume the restore in this journal from the cluster's current state.", "JOURNAL")
    ] = None,
    rollback: Annotated[
        Path | None, option("Roll back the restore in this journal to the state saved before it.", "JOURNAL")
    ] = None,
    confirm: Annotated[
        str | None,
        option("Confirm without a prompt, for scripts: the first 8 characters of the cluster ID.", "ID"),
    ] = None,
    output: Annotated[
        Path | None,
        option(
            "Save the plan for --apply. With --resume or --rollback, write an HTML report of every step.",
            "FILE",
            "-o",
            "--output",
        ),
    ] = None,
    overwrite: Overwrite = False,
    journal: Annotated[
        Path | None, option("A new file that records every step. Default: restore-<time>.jsonl.")
    ] = None,
    safety: Annotated[
        Path | None,
        option("Save the safety snapshot (the state before the restore) here. Default: next to the journal.", "FILE"),
    ] = None,
    skip_safety_save: Annotated[
        bool, option("Don't save the current state. This makes a rollback impossible.")
    ] = False,
    allow_changes: Annotated[
        bool, option("Restore even if the cluster has changed since the plan. The safety snapshot has these writes.")
    ] = False,
    restart_lost: Annotated[
        bool, option("Restart service and system jobs whose processes have exited, and that Nomad does not reschedule.")
    ] = False,
    restart_job: Annotated[
        list[str] | None,
        option("Also restart this job, of any type, if it might not be running; may be repeated.", "JOB"),
    ] = None,
    raise_index: Annotated[
        bool,
        option(
            "If clients ignore new servers, restore once more with a higher Raft index, instead of restarting them. "
            "Nomad does not support this."
        ),
    ] = False,
    accept: Annotated[list[str] | None, option("Ignore the errors of this check; may be repeated.", "CHECK")] = None,
    keystore: Keystore = None,
    server: Annotated[
        list[str] | None,
        option(
            "Compare the server at this address after the restore; may be repeated. Example: http://10.0.0.5:4646",
            "ADDRESS",
        ),
    ] = None,
    timeout: Annotated[float, option("How long to wait for the cluster to stabilize.", "SECONDS")] = 30.0,
    who: Annotated[
        str | None, option("Your name in the journal. Default: the current user and hostname.", "USER@HOST")
    ] = None,
    identity: Identity = None,
    json_: Json = False,
) -> None:
    """Restore a snapshot, replacing the entire state of the cluster at NOMAD_ADDR.

    It saves the current state first. Afterwards it checks the state, and wakes the clients with a job that runs
    nothing. It exits with 1 if a check finds an error, such as a job that worked in the snapshot, but not now. If your
    token is not in the snapshot, set SNAPKIT_TOKEN_AFTER to one that is.
    """
    modes = {"--apply": apply_, "--plan": plan_, "--resume": resume_, "--rollback": rollback}
    _require_one_mode([name for name, value in modes.items() if value], file, output)
    from snapkit.cli.restore_plan import prompt_for_restore
    from snapkit.client.client import Client
    from snapkit.restore.planning.node_effects import DATA_LOST
    from snapkit.restore.restore import Plan, apply, plan

    client = Client.from_env()
    require_free(overwrite, output, inputs=[file, resume_, rollback])
    preflight: dict[str, Any] = {"keystore": keystore, "identity": identity}  # the options of plan()
    options: dict[str, Any] = {  # the options of apply() and resume()
        **preflight,
        "who": who,
        "allow_changes": allow_changes,
        "timeout": timeout,
        "tell": _print_step,
        "servers": server or (),
        "raise_index": raise_index,
        "restart_lost": restart_job or restart_lost,  # names of jobs: restart all lost ones, and these in any case
    }
    accepted = list(accept or ())
    keys = _key_options(identity, keystore)

    if earlier_journal := rollback or resume_:
        if not earlier_journal.is_file():
            raise SnapshotError(
                "There is no such journal", str(earlier_journal), "Use the path that the restore printed"
            )
        # The snapshot may have moved since the restore started.
        options["src"] = None if file is None else source_of(file, identity)
        with _report_afterwards(earlier_journal, output, overwrite, json_):
            outcome = _resume(client, earlier_journal, confirm, rollback=bool(rollback), accept=accepted, **options)
        _show_outcome(outcome, json_, is_rollback=bool(rollback))
        return

    assert file is not None
    can_prompt = file != "-" and sys.stdin.isatty()
    if not plan_ and confirm is None and not can_prompt:
        advice = "Add --confirm with the eight characters that --plan shows"
        raise SnapshotError(f"The restore into {client.address} is not confirmed", "", advice)
    new_journal = journal or Path(f"restore-{datetime.now(UTC):%Y%m%dT%H%M%SZ}.jsonl")
    with _rereadable(file) as source_at_start:
        if apply_ is not None:
            planned = Plan.load(apply_)
        else:
            planned = plan(client, source_at_start(), folder=(safety or new_journal).parent, **preflight)
        if plan_:
            _show_plan(planned, [file, *keys], output, overwrite, json_, all_)
            return
        tolerated = [*accepted, DATA_LOST] if confirm is None else accepted  # A prompt can accept that loss.
        if errors := planned.errors(tolerated):
            raise _stopped(planned.to_text(), errors)
        if confirm is None:
            confirm, accepted = prompt_for_restore(
                planned, [file, *keys], client.address, accepted, new_journal, is_saved=apply_ is not None
            )
        with _advise_after_interrupt(new_journal, keys), _exit_on_preflight_error(), phase("Restoring"):
            outcome = apply(
                client,
                planned,
                source_at_start(),
                journal=new_journal,
                confirm=confirm,
                safety=safety,
                skip_safety_save=skip_safety_save,
                accept=accepted,
                **options,
            )
    _show_outcome(outcome, json_)


def _key_options(identity: str | None, keystore: Path | None) -> list[str]:
    """Return the options for the commands that snapkit prints. They read the same snapshot, so they need its keys."""
    options = []
    if identity and os.path.isfile(identity):  # noqa: PTH113 - it can be the secret itself
        options.append(f"--identity={identity}")
    if keystore:
        options.append(f"--keystore={keystore}")
    return options


@contextmanager
def _report_afterwards(journal: Path, output: Path | None, overwrite: bool, json_: bool) -> Iterator[None]:
    """Write the HTML report of a journal after the block, also after an error."""
    from snapkit.restore.restore import journal_html

    try:
        yield
    finally:
        if output is not None:
            write_document(journal_html(journal), "html", output, overwrite)
            if not json_:
                echo(f"HTML report of all steps: {output}")


def _print_step(message: str) -> None:
    """Print a progress message, if stderr is a terminal."""
    if sys.stderr.isatty():
        echo(message, err=True)


def _require_one_mode(modes: list[str], file: str | None, output: Path | None) -> None:
    """Raise SnapshotError for conflicting options."""
    if len(modes) > 1:
        raise SnapshotError(f"The options {modes[0]} and {modes[1]} are mutually exclusive", "", "Use only one of them")
    reads_journal = modes in (["--resume"], ["--rollback"])
    if file is None and not reads_journal:
        raise SnapshotError("Missing argument FILE", "", "Example: snapkit restore friday.snap --plan -o plan.json")
    if output is not None and not (modes == ["--plan"] or reads_journal):
        raise SnapshotError("The option --output requires --plan or --resume", "", "Add one of them")


@contextmanager
def _rereadable(file: str) -> Iterator[Callable[[], Any]]:
    """Yield a function that returns the source from its beginning. Planning reads it, and then the restore."""
    if file != "-":
        yield lambda: file
        return
    from snapkit.archive import RereadableSource
    from snapkit.archive.storage import NamedStream

    with RereadableSource(NamedStream(sys.stdin.buffer, "standard input").stream) as copy:
        yield lambda: copy.source


def _show_plan(
    planned: Plan, backup: list[str], output: Path | None, overwrite: bool, json_: bool, details: bool
) -> None:
    """Print the plan and the next command. Exit with 1 if an error blocks the restore.

    `backup` has the file as it was typed, and the options that open it.
    """
    from snapkit.cli.restore_plan import print_plan

    if output is not None:
        planned.save(output, overwrite=overwrite)
    if json_:
        print_json(planned.to_json())
    else:
        print_plan(planned, backup, output, details)
    if not planned.report.ok:
        raise typer.Exit(1)


def _stopped(report: str, errors: Sequence[Finding]) -> typer.Exit:
    """Print why nothing was sent, and return exit status 1."""
    print_text(report)
    for finding in errors:
        echo(f"snapkit: nothing was sent: {finding}", err=True)
    return typer.Exit(1)


@contextmanager
def _advise_after_interrupt(journal: Path, keys: list[str]) -> Iterator[None]:
    """After Ctrl-C, print how to resume the restore or roll it back."""
    try:
        yield
    except KeyboardInterrupt:
        if journal.exists():
            name = shlex.quote(str(journal))
            resume = shlex.join(["snapkit", "restore", "--resume", str(journal), *keys])
            advice = f"To resume: {resume}. To roll back: snapkit restore --rollback {name}"
            echo(f"snapkit: {advice}", err=True)
        raise


@contextmanager
def _exit_on_preflight_error() -> Iterator[None]:
    """If a preflight check blocks the restore, print the findings and exit with 1."""
    from snapkit.restore.restore import PreflightError

    try:
        yield
    except PreflightError as error:
        raise _stopped(error.report.to_text(details=False), error.errors) from error


def _resume(client: Client, journal: Path, confirm: str | None, **options: Any) -> Outcome:
    """Resume a restore, or roll it back. Prompt for confirmation if required."""
    from snapkit.cli.restore_plan import prompt_for_rollback
    from snapkit.restore.restore import ConfirmationError, resume

    try:
        with _exit_on_preflight_error(), phase("Resuming the restore"):
            return resume(client, journal, confirm=confirm, **options)
    except ConfirmationError as error:
        if confirm is not None or not sys.stdin.isatty():
            raise
        return _resume(client, journal, prompt_for_rollback(error), **options)


def _show_outcome(outcome: Outcome, json_: bool, is_rollback: bool = False) -> None:
    """Print the outcome. Exit with 1 if the check has errors, with 2 if the cluster is not in the target state."""
    if json_:
        print_json(_to_json(outcome))
    else:
        echo(*_outcome_lines(outcome))
    if outcome.status in ("unchanged", "unclear"):
        advice = {
            "unchanged": "Create a new plan and apply it",
            "unclear": "Check the state and continue with --resume",
        }
        raise SnapshotError(outcome.message, outcome.journal, "" if is_rollback else advice[outcome.status])
    if not outcome.ok:
        raise typer.Exit(1)


def _outcome_lines(outcome: Outcome) -> Iterator[str]:
    """Yield the answer, the findings, the files, and last the numbered list."""
    yield outcome.message
    if outcome.workloads is not None:
        yield outcome.workloads.summary
    yield from _finding_lines(outcome)
    if outcome.server_error:
        yield f"Server error: {outcome.server_error}"
    if outcome.needs_token_after:
        swap = "export NOMAD_TOKEN=$SNAPKIT_TOKEN_AFTER SNAPKIT_TOKEN_AFTER=$NOMAD_TOKEN"  # for a rollback
        yield f"Your token no longer works. Swap the two tokens: {swap}"
    yield f"Journal: {outcome.journal}. The SHA-256 of its last line is {outcome.head}."
    if outcome.safety and Path(outcome.safety).exists():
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
    from snapkit.report.findings import by_kind
    from snapkit.restore.run import findings_to_read
    from snapkit.restore.wording import FOLLOW_STEPS

    for of_one_check in by_kind(findings_to_read(outcome)):
        findings = _without_repeats(of_one_check)
        for finding in findings[:MAX_LINES]:
            # The list follows, so it needs no pointer in each line.
            yield str(replace(finding, advice="") if finding.advice == FOLLOW_STEPS else finding)
        if others := findings[MAX_LINES:]:
            yield f"{others[0].severity}: {others[0].check}: {len(others):,} more. The journal and --json have all."


def _without_repeats(findings: Sequence[Finding]) -> list[Finding]:
    """Return one finding with all their places for those that say the same. After a total loss, most do."""
    by_text: dict[tuple[str, str], list[Finding]] = {}
    for finding in findings:
        by_text.setdefault((finding.message, finding.advice), []).append(finding)
    result = []
    for same in by_text.values():
        if len(same) < MIN_REPEATS:
            result += same
            continue
        places = listed([finding.place for finding in same], MAX_LINES)
        result.append(replace(same[0], place=places))
    return result


def _to_json(outcome: Outcome) -> dict[str, Any]:
    steps = outcome.workloads.steps if outcome.workloads is not None else ()
    jobs = outcome.workloads.jobs if outcome.workloads is not None else {}
    return {
        "Status": outcome.status,
        "Message": outcome.message,
        "ServerError": outcome.server_error,
        "Journal": outcome.journal,
        "Head": outcome.head,
        "Safety": outcome.safety,
        "Check": outcome.report and outcome.report.to_json(),
        "Jobs": [{"Namespace": namespace, "Job": job, "State": state} for (namespace, job), state in jobs.items()],
        "Steps": [_step_json(step) for step in steps],
        "NextSteps": [_step_json(step) for step in outcome.next_steps],
    }


def _step_json(step: OperatorStep) -> dict[str, Any]:
    return {"Text": step.text, "Command": step.command, "Node": step.node, "RestartNodes": list(step.restart_nodes)}
