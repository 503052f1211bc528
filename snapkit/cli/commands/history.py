"""The command `history`, which follows one object through snapshots."""

from __future__ import annotations

import shlex
from typing import Annotated

from snapkit._internal.display.text import counted
from snapkit._internal.files import path_is_file
from snapkit._internal.schema.types import BY_TABLE, table_name
from snapkit.cli.app import app
from snapkit.cli.inputs import opened_series
from snapkit.cli.options import FILE, Identity, Json, RaftLog, Reveal, argument
from snapkit.cli.output import echo, print_prose
from snapkit.cli.tables import show_frame
from snapkit.errors import SnapshotError


@app.subcommand(
    "history jobs/shop/web monday.snap tuesday.snap",
    "history acl_policies/anonymous 'backups/*.snap' --log /var/lib/nomad/server",
    "history variables/shop/nomad/jobs/web 'backups/*.snap' --reveal",
)
def history(
    object_: Annotated[str, argument("The table and the key of the object, such as jobs/shop/web.")],
    files: Annotated[list[str] | None, argument(f"Snapshots of one cluster. {FILE}", "FILE")] = None,
    log: RaftLog = None,
    reveal: Reveal = False,
    identity: Identity = None,
    json_: Json = False,
) -> None:
    """Show every version of a job, policy or other object: when, by which token, and what changed.

    The history of a parameterized or periodic job includes its child jobs. More snapshots show more versions. A
    Raft log adds every version that it retains, with exact times and authors.
    """
    from snapkit.analysis.log import require_complete
    from snapkit.diff.history import history as history_of

    kind = BY_TABLE.get(table_name(object_))
    if kind is not None and kind.key and files and not _may_be_file(files[0]):  # `job web`, as `show` takes it
        object_, files = f"{kind.table}/{files[0]}", files[1:]
    if not files and log is None:
        advice = f"Example: `snapkit history {shlex.quote(object_)} monday.snap tuesday.snap`"
        raise SnapshotError("Missing argument FILE.", advice=advice)
    with opened_series(files or [], log, identity) as series:
        versions = history_of(object_, series, reveal=reveal)
    if json_:
        show_frame(versions.to_frame(), True, 0)
    else:
        print_prose(f"{versions.to_text()}\n{counted(len(versions.frame), 'action')}. Times are UTC.\n")
        table = table_name(object_.partition("/")[0])
        if len(series) > 1 and BY_TABLE[table].api_path:
            echo(f"To recover the object as it was in a snapshot: snapkit recover FILE {shlex.quote(object_)}")
    require_complete(series.log)


def _may_be_file(argument: str) -> bool:
    """Whether an argument is meant as a snapshot, and not as the key of an object."""
    return path_is_file(argument) or any(part in argument.lower() for part in (".snap", "*", "://"))
