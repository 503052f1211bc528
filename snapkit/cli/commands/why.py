"""The command `why`."""

from __future__ import annotations

import os
from collections.abc import Sequence
from functools import partial
from typing import Annotated

import typer

from snapkit._internal.display.shell import shell_line
from snapkit._internal.urls import as_argument
from snapkit.cli.app import app
from snapkit.cli.inputs import opened_series
from snapkit.cli.options import FILE, Identity, Json, RaftLog, Reveal, argument
from snapkit.cli.output import UNKNOWN_AUTHORS, echo, print_json, print_prose
from snapkit.errors import NotInSnapshotError, SnapshotError

JOB = "The job: NAMESPACE/ID, or the ID alone if it is unique. Omit it for the worst job."
FILES = f"Snapshots of one cluster, from before the outage on. {FILE} The address in NOMAD_ADDR adds the live state."


@app.subcommand(
    "why backups/",
    "why shop/web monday.snap tuesday.snap wednesday.snap",
    "why shop/web backups/ --log /var/lib/nomad/server",
)
def why(
    job: Annotated[str | None, argument(JOB, "JOB")] = None,
    files: Annotated[list[str] | None, argument(FILES, "FILE")] = None,
    log: RaftLog = None,
    reveal: Reveal = False,
    identity: Identity = None,
    json_: Json = False,
) -> None:
    """Explain why a job is down: when it last worked, what is wrong now, and the changes that can explain it.

    Without a job, it explains the worst one, and lists the others that need attention.

    Exits 1 if the job does not work in the last snapshot, or if a change can explain an outage. Without a job, it
    exits 1 if any job needs attention.
    """
    answer = partial(_explain_and_exit, log=log, reveal=reveal, identity=identity, json_=json_)
    files = files or []
    if job is None or not (files or _may_be_snapshots(job)):
        problem = "No snapshot was specified." if job is None else f"There is no file or directory {job!r:.200}."
        advice = "Name the backups, as in `snapkit why backups/` or `snapkit why web backups/`."
        raise SnapshotError(problem, "", advice).with_directory(job)
    if not files or _is_snapshots(job):
        answer(None, [job, *files])
        return
    try:
        answer(job, files)  # A job goes before a directory with the same name.
    except NotInSnapshotError:
        if not _may_be_snapshots(job):
            raise
        answer(None, [job, *files])


def _is_snapshots(word: str) -> bool:
    """Whether the first argument clearly stands for snapshots, and not for a job."""
    if word == "-" or "://" in word:
        return True
    return _looks_like_path(word) and os.path.lexists(word)


def _may_be_snapshots(word: str) -> bool:
    from snapkit.archive.path_expansion import is_pattern

    return _is_snapshots(word) or _looks_like_path(word) or os.path.lexists(word) or is_pattern(word)


def _looks_like_path(word: str) -> bool:
    return word.startswith(("/", "./", "../")) or word.lower().endswith(("/", ".snap", ".age"))


def _explain_and_exit(
    job: str | None, files: list[str], *, log: str | None, reveal: bool, identity: str | None, json_: bool
) -> None:
    """Print the explanation, and exit with its status."""
    from snapkit.analysis.records.packed import has_tokens
    from snapkit.investigate.why import why as explain

    with opened_series(files, log, identity) as series:
        explanation = explain(job, series, reveal=reveal)
        log_would_help = log is None and has_tokens(series)
    survey = explanation.survey
    needs_attention = explanation.needs_attention if survey is None else bool(survey.jobs)
    if json_:
        print_json(explanation.to_json())
    else:
        print_prose(explanation.to_text())
        if survey is not None and survey.others:
            echo("To explain one of these jobs, put its name before the files.")
        shows_changes = survey is None or needs_attention
        if shows_changes and log_would_help and any(change.token == "unknown" for change in explanation.changes):
            echo("", UNKNOWN_AUTHORS)
    if needs_attention:
        raise typer.Exit(1)


def why_command(job: Sequence[str], files: Sequence[str], options: Sequence[str] = ()) -> str:
    """Return the command that explains a job, for the output of other commands."""
    return shell_line(["snapkit", "why", *options, "--", "/".join(job), *map(as_argument, files)])
