"""The command `inspect`, which counts the records of a snapshot without decoding them."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from snapkit._internal.display.dates import format_time
from snapkit._internal.progress import phase, title_of
from snapkit._internal.schema.types import BY_BYTE, FLAT_TABLE_NAMES, record_type, type_name
from snapkit.cli.app import app
from snapkit.cli.inputs import advise_salvage, source_of
from snapkit.cli.options import File, Identity, Json
from snapkit.cli.output import cell, echo, is_screen, note, print_json
from snapkit.cli.tables import draw
from snapkit.errors import SnapshotError

if TYPE_CHECKING:
    from snapkit.archive import Archive


@app.subcommand("inspect friday.snap", "inspect --json friday.snap", "inspect /var/lib/nomad/server/raft")
def inspect(file: File, identity: Identity = None, json_: Json = False) -> None:
    """Show what a snapshot contains: its time, its index, and the records of each type.

    --json has the same keys as `nomad operator snapshot inspect -json`.
    """
    from snapkit import archive
    from snapkit.archive.archive_notes import describe_warning, note_copies, note_flaws, note_rest
    from snapkit.archive.format.records import Framer

    framer = Framer()  # counts the records of state.bin, which archive.read() passes to it
    source = source_of(file, identity)
    with phase(title_of("Reading", file)) as progress, advise_salvage(source):
        container = archive.read(source, framer, progress=progress, identity=identity)
        try:
            framer.close()
        except SnapshotError as error:
            raise error.at(container.source) from error
    note_flaws([container])
    note_copies([container])
    note_rest(source, container)
    tallies = sorted(framer.tallies.items(), key=lambda item: -item[1].bytes)
    stats = [{"Name": type_name(byte), "Count": tally.count, "Sum": tally.bytes} for byte, tally in tallies]
    if json_:
        print_json({"Meta": dict(container.meta), "Stats": stats})
    else:
        _print_inspected(container, stats, [record_type(byte).table for byte, _ in tallies])
    note(*(describe_warning(warning) for warning in container.warnings if warning.is_packing))
    for byte in sorted(framer.tallies.keys() - BY_BYTE.keys()):
        advice = "It is from Nomad Enterprise or a newer release. `snapkit show` lists its records, with masked text."
        note(f"record type {type_name(byte)} is unknown. {advice}")


def _print_inspected(container: Archive, stats: list[dict[str, Any]], tables: list[str]) -> None:
    from snapkit.archive import created_time

    total = sum(row["Sum"] for row in stats)
    meta = container.meta
    servers = (meta.get("Configuration") or {}).get("Servers") or []
    taken, kind = "unknown", container.kind
    if created := created_time(str(meta.get("ID", ""))):
        taken = f"{format_time(created)} UTC"
    if container.encrypted:
        kind += ", encrypted"
    summary = {
        "Source": f"{container.source} ({kind})",
        "ID": meta.get("ID", "unknown"),
        "Taken": taken,
        "Index, term": f"{meta.get('Index', 'unknown')}, {meta.get('Term', 'unknown')}",
        "Servers": ", ".join(str(server.get("Address")) for server in servers) or "unknown",
        "State": f"{total:,} bytes, SHA-256 {next(m.sha256 for m in container.members if m.name == 'state.bin')}",
        "Flat tables": ", ".join(FLAT_TABLE_NAMES),
    }
    draw(("", ""), [(name, cell(str(value))) for name, value in summary.items()])
    grouping = "," if is_screen() else ""
    if not is_screen():
        echo("")
    rows = [
        (row["Name"], table, f"{row['Count']:{grouping}}", f"{row['Sum']:{grouping}}", f"{row['Sum'] / total:.1%}")
        for row, table in zip(stats, tables, strict=True)
    ]
    draw(("Type", "Table", "Count", "Bytes", "Share"), rows, right=(2, 3, 4))
