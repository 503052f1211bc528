"""The command `log`: who wrote what, from a server's Raft log."""

from __future__ import annotations

import sys
import time
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

from snapkit._internal.display.dates import format_time
from snapkit._internal.display.details import on_lines, on_one_line
from snapkit._internal.display.text import counted, told_apart
from snapkit._internal.parameters import one_namespace
from snapkit._internal.progress import paused
from snapkit._internal.typed_times import moment_of
from snapkit.cli.app import app
from snapkit.cli.inputs import end_of, note_gaps, note_missing, require_free
from snapkit.cli.options import Json, Limit, Output, Overwrite, Reveal, argument, option
from snapkit.cli.output import cell, footer, is_screen, is_unread, note, print_json, print_result, remark
from snapkit.cli.tables import count_summary, draw, show_frame, shown_events, with_details
from snapkit.errors import SnapshotError

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    import pandas as pd

    from snapkit.analysis.log import Log

FOLLOW_SECONDS = 1.0  # the polling interval


@app.subcommand(
    "log /var/lib/nomad/server",
    "log /var/lib/nomad/server --token svc-backup",
    "log /var/lib/nomad/server --append /var/log/nomad-audit.jsonl",
)
def log(
    source: Annotated[
        str,
        argument(
            "A server's data directory, its raft or wal directory, or raft.db; or an audit log from --append.", "DIR"
        ),
    ],
    snapshots: Annotated[
        list[str] | None, argument("Snapshots of the cluster, for the names of deleted tokens.", "FILE")
    ] = None,
    token: Annotated[list[str] | None, option("Only this token: its name or AccessorID; may be repeated.")] = None,
    namespace: Annotated[str | None, option("Only this namespace.", callback=one_namespace)] = None,
    since: Annotated[str | None, option("Only at this time (UTC) or later.", "TIME")] = None,
    until: Annotated[str | None, option("Only at this time (UTC) or earlier.", "TIME")] = None,
    entry: Annotated[int | None, option("Print this entry in full, as JSON.", "INDEX")] = None,
    all_: Annotated[bool, option("Include writes by Nomad's servers and clients.")] = False,
    recovered: Annotated[bool, option("Include deleted entries that are still on disk.")] = False,
    follow: Annotated[bool, option("Stream new writes until Ctrl-C.")] = False,
    append: Annotated[
        Path | None, option("Append all new writes to this audit log, secrets masked. Ignores filters.", "FILE")
    ] = None,
    limit: Limit = None,
    output: Output = None,
    overwrite: Overwrite = False,
    reveal: Reveal = False,
    json_: Json = False,
) -> None:
    """Show who wrote what, and when, from the Raft log of a server.

    -o writes a timeline for Timesketch (.csv, .jsonl) or .parquet. With --append: exit status 1 if entries are missing.
    Without it: exit status 2 if damage has destroyed entries.
    """
    from snapkit.analysis.log import LIMITS, open_log, require_complete, select
    from snapkit.analysis.log.audit import is_audit_log, read

    if entry is not None and reveal and output is not None:
        advice = "Remove --output. To keep the entry, redirect the output to a private file."
        raise SnapshotError("--entry writes no file, so --reveal would print its secrets.", advice=advice)
    require_free(overwrite, output, inputs=[source, *(snapshots or ())])
    conditions: dict[str, Any] = {"tokens": token or (), "namespace": namespace}
    conditions |= {"since": moment_of(since), "until": end_of(until)}
    if is_audit_log(source):
        if entry is not None or follow or append is not None:
            advice = "Specify a server's data directory."
            raise SnapshotError("--entry, --follow and --append require a Raft log.", source, advice)
        writes, gaps = read(source)
        note(*(f"Entries {first:,} to {last:,} are missing.{_index_jump_note(first, last)}" for first, last in gaps))
        _note_missing(writes, token or (), namespace)
        names = dict(zip(writes["Accessor"], writes["Token"], strict=True))
        _show(select(writes, **conditions), names, limit, output, overwrite, json_)
        return
    if append is not None:
        _append(source, snapshots or (), recovered, append, json_)
        return
    opened = open_log(source, *(snapshots or ()), recovered=recovered)
    with opened:
        note(*opened.notes)
        note_gaps(opened)
        if entry is not None:
            print_json(opened.get(entry, reveal=reveal))
            return
        for each in token or ():
            opened._refuse_secret(each)
        quiet = json_ or output is not None
        lay_out = on_one_line if quiet or not is_screen() else on_lines
        rows = opened._frame(people=not all_, lay_out=lay_out)
        _note_missing(rows, token or (), namespace)
        if not quiet:
            remark(_describe_coverage(opened, rows if all_ else opened.entries))
        _show(select(rows, **conditions), opened.tokens, limit, output, overwrite, json_)
        if not quiet:
            remark(LIMITS)
        while follow and not is_unread():
            with paused():
                time.sleep(FOLLOW_SECONDS)
            last, opened = opened.last, opened.newer()
            rows = opened._frame(people=not all_, lay_out=lay_out)
            rows = select(rows[rows.index > last], **conditions)  # the index is the Raft index
            if len(rows):
                _show(rows, opened.tokens, 0, None, False, json_, has_heading=is_screen())
        require_complete(opened)


def _note_missing(writes: pd.DataFrame, tokens: Sequence[str], namespace: str | None) -> None:
    """Print a note for each token or namespace without writes."""
    from snapkit.analysis.log import namespaces, select
    from snapkit.snapshot.ids import NOT_BY_SECRET, may_be_secret

    names = set(writes["Token"]) - {""}
    for token in tokens:
        if not select(writes, tokens=[token]).empty:
            continue
        if may_be_secret(token):
            note(f"No write has the AccessorID {token:.8}… {NOT_BY_SECRET}")
        else:
            note_missing("write by the token", token, names)
    if namespace is not None:
        note_missing("write in the namespace", namespace, {each for each in namespaces(writes) if each})


def _describe_coverage(opened: Log, entries: pd.DataFrame) -> str:
    times = entries["Time"].dropna()
    period = ""
    if len(times):
        period = f", from {format_time(times.min())} to {format_time(times.max())} UTC"
    return f"This log contains entries {opened.first:,} to {opened.last:,}{period}. {opened.lost_entries}".rstrip()


def _append(source: str, snapshots: Sequence[str], recovered: bool, path: Path, json_: bool) -> None:
    from snapkit.analysis.log import audit, open_log
    from snapkit.analysis.log.other_history import OtherHistoryError

    try:
        opened = open_log(source, *snapshots, recovered=recovered)
    except OtherHistoryError as error:  # The snapshots only add names, and the writes must not wait.
        note(f"The snapshots are not used. {error.message}")
        opened = open_log(source, recovered=recovered)
    with opened:
        note(*opened.notes)
        added, covered = audit._append(opened, path)
    note_gaps(opened, after=covered)  # An earlier run has named the others, and cron would mail them every minute.
    result = {"Path": str(path), "Writes": added.writes, "Missing": added.missing}
    print_result(json_, result, f"{path}: {counted(added.writes, 'write')} added")
    if added.missing is not None and added.missing[0] < opened.first:
        first, last = added.missing[0], opened.first - 1
        lost = f"Nomad compacted entries {first:,} to {last:,} before this run.{_index_jump_note(first, last)}"
        note(f"{lost} Run it more often.", kind="warning")
    if added.missing is not None or opened._stored.lost_end is not None:
        sys.exit(1)


def _index_jump_note(first: int, last: int) -> str:
    from snapkit._internal.raftlog.continuity import is_jump

    return " A restore raised the index in that range, so few of them existed." if is_jump(first, last) else ""


def _show(
    rows: pd.DataFrame,
    names: Mapping[str, str],
    limit: int | None,
    output: Path | None,
    overwrite: bool,
    json_: bool,
    *,
    has_heading: bool = True,
) -> None:
    """Print or write some rows of a log. `names`: the names of all tokens, by AccessorID."""
    if output is not None:
        from snapkit.analysis.log import as_timeline
        from snapkit.analysis.timeline import write

        write(as_timeline(rows), output, overwrite=overwrite)
        print_result(json_, {"Path": str(output), "Writes": len(rows)}, f"{output}: {counted(len(rows), 'write')}")
        return
    if json_:
        show_frame(rows, True, limit)
        return
    shown = rows.iloc[shown_events(limit)]
    names = told_apart(names)
    lines: list[list[str]] = []
    for index, row in zip(shown.index, shown.to_dict("records"), strict=True):
        when = ""
        if row["Time"] == row["Time"]:  # an unknown time (NaT) does not equal itself
            when = format_time(row["Time"])
        who = names.get(row["Accessor"]) or row["Author"]
        if row.get("By") == "server":  # only --all has this column
            who = "(server)"
        what = row.get("Description") or cell(row["Summary"])  # An audit log stores only the Summary.
        first, *details = with_details((when, str(index), who, what), 3)
        if row.get("Recovered"):
            first[3] += " (recovered)"
        lines += [first, *details]
    draw(("When (UTC)", "Entry", "Who", "What") if has_heading else (), lines, right=(1,))
    footer(count_summary(len(rows), "write", len(shown), "the newest"))
