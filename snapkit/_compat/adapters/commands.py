"""The commands of the first release that `--help` no longer lists. `COMMANDS` in `old_names.py` maps to them."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, Any, Literal

import typer

from snapkit._compat.adapters import anomalies as anomaly_finder
from snapkit._compat.adapters import backups as views
from snapkit._compat.adapters import records
from snapkit._internal.typed_times import moment_of
from snapkit.cli.app import App
from snapkit.cli.commands import who
from snapkit.cli.commands.fleet import Backups, Store, Workers, catalog_of
from snapkit.cli.inputs import opened_pair
from snapkit.cli.options import File, Identity, Json, Limit, Now, Tables, option
from snapkit.cli.tables import show_frame
from snapkit.errors import SnapshotError
from snapkit.investigate.fleet.catalog import Catalog

_app = App(add_completion=False, rich_markup_mode=None)
View = Literal["archives", "tables", "findings", "clusters", "gaps", "mixed", "went-back", "newest-good"]


def command(name: str) -> Any:
    """Return one of these commands."""
    group: Any = typer.main.get_command(_app)
    return group.commands[name]


def _require_all_read(catalog: Catalog) -> None:
    unread = [backup.error for backup in catalog.mine if backup.verdict == "unread"]
    if errors := [*catalog.errors, *unread]:
        raise SnapshotError(errors[0])


@_app.subcommand()
def extract(
    backups: Backups,
    store: Annotated[Path, option("Store the records here, with masked secrets.", "DIR")],
    table: Tables = None,
    workers: Workers = "1",
    identity: Identity = None,
    json_: Json = False,
) -> None:
    """Store the records of backups. `fleet check --store` does this too."""
    with catalog_of(backups, store, workers, None, identity) as catalog:
        statuses = records.extract(catalog, table)
    show_frame(statuses, json_, 0)
    _require_all_read(catalog)


@_app.subcommand()
def anomalies(
    backups: Backups, store: Store = None, workers: Workers = "1", identity: Identity = None, json_: Json = False
) -> None:
    """List jumps in size, tables that only grow, deleted ACL objects and restores. Exits 1 if there are any."""
    with catalog_of(backups, store, workers, None, identity) as catalog:
        events = anomaly_finder.anomalies(catalog)
    short = events[["Created", "Kind", "Message"]].assign(Created=events["Created"].dt.floor("s"))
    show_frame(events if json_ else short, json_, 0, columns="all")
    _require_all_read(catalog)
    if len(events):
        raise typer.Exit(1)


@_app.subcommand()
def show(
    backups: Backups,
    show: Annotated[View, option("The table to print.")] = "archives",
    expected: Annotated[str | None, option("With --show gaps: the interval between backups.", "1h")] = None,
    store: Store = None,
    workers: Workers = "1",
    identity: Identity = None,
    limit: Limit = None,
    json_: Json = False,
) -> None:
    """Print a table about the backups."""
    if expected is not None and show != "gaps":
        raise SnapshotError("--expected only works with --show gaps.", advice="Example: --show gaps --expected 1h")
    with catalog_of(backups, store, workers, None, identity) as catalog:
        if show == "gaps":
            frame = views.gaps(catalog, expected)
        elif show == "findings":
            frame = catalog.findings.rename_axis("Source")
        else:
            view = getattr(views, show.replace("-", "_"))
            frame = view.__get__(catalog) if isinstance(view, property) else view(catalog)
    show_frame(frame, json_, limit)
    _require_all_read(catalog)


@_app.subcommand()
def workload(
    file: File,
    workload: Annotated[str, option("The tasks.", "NAMESPACE/JOB/GROUP/TASK")],
    against: Annotated[str | None, option("Show how the permissions differ in this snapshot.", "FILE")] = None,
    now: Now = None,
    identity: Identity = None,
    json_: Json = False,
) -> None:
    """Show the permissions that policies grant to the tasks of a job."""
    with opened_pair(file, against, identity) as (snapshot, other):
        if other is None:
            who.show_rights(snapshot, ("workload", workload), moment_of(now), json_)
        else:
            who.show_changes(*who.in_order(other, snapshot), [("workload", workload)], json_)
