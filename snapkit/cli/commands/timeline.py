"""The command `timeline`: what happened, and when."""

from __future__ import annotations

import sys
from glob import has_magic
from pathlib import Path
from textwrap import wrap
from typing import TYPE_CHECKING, Annotated, Any, Literal, NamedTuple

from snapkit._internal.display.text import counted
from snapkit._internal.typed_times import moment_of
from snapkit.cli.app import app
from snapkit.cli.inputs import end_of, note_missing, opened_series, require_free
from snapkit.cli.options import FILE, Identity, Json, Limit, Output, Overwrite, RaftLog, Tables, argument, option
from snapkit.cli.output import cell, echo, footer, is_screen, note, print_result, width
from snapkit.cli.tables import count_summary, draw, show_frame, shown_events, with_details
from snapkit.errors import SnapshotError, as_sentence, suggest

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from datetime import datetime

    import pandas as pd

    from snapkit.analysis.actions import Series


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
    job: Annotated[list[str] | None, option("Only this job and its runs, such as web or 'web*'.")] = None,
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

    More snapshots narrow the time windows and show what was deleted. --all, --kind, --json and --output add all
    other events. --kind, --table, --job and --node may be repeated.
    """
    from snapkit.analysis.log import require_complete

    if format_ is not None and output is None:
        raise SnapshotError("--format requires --output.", advice="Add --output FILE, or use --json.")
    require_free(overwrite, output, inputs=files)
    filters = Filters(kind or (), table or (), job or (), node or (), moment_of(since), end_of(until))
    with opened_series(files, log, identity) as series:
        for name in filters.tables:
            series[0].records(name)  # raises if there is no such stored table
        only_actions = not (all_ or kind or json_ or output is not None)
        if only_actions and not any(filters):
            _show_all_actions(series, shown_events(limit))
            require_complete(series.log)
            return
        is_for_screen = output is None and not json_ and is_screen()
        events = _filtered_events(series, filters, only_actions, is_for_screen=is_for_screen)
    if output is not None:
        _write(events.head(limit or len(events)), output, format_, overwrite, json_)
    elif json_:
        show_frame(events, True, limit)
    elif only_actions:
        _show_actions(events, shown_events(limit))
    else:
        _show(events, shown_events(limit))
    require_complete(series.log)


def _filtered_events(series: Series, filters: Filters, only_actions: bool, *, is_for_screen: bool) -> pd.DataFrame:
    """Return the events that match all filters, and print a note for each filter that matches nothing."""
    from snapkit._internal.progress import phase
    from snapkit.analysis.actions import ActionText
    from snapkit.analysis.actions.clock import Clock
    from snapkit.analysis.records.names import names_in
    from snapkit.analysis.timeline import dated_events, select
    from snapkit.snapshot.ids import keys_named

    clock = Clock.of(*series)
    lay_out = ActionText.__str__ if is_for_screen else ActionText.one_line
    with phase("Building the timeline"):
        events = dated_events(series, only_actions=only_actions, clock=clock, lay_out=lay_out)
    if not only_actions and clock.note:
        note(clock.note)
    ids: list[str] = []
    if filters.nodes:
        names: dict[tuple[str, ...], set[str]] = {(id_,): set() for id_ in events["Node"].dropna()}
        names |= {(id_,): {name} for id_, name in events[["Node", "NodeName"]].dropna().to_numpy()}
        names |= names_in("nodes", series, series.log)
        for node in filters.nodes:
            found = [id_ for (id_,) in keys_named("nodes", (node,), names)]
            if not found:
                note_missing("node", node, set[str]().union(*names.values()))
            ids += found or [node]
    _note_unknown_jobs(events, filters.jobs, "No user actions for job" if only_actions else "No snapshot has the job")
    kinds = sorted(set(events["Kind"]))
    kinds_and_groups = {*kinds, *(kind.split(".")[0] for kind in kinds)}  # `job` is the group of `job.submitted`
    for kind in filters.kinds:
        if not has_magic(kind) and kind not in kinds_and_groups:
            note(f"There are no events of the kind {kind}. {as_sentence(suggest(kind, kinds))}")
    return select(events, **filters._replace(nodes=ids)._asdict())


def _note_unknown_jobs(events: pd.DataFrame, patterns: Sequence[str], text: str) -> None:
    from snapkit.analysis.timeline import matches_job

    if not patterns:
        return
    jobs = set(events[["Namespace", "Job"]].dropna().itertuples(index=False, name=None))
    for pattern in patterns:
        if not any(matches_job([pattern], *job) for job in jobs):
            similar = suggest(pattern.strip("/ "), sorted({job for _, job in jobs}))
            note(f"{text} {pattern}. {as_sentence(similar)}".rstrip())


def _write(events: pd.DataFrame, output: Path, fmt: str | None, overwrite: bool, json_: bool) -> None:
    from snapkit.analysis.timeline import write
    from snapkit.investigate.charts.chart import IMAGE_SUFFIXES
    from snapkit.investigate.charts.frames import timeline_chart

    if fmt is None and output.suffix.lower() in IMAGE_SUFFIXES:
        timeline_chart(events).save(output, overwrite=overwrite)
    else:
        write(events, output, format=fmt, overwrite=overwrite)
    print_result(json_, {"Path": str(output), "Events": len(events)}, f"{output}: {counted(len(events), 'event')}")


def _show_all_actions(series: Series, part: slice) -> None:
    """Print the actions without a DataFrame, because importing pandas takes longer than the rest."""
    from snapkit.analysis.actions import author_of
    from snapkit.analysis.actions.ledger import ledger

    actions = ledger(series)
    shown = actions[part]
    rows = []
    for action, when in zip(shown, series.times.describe(shown), strict=True):
        text = series.formatter().format(action)
        rows.append((when, author_of(action, series.distinct_tokens), str(text) if is_screen() else text.one_line()))
    _draw_actions(rows, len(actions))


def _show_actions(events: pd.DataFrame, part: slice) -> None:
    import pandas as pd

    from snapkit.analysis.actions import time_text

    rows = []
    for event in events.iloc[part].to_dict("records"):
        window = (None if pd.isna(event[name]) else event[name].value for name in ("TimeEarliest", "TimeLatest"))
        rows.append((time_text(*window), event["Author"], event["Description"]))
    _draw_actions(rows, len(events))


def _draw_actions(rows: Sequence[tuple[str, str, str]], total: int) -> None:
    draw(("When (UTC)", "Token", "Action"), (line for row in rows for line in with_details(row, 2)))
    footer(f"{count_summary(total, 'action', len(rows), 'the newest')}; --all includes system events")


def _show(events: pd.DataFrame, part: slice) -> None:
    shown = events.iloc[part]
    narrow = sys.stdout.isatty() and width() < NARROW
    rows: list[list[str]] = []
    for event in shown.to_dict("records"):
        index = str(event["Index"] or "")
        when, what = _format_event_time(event), _event_message(event)
        if narrow:
            echo(f"{when}  {event['Kind']}{f'  index {index}' if index else ''}")
            indent = " " * 4
            for line in what.splitlines():
                echo(*wrap(line, max(width(), 20), initial_indent=indent, subsequent_indent=indent))
        else:
            rows += with_details((when, event["Kind"], what, index), 2)
    draw(("When (UTC)", "Kind", "What", "Index"), rows, right=(3,))
    footer(count_summary(len(events), "event", len(shown), "the newest"))


def _event_message(event: Mapping[Any, Any]) -> str:
    """Return the message of an event. For an action, return what the list of actions says, on several lines."""
    from snapkit.snapshot.ids import RUN, UUID

    if not isinstance(event["Description"], str):
        return cell(str(event["Message"]))
    lines = [event["Description"], f"  Author: {cell(event['Author'])}"]
    if RUN.search(str(event["Job"])):  # The action names only the parent job.
        lines.append(f"  Run: {cell(event['Job'])}")
    if event["Kind"].endswith(".deleted") and event["Message"] != event["Description"]:
        lines.append(f"  Evidence: {cell(event['Message'])}")  # It has the range of Raft indexes.
    elif event["Key"] and UUID.fullmatch(str(event["Key"][-1])):
        lines.append(f"  ID: {event['Key'][-1][:8]}")
    return "\n".join(lines)


def _format_event_time(event: Mapping[Any, Any]) -> str:
    """Format the time of an event to the millisecond: a timestamp, or a time range."""
    from snapkit.analysis.timeline import format_time_range

    def shown(moment: pd.Timestamp) -> str:
        return str(moment.tz_localize(None).isoformat(" ", "milliseconds"))

    def between(earliest: pd.Timestamp, latest: pd.Timestamp) -> str:
        if earliest.date() == latest.date():
            return f"{shown(earliest)} to {shown(latest).partition(' ')[2]}"  # the same day is not repeated
        return f"{shown(earliest)} to {shown(latest)}"

    return format_time_range(event, shown, between)
