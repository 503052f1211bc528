"""The command `overview`, for which `snapkit FILE` stands."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import TYPE_CHECKING

from snapkit._internal.display.shell import shell_line
from snapkit._internal.key_paths import identity_file
from snapkit._internal.urls import as_argument
from snapkit.cli.app import app
from snapkit.cli.commands.why import why_command
from snapkit.cli.inputs import opened
from snapkit.cli.options import File, Identity, Json
from snapkit.cli.output import echo, print_json, print_prose

if TYPE_CHECKING:
    from snapkit.investigate.overview.overview import Overview


@app.subcommand("overview friday.snap", "overview friday.snap --json")
def overview(file: File, identity: Identity = None, json_: Json = False) -> None:
    """Show cluster status: jobs, nodes, recent failures, privileged tokens. Shorthand: `snapkit FILE`."""
    from snapkit.analysis.health.cluster_health import ClusterHealth
    from snapkit.investigate.overview.overview import build_overview

    with opened(file, identity) as snapshot:
        result = build_overview(snapshot, now=None, workload=ClusterHealth(snapshot), risks=None, all_failures=json_)
        key = ["--identity", identity_file(identity)] if snapshot.archive.encrypted and identity_file(identity) else []
    if json_:
        print_json(result.to_json())
        return
    print_prose(result.to_text(datetime.now(UTC)))
    _suggest_commands(result, file, key)


def _suggest_commands(result: Overview, file: str, key: list[str]) -> None:
    """Print the commands that follow an overview. `key` has the options that decrypt the file."""
    file = as_argument(file)
    if file.startswith("-"):  # It would be taken for an option.
        file = f"./{file}"
    first = next((row.link for part in result.parts for row in part.rows if row.link), ("jobs",))
    echo("", f"Details: {shell_line(['snapkit', 'show', file, *key, '--', *first])}")
    if result.unshown_line:
        echo(f"{result.unshown_line} To list all of them, add --json.")
    if result.worst_job:
        echo(f"To find out what is wrong with job {'/'.join(result.worst_job)}, add earlier snapshots to this command:")
        echo(f"  {why_command(result.worst_job, [file], key)}")
    if result.is_bloated:
        echo("To see which jobs use the most space:")
        echo(f"  {shell_line(['snapkit', 'sizes', file, '--by', 'parent', *key])}")
        echo(result.bloat_line)
    echo("All commands: snapkit --help")
