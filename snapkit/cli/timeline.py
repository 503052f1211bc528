"""The command `timeline`: what happened, and when."""

from __future__ import annotations

import sys
from glob import has_magic
from pathlib import Path
from textwrap import wrap
from typing import TYPE_CHECKING, Annotated, Any, Literal, NamedTuple

from snapkit.cli.app import app
from snapkit.cli.inputs import end_of, moment_of, note_missing, opened_all, opened_log, require_free
from snapkit.cli.options import FILE, Identity, Json, Limit, Output, Overwrite, RaftLog, Tables, argument, option
from snapkit.cli.output import cell, echo, note, print_result, width
from snapkit.cli.tables import count_summary, draw, draw_actions, row_limit, show_frame
from snapkit.errors import SnapshotError, as_sentence, suggest
from snapkit.report.text import counted

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from datetime import datetime

    import pandas as pd

    from snapkit.analysis.actions import Action, ActionTimes
    from snapkit.analysis.log import Log
    from snapkit.snapshot import Snapshot


NARROW = 110  # a narrower terminal has no space for a message column


class Filters(NamedTuple):
    """Event filters. An empty filter matches all events."""

    kinds: Sequence[str]
    tables: Sequence[str]
    jobs: Sequence[str]
    nodes: Sequence[str]
    since: datetime | None
    until: datetime | None


@app.subcommand(
    "timeline tuesday.snap wednesday.snap --table acl_policies",
    "timeline 'backups/*.snap' --job web --since 2026-11-24",
    "timeline wednesday.snap thursday.snap -o timeline.jsonl",
)
def timeline(
    files: Annotated[list[str], argument(f"Snapshots of one cluster, in any order. {FILE}", "FILE")],
    kind: Annotated[list[str] | None, option("Only this kind, such as job.submitted, job or 'acl_*'.")] = None,
    table: Tables = None,
    job: Annotated[list[str] | None, option("Only this job, such as web or 'web*'.")] = None,
    node: Annotated[list[str] | None, option("Only this node: its name, ID or ID prefix.")] = None,
    since: Annotated[str | None, option("Only events that may be at or after this time (UTC).", "TIME")] = None,
    until: Annotated[str | None, option("Only events that may be at or before this time (UTC).", "TIME")] = None,
    log: RaftLog = None,
    all_: Annotated[bool, option("Include system events: evaluations, allocations, tasks.")] = False,
    limit: Limit = None,
    output: Output = None,
    format_: Annotated[
        Literal["csv", "jsonl", "parquet"] | None,
        option("The format. Default: from the extension. .svg and .png are charts, csv and jsonl are for Timesketch."),
    ] = None,
    overwrite: Overwrite = False,
    identity: Identity = None,
    json_: Json = False,
) -> None:
    """Show user actions in chronological order (UTC).

    More snapshots narrow the time windows and show what was deleted. --all, --kind, --json and --output give every
    event with a timestamp. --kind, --table, --job and --node may be repeated.
    """
    if format_ is not None and output is None:
        raise SnapshotError("--format requires --output.", advice="Add --output FILE, or use --json.")
    require_free(overwrite, output, inputs=files)
    filters = Filters(kind or (), table or (), job or (), node or (), moment_of(since), end_of(until))
    with opened_all(files, identity) as snapshots, opened_log(log, snapshots) as raft_log:
        for name in filters.tables:
            snapshots[0].records(name)  # raises if there is no such stored table
        if not (all_ or kind or json_ or output is not None):
            from snapkit.analysis.actions import ActionTimes

            times = ActionTimes(snapshots)
            done = _actions(snapshots, raft_log, times, filters)
            shown = done[: row_limit(limit) or None]
            draw_actions(shown, snapshots, raft_log, times, in_order=True)
            echo(f"{count_summary(len(done), 'action', len(shown))}; --all includes system events")
            return
        events = _events(snapshots, filters)
    if log is not None:
        note("--log is ignored: only the list of actions uses it. Remove --all, --kind, --json and --output.")
    if output is not None:
        _write(events.head(limit or len(events)), output, format_, overwrite, json_)
    elif json_:
        show_frame(events, True, limit)
    else:
        _show(events, row_limit(limit))


def _actions(snapshots: Sequence[Snapshot], log: Log | None, times: ActionTimes, filters: Filters) -> list[Action]:
    """Return the user actions that match all filters."""
    from snapkit.analysis.actions import find_actions

    actions = find_actions(snapshots, log)
    if not any(filters):
        return actions
    from snapkit.analysis.timeline import matches_job

    if filters.jobs:
        actions = [action for action in actions if action.table == "jobs" and action.key]
        names_of_jobs = sorted({str(action.key[-1]) for action in actions})
        actions = [action for action in actions if matches_job(filters.jobs, *map(str, action.key))]
        for job in filters.jobs:
            if not any(matches_job([job], *map(str, action.key)) for action in actions):
                similar = suggest(job.strip("/ "), names_of_jobs) if job not in names_of_jobs else ""
                note(f"No user actions for job {job}. {as_sentence(similar)}".rstrip())
    if filters.nodes:
        names = _names_of_nodes(snapshots)
        ids = _node_ids(filters.nodes, names)
        for id_ in ids:
            if not any(known.startswith(id_) for known in names):
                note_missing("node", id_, set(names.values()))
        actions = [action for action in actions if action.table == "nodes" and action.key]
        actions = [action for action in actions if str(action.key[0]).startswith(tuple(ids))]
    if filters.tables:
        actions = [action for action in actions if action.table in filters.tables]
    if filters.since or filters.until:
        windows = zip(actions, times.windows(actions), strict=True)
        actions = [action for action, window in windows if _may_be_between(filters.since, filters.until, *window)]
    return actions


def _may_be_between(since: datetime | None, until: datetime | None, earliest: int | None, latest: int | None) -> bool:
    """Whether something may have happened between two times.

    `earliest` and `latest` are its time bounds in Unix nanoseconds; None if unknown.
    """
    import pandas as pd

    is_before = since and latest is not None and pd.Timestamp(latest, tz="UTC") < since
    is_after = until and earliest is not None and pd.Timestamp(earliest, tz="UTC") > until
    return not (is_before or is_after)


def _names_of_nodes(snapshots: Sequence[Snapshot]) -> dict[str, str]:
    fields = dict.fromkeys(("ID", "Name"))
    return {str(node["ID"]): str(node["Name"]) for s in snapshots for node in s.objects("nodes", fields)}


def _node_ids(nodes: Sequence[str], names: Mapping[str, str]) -> list[str]:
    """Return the IDs of nodes. Each node is given by its name, ID or ID prefix.

    If `client1` has the ID `21d5be79-…`, both `client1` and `21d5` give this ID. A value that matches no node, such
    as `clien`, is returned unchanged: names must be complete. It may be the ID of a deleted node in an event.
    """
    from snapkit.snapshot.ids import resolve_prefix

    ids: list[str] = []
    for node in nodes:
        named = [id_ for id_, name in names.items() if name == node]
        ids += named or resolve_prefix((node,), [(id_,) for id_ in names], "table nodes")
    return ids


def _events(snapshots: Sequence[Snapshot], filters: Filters) -> pd.DataFrame:
    """Return the events that match all filters."""
    from snapkit.analysis.actions.clock import Clock
    from snapkit.analysis.timeline import select
    from snapkit.analysis.timeline import timeline as timeline_of

    clock = Clock.of(*snapshots)
    events = timeline_of(*snapshots, clock=clock)
    notes = [clock.note]
    ids: list[str] = []
    if filters.nodes:
        names = _names_of_nodes(snapshots)
        ids = _node_ids(filters.nodes, names)
        known = {*names, *events["Node"].dropna()}
        notes += [f"No snapshot has the node {id_}." for id_ in ids if not any(k.startswith(id_) for k in known)]
    jobs = {name for ns, job in zip(events["Namespace"], events["Job"], strict=True) for name in (job, f"{ns}/{job}")}
    notes += [f"No snapshot has the job {job}." for job in filters.jobs if not has_magic(job) and job not in jobs]
    kinds = sorted(set(events["Kind"]))
    kinds_and_groups = {*kinds, *(kind.split(".")[0] for kind in kinds)}  # `job` is the group of `job.submitted`
    for kind in filters.kinds:
        if not has_magic(kind) and kind not in kinds_and_groups:
            notes.append(f"There are no events of the kind {kind}. {as_sentence(suggest(kind, kinds))}")
    note(*filter(None, notes))
    return select(events, **filters._replace(nodes=ids)._asdict())


def _write(events: pd.DataFrame, output: Path, fmt: str | None, overwrite: bool, json_: bool) -> None:
    from snapkit.analysis.timeline import write
    from snapkit.charts.chart import IMAGE_SUFFIXES
    from snapkit.charts.frames import timeline_chart

    if fmt is None and output.suffix.lower() in IMAGE_SUFFIXES:
        timeline_chart(events).save(output, overwrite=overwrite)
    else:
        write(events, output, format=fmt, overwrite=overwrite)
    print_result(json_, {"Path": str(output), "Events": len(events)}, f"{output}: {counted(len(events), 'event')}")


def _show(events: pd.DataFrame, limit: int) -> None:
    shown = events[: limit or None]
    narrow = sys.stdout.isatty() and width() < NARROW
    rows = []
    for event in shown.to_dict("records"):
        index = str(event["Index"] or "")
        when, what = _when(event), cell(event["Message"])
        if narrow:
            echo(f"{when}  {event['Kind']}{f'  index {index}' if index else ''}")
            indent = " " * 4
            echo(*wrap(what, max(width(), 20), initial_indent=indent, subsequent_indent=indent))
        else:
            rows.append((when, event["Kind"], what, index))
    draw(("When (UTC)", "Kind", "What", "Index"), rows, right=(3,))
    echo(count_summary(len(events), "event", len(shown)))


def _when(event: Mapping[Any, Any]) -> str:
    """Format the time of an event to the millisecond: a timestamp, or a time range."""
    from snapkit.analysis.timeline import format_time_range

    def shown(moment: pd.Timestamp) -> str:
        return str(moment.tz_localize(None).isoformat(" ", "milliseconds"))

    def between(earliest: pd.Timestamp, latest: pd.Timestamp) -> str:
        if earliest.date() == latest.date():
            return f"{shown(earliest)} to {shown(latest).partition(' ')[2]}"  # the same day is not repeated
        return f"{shown(earliest)} to {shown(latest)}"

    return format_time_range(event, shown, between)
