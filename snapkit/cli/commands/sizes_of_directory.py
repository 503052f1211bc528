"""Prints the disk usage of a server's data directory, for `sizes`."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from snapkit._internal.display.text import size_text
from snapkit.cli.output import echo, note
from snapkit.cli.tables import show_frame
from snapkit.errors import SnapshotError

if TYPE_CHECKING:
    from snapkit.analysis.log.disk_usage import DiskUsage

LARGEST = 5  # rows of the log's types and objects in the summary


def show_disk_usage(source: str, by: str, json_: bool, limit: int | None) -> None:
    """Print the table for `--by disk`, `log-type` or `log-object`."""
    from snapkit.analysis.log.disk_usage import disk_usage
    from snapkit.archive.data_directory import find_data_directory

    directory = find_data_directory(Path(source)) if source else None
    if directory is None:
        raise SnapshotError(
            f"--by {by} requires a server's data directory", source, "Specify one, such as /var/lib/nomad"
        )
    usage = disk_usage(directory)
    note(*usage.notes[:LARGEST])
    frame = {"disk": usage.parts, "log-type": usage.types, "log-object": usage.objects}[by]
    show_frame(frame, json_, limit)


def introduce_directory(source: str, with_summary: bool, limit: int | None) -> bool:
    """For a data directory, print a summary of its files or a note. Return whether it has a snapshot."""
    from snapkit.archive import copies
    from snapkit.archive.data_directory import find_data_directory

    directory = find_data_directory(Path(source)) if source else None
    if directory is None:
        return True
    if not with_summary:
        note("These are the sizes of the latest Raft snapshot. For the Raft log and the other files, use --by disk.")
        return True
    from snapkit.analysis.log.disk_usage import disk_usage

    try:
        usage = disk_usage(directory)
    except SnapshotError as error:
        note(f"The Raft log is not counted. {error}")
        return True
    note(*usage.notes[:LARGEST])
    _show_summary(usage, limit)
    has_state = bool(copies(directory.raft / "snapshots"))
    if has_state:
        echo("", "The latest Raft snapshot:")
    return has_state


def _show_summary(usage: DiskUsage, limit: int | None) -> None:
    echo(f"The server's files use {size_text(usage.parts['Bytes'].sum())}:")
    show_frame(usage.parts.drop(columns="Remedy"), False, 0)
    echo("", "To shrink them:")
    echo(*(f"  {part}: {remedy}" for part, remedy in usage.parts.loc[usage.parts["Share"] >= 0.01, "Remedy"].items()))
    if usage.types.empty:
        return
    rows = LARGEST if limit is None else limit
    echo("", "Log entries by type (--by log-type):")
    show_frame(usage.types, False, rows)
    echo("", "Log entries by object (--by log-object):")
    show_frame(usage.objects, False, rows)
    deleted = usage.objects[usage.objects["Deleted"]].groupby(level="Table")["Share"].sum()
    for table, share in deleted[deleted >= 0.1].items():
        echo(f"{share:.0%} of these bytes belong to {table} that were deleted or purged since.")
