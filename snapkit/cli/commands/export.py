"""The command `export`, which writes tables, or a restorable archive."""

from __future__ import annotations

import json
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

from snapkit.cli.app import app
from snapkit.cli.inputs import opened, require_free
from snapkit.cli.options import File, Identity, Json, Metadata, Overwrite, Reveal, Tables, argument, option
from snapkit.cli.output import echo, note_decrypted, print_json, print_result, print_text
from snapkit.errors import SnapshotError

if TYPE_CHECKING:
    pass


@app.subcommand("export friday.snap friday.sqlite", "export friday.snap allocs.csv --table allocs")
def export(
    file: File,
    dest: Annotated[Path, argument("A file, whose extension sets the format, or a directory.")],
    table: Tables = None,
    format_: Annotated[
        str | None,
        option("csv, jsonl, parquet, sqlite or duckdb. Default: from the extension; parquet for a directory."),
    ] = None,
    archive: Annotated[
        bool, option("Write a restorable snapshot, for example from a server's data directory.")
    ] = False,
    overwrite: Overwrite = False,
    identity: Identity = None,
    json_: Json = False,
    reveal: Reveal = False,
    metadata: Metadata = False,
) -> None:
    """Write tables to CSV, JSON Lines, Parquet, SQLite or DuckDB.

    Times in CSV are in UTC.

    With --archive, it converts a Raft snapshot directory or a server's data directory to a restorable snapshot.
    """
    from snapkit.snapshot.export import export as export_tables

    require_free(overwrite, dest, inputs=[file])
    if archive:
        if table or format_ is not None or reveal:
            raise SnapshotError(
                "--archive exports the whole state unchanged.", advice="Remove --table, --format and --reveal."
            )
        _export_archive(file, dest, overwrite, identity, json_)
        return
    with opened(file, identity) as snapshot:
        done = export_tables(
            snapshot, dest, format=format_, tables=table, reveal=reveal, metadata=metadata, overwrite=overwrite
        )
    tables = f"{len(done)} tables"
    if len(done) == 1:
        tables = done[0].table
    text = f"{dest}: {tables}, {sum(e.rows for e in done):,} rows"
    if not reveal:
        text += ", secrets masked"
    print_result(json_, [{"Table": e.table, "Rows": e.rows, "Path": str(e.path)} for e in done], text)


def _export_archive(file: str, dest: Path, overwrite: bool, identity: str | None, json_: bool) -> None:
    from snapkit.snapshot.from_raft_directory import is_from_server, write_raft_snapshot

    with opened(file, identity) as snapshot:
        copy = write_raft_snapshot(snapshot, dest, overwrite=overwrite)
        note_decrypted(snapshot.archive, copy.path)
    if json_:
        seconds = copy.age.total_seconds() if copy.age is not None else None
        print_json({"Path": copy.path, "Index": copy.index, "AgeSeconds": seconds, "Peers": json.loads(copy.peers)})
        return
    echo(f"{copy.path}: the state at index {copy.index}")
    if is_from_server(snapshot):  # newer writes may be missing, so explain the alternatives
        print_text(f"{copy.to_text()}\n", err=True)
