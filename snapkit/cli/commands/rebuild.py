"""The command `rebuild`, which writes the state of an earlier moment from a Raft log."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Annotated

from snapkit._internal.display.dates import format_time
from snapkit._internal.typed_times import moment_of
from snapkit.cli.app import app
from snapkit.cli.inputs import require_free
from snapkit.cli.options import Json, Overwrite, argument, option
from snapkit.cli.output import note, print_result


@app.subcommand(
    "rebuild /var/lib/nomad/server complete.snap",
    "rebuild /var/lib/nomad/server before.snap --until '2026-11-23 22:09:05'",
    "rebuild /var/lib/nomad/server before.snap --index 150 --base monday.snap",
)
def rebuild(
    source: Annotated[str, argument("A server's data directory, its raft or wal directory, or raft.db.", "DIR")],
    target: Annotated[Path, argument("The snapshot to write.", "OUT")],
    index: Annotated[int | None, option("The last Raft entry to apply.", "N")] = None,
    until: Annotated[str | None, option("The point in time (UTC), instead of --index.", "TIME")] = None,
    base: Annotated[
        str | None, option("The snapshot to start from, if the log does not go back far enough.", "FILE")
    ] = None,
    release: Annotated[
        str | None, option("The release that the servers last ran. Overrides the detected release.")
    ] = None,
    overwrite: Overwrite = False,
    json_: Json = False,
) -> None:
    """Rebuild a snapshot from a server's Raft log, at any point in time. Default: the latest state on disk.

    Your own Nomad binary (NOMAD_BIN, or on PATH) replays the log in an isolated server. It must match the servers'
    release. If entries are lost, it writes the last state before them, and exits with 1.
    """
    from snapkit.restore.rebuild import rebuild as rebuild_state

    require_free(overwrite, target, inputs=[source, base])
    result = rebuild_state(
        source,
        target,
        index=index,
        until=moment_of(until),
        base=base,
        release=release,
        overwrite=overwrite,
    )
    time, text = None, f"{result.path}: the state at entry {result.index:,}"
    if result.time is not None:
        time, text = result.time.isoformat(), f"{text}, {format_time(result.time)} UTC"
    details = {"Path": result.path, "Index": result.index, "Time": time, "Release": result.release}
    print_result(json_, details | {"Lost": [list(each) for each in result.lost], "Complete": not result.loss}, text)
    if result.note:
        note(result.note)
    for keystore in (Path(source) / "keystore", Path(source) / "server" / "keystore"):
        if any(keystore.glob("*.json")):
            note(f"Keep a copy of {keystore} with the snapshot: it has root keys, which variables may need.")
    if result.loss:
        note(result.loss, kind="warning")
        sys.exit(1)
