"""The command `why`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Annotated

import typer

from snapkit._internal.display.shell import shell_line
from snapkit.cli.app import app
from snapkit.cli.inputs import opened_all, opened_log
from snapkit.cli.options import FILE, Identity, Json, RaftLog, Reveal, argument
from snapkit.cli.output import echo, print_json, print_prose

FILES = f"Snapshots of one cluster, from before the outage on. {FILE} The address in NOMAD_ADDR adds the live state."


@app.subcommand(
    "why shop/web monday.snap tuesday.snap wednesday.snap",
    "why shop/web backups/ --log /var/lib/nomad/server",
)
def why(
    job: Annotated[str, argument("The job: NAMESPACE/ID, or the ID alone if it is unique.", "JOB")],
    files: Annotated[list[str], argument(FILES, "FILE")],
    log: RaftLog = None,
    reveal: Reveal = False,
    identity: Identity = None,
    json_: Json = False,
) -> None:
    """Explain why a job is down: when it last worked, what is wrong now, and the changes that can explain it.

    Exits 1 if the job does not work in the last snapshot, or if a change can explain an outage.
    """
    from snapkit.analysis.records.packed import has_tokens
    from snapkit.investigate.why import why as explain

    with opened_all(files, identity) as snapshots, opened_log(log, snapshots) as raft_log:
        explanation = explain(job, *snapshots, log=raft_log, reveal=reveal)
        log_would_help = log is None and has_tokens(snapshots)
    if json_:
        print_json(explanation.to_json())
    else:
        print_prose(explanation.to_text())
        if log_would_help and any(change.token == "unknown" for change in explanation.changes):
            echo("", "Some authors are unknown. A server's Raft log records the token of most actions: add --log DIR.")
    if explanation.needs_attention:
        raise typer.Exit(1)


def why_command(job: Sequence[str], files: Sequence[str]) -> str:
    """Return the command that explains a job, for the output of other commands."""
    return shell_line(["snapkit", "why", "--", "/".join(job), *files])
