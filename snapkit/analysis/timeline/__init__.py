"""Builds a timeline of a cluster from one or more snapshots.

If a record has a time, the event gets it. If it has only a Raft index, the event gets an earliest and a latest time,
which `actions.clock` estimates from other records. Each action of `actions.ledger` is one of these events, so a
list of actions is a selection from the timeline.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import ExitStack
from fnmatch import fnmatchcase
from pathlib import Path
from typing import TYPE_CHECKING, Any

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.csv
import pyarrow.parquet

from snapkit.analysis.actions import Action, author_of, find_actions, names_of_tokens, summary
from snapkit.analysis.actions.clock import NAT, Clock, times
from snapkit.analysis.records.one_cluster import require_one_cluster
from snapkit.analysis.timeline.action_events import with_actions
from snapkit.analysis.timeline.events import Event, events_of
from snapkit.archive import Progress, Source
from snapkit.errors import SnapshotError
from snapkit.files import publish, refuse_existing, temporary_name
from snapkit.parameters import normalize_arguments
from snapkit.progress import with_progress
from snapkit.report.dataframe import STR
from snapkit.report.frames import KEY_TEXT, own_frame
from snapkit.report.spreadsheets import sanitize_table
from snapkit.report.text import printable_json, told_apart
from snapkit.snapshot import Snapshot, enter_series
from snapkit.snapshot.ids import job_of_run

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from snapkit.analysis.log import Log


@with_progress("Building the timeline")
@normalize_arguments
def timeline(
    *sources: Source | Snapshot, log: Log | None = None, clock: Clock | None = None, progress: Progress | None = None
) -> pd.DataFrame:
    """Build the timeline of a cluster from one or more of its snapshots.

    Several snapshots give more exact times. They also show deletions: records that are missing in the next snapshot.
    For a salvaged snapshot no deletions are reported, because its missing records may have been in the damaged parts.

    Args:
        sources: Anything that `snapkit.open()` takes, or open snapshots, in any order.
        log: The Raft log of one of its servers, from `snapkit.open_log()`. It adds writes, exact times and authors.
        clock: The clock that estimates the times of Raft indexes. By default it is built from all given snapshots.
        progress: Called with the bytes read so far and the total while files are opened, then with steps of the work.

    Returns:
        One row for each event, in order of time. Events without a time are placed by their index. Expiry times may be
        in the future. The columns:

        - Time (datetime64[ns, UTC]): when it happened; NaT if unknown.
        - TimeEarliest, TimeLatest (datetime64[ns, UTC]): the bounds of an unknown time, NaT if there is no bound. If
          Time is known, both are the same as Time.
        - Kind (str): one word, such as `job.submitted`.
        - Table (str), Key (object; a tuple): the record with the event; the key is () if unknown.
        - Namespace, Job, Node (str): the job's namespace and ID, and the node's ID.
        - Message (str): one sentence.
        - Index (UInt64): the Raft index of the write. That of a deleted record is the highest possible one, and Message
          also has the lowest. It is missing if several deletions could be the last write to the table.
        - Token (str): the AccessorID of the token that was used. Without a log, only registrations of job versions
          and the last request to drain a node can have one, and only if the attribution is certain.
        - Action, Summary (str): as in `actions()` and `history()`, each of whose rows is one event. Missing for other
          events, like the next two columns.
        - Author (str): the name of the token, `Nomad` or `unknown`.
        - Object (str): the object of the action as `history()` takes it, such as `jobs/shop/web`.

    Raises:
        SnapshotError: There is no source, one can't be opened or read, or they are from different clusters.
    """
    if not sources:
        raise SnapshotError("timeline() needs at least one snapshot.")
    with ExitStack() as stack:
        snapshots = enter_series(stack, sources, progress=progress)
        return dated_events(snapshots, log=log, clock=clock, progress=progress)


def dated_events(
    snapshots: Sequence[Snapshot],
    max_messages: int | None = None,
    *,
    log: Log | None = None,
    only_actions: bool = False,
    clock: Clock | None = None,
    progress: Progress | None = None,
) -> pd.DataFrame:
    """Return the timeline of open snapshots.

    With `max_messages`, only that many rows at the end have a Message. With `only_actions`, it has only the rows of
    `actions()`, in their order, which is much faster. These have the table and the key of their object.
    """
    ordered = sorted(snapshots, key=lambda each: (each.meta.index or 0, getattr(each.meta.created, "value", 0)))
    require_one_cluster(ordered, log)
    events = [] if only_actions else events_of(ordered, progress)
    tokens = names_of_tokens(ordered, log)
    events = with_actions(events, find_actions(ordered, log, routine=not only_actions), tokens)
    return _date(events, clock or Clock.of(*ordered), max_messages, tokens, in_order=only_actions)


def _date(
    events: Sequence[Event],
    clock: Clock,
    max_messages: int | None,
    tokens: Mapping[str, str],
    *,
    in_order: bool = False,
) -> pd.DataFrame:
    """Return the timeline of some events, with times or time ranges from the clock.

    With `in_order`, the events keep their order.
    """
    timestamps, indexes = _times_and_indexes(events, clock)
    exact = timestamps != NAT
    # A deletion or restore happened between two indexes, such as 100 and 200, those of two snapshots. Other events have
    # one index, which is both bounds.
    bounds = [event.between or (index, index) for event, index in zip(events, indexes.tolist(), strict=True)]
    since, until = np.array(bounds, np.uint64).reshape(-1, 2).T
    earliest, latest = clock.windows(since, until)
    # An event without a time is placed by the last known time up to its index. If only its bounds are known, this is
    # the time of the first snapshot, which is later than write 100.
    last_known = clock.last_known(np.where(indexes > 0, indexes, since), after=(indexes == 0) & (since < until))
    order = np.lexsort((until, np.where(exact, timestamps, last_known)))
    if in_order:
        order = np.arange(len(events))
    messages: list[str | None] = [None] * len(events)
    for position in order[::-1][:max_messages].tolist():
        messages[position] = events[position].message
    frame = pd.DataFrame(
        {
            "Time": times(timestamps),
            "TimeEarliest": times(np.where(exact, timestamps, earliest)),
            "TimeLatest": times(np.where(exact, timestamps, latest)),
            "Kind": pd.array([event.kind for event in events], dtype=STR),
            "Table": pd.array([event.table for event in events], dtype=STR),
            "Key": pd.Series([event.key for event in events], dtype="object"),
            "Namespace": pd.array([event.namespace for event in events], dtype=STR),
            "Job": pd.array([event.job for event in events], dtype=STR),
            "Node": pd.array([event.node for event in events], dtype=STR),
            "Message": pd.array(messages, dtype=STR),
            "Index": pd.array([index or None for index in indexes.tolist()], dtype="UInt64"),
            "Token": pd.array([event.token for event in events], dtype=STR),
        }
    )
    frame = own_frame(frame.iloc[order].reset_index(drop=True))
    return frame.assign(**_action_columns([events[position].action for position in order.tolist()], tokens))


def _action_columns(actions: Sequence[Action | None], tokens: Mapping[str, str]) -> dict[str, Any]:
    """Return the columns that describe the action of each event."""
    authors = told_apart(tokens)
    columns = {
        "Action": [action and action.action.value for action in actions],
        "Summary": [action and summary(action, authors) for action in actions],
        "Author": [action and author_of(action, authors) for action in actions],
        "Object": [action and "/".join((action.table, *map(str, action.key))) for action in actions],
    }
    return {name: pd.array(values, dtype=STR) for name, values in columns.items()}


def _times_and_indexes(events: Sequence[Event], clock: Clock) -> tuple[NDArray[np.int64], NDArray[np.uint64]]:
    """Return the time of each event, or `NAT`, and its index, or 0.

    If the index and the time contradict the clock, the uncertain one of the two is dropped.
    """
    timestamps = np.array([NAT if event.time is None else event.time for event in events], np.int64)
    indexes = np.array([event.index for event in events], np.uint64)
    time_is_uncertain = np.array([event.time_may_be_older for event in events], bool)
    index_is_uncertain = np.array([event.index_may_be_later for event in events], bool)
    contradicts = (indexes > 0) & (timestamps != NAT) & ~clock.agrees(indexes, timestamps)
    timestamps[contradicts & time_is_uncertain] = NAT
    indexes[contradicts & index_is_uncertain] = 0
    return timestamps, indexes


# -- selecting, formatting and writing events


def select(
    frame: pd.DataFrame,
    *,
    kinds: Sequence[str] = (),
    tables: Sequence[str] = (),
    jobs: Sequence[str] = (),
    nodes: Sequence[str] = (),
    since: pd.Timestamp | None = None,
    until: pd.Timestamp | None = None,
) -> pd.DataFrame:
    """Return the events that meet all given conditions.

    Args:
        frame: The result of `timeline()`.
        kinds: Kinds, or their prefixes, such as `acl_token`. `*` and `?` work.
        tables: Tables. An action is also in the table of its object: a new version of a job is in `jobs`.
        jobs: IDs of jobs, also with their namespace. `*` and `?` work. The start of a run also belongs to its job.
        nodes: Node IDs or ID prefixes.
        since: Only events that happened, or may have happened, at this time or later.
        until: Only events that happened, or may have happened, at this time or earlier.
    """
    if kinds:
        words = [(kind, kind.split(".")[0]) for kind in frame["Kind"]]
        frame = frame.loc[[any(fnmatchcase(word, kind) for kind in kinds for word in each) for each in words]]
    if tables:
        frame = frame[frame["Table"].isin(tables) | _objects(frame).str.replace("/.*", "", regex=True).isin(tables)]
    if jobs:
        names = zip(frame["Namespace"].fillna(""), frame["Job"].fillna(""), strict=True)
        is_selected = [
            matches_job(jobs, namespace, job) or (bool(name) and matches_job(jobs, namespace, job_of_run(job)))
            for (namespace, job), name in zip(names, _objects(frame), strict=True)
        ]
        frame = frame.loc[is_selected]
    if nodes:
        frame = frame[frame["Node"].fillna("").str.startswith(tuple(nodes))]
    if since is not None:
        frame = frame[frame["TimeLatest"].isna() | (frame["TimeLatest"] >= since)]
    if until is not None:
        frame = frame[frame["TimeEarliest"].isna() | (frame["TimeEarliest"] <= until)]
    return frame.reset_index(drop=True)


def _objects(frame: pd.DataFrame) -> pd.Series[str]:
    """Return the column Object, with "" for events that are no action. A stored timeline may lack it."""
    if "Object" in frame:
        return frame["Object"].fillna("")
    return pd.Series("", index=frame.index, dtype=STR)


def matches_job(patterns: Iterable[str], namespace: str, job: str) -> bool:
    """Whether one of some patterns, such as `web*` or `shop/web`, matches a job."""
    return any(fnmatchcase(name, pattern) for pattern in patterns for name in (job, f"{namespace}/{job}"))


def format_time_range(
    event: Mapping[Any, Any],
    format_time: Callable[[pd.Timestamp], str],
    format_range: Callable[[pd.Timestamp, pd.Timestamp], str],
) -> str:
    """Return the time of an event as text: a time, a range, or `before` or `after` a time."""
    if pd.notna(event["Time"]):
        return format_time(event["Time"])
    earliest, latest = event["TimeEarliest"], event["TimeLatest"]
    if pd.isna(earliest):
        if pd.notna(latest):
            return f"before {format_time(latest)}"
        return "unknown"
    if pd.isna(latest):
        return f"after {format_time(earliest)}"
    return format_range(earliest, latest)


@normalize_arguments
def write(frame: pd.DataFrame, target: str | Path, *, format: str | None = None, overwrite: bool = False) -> None:
    """Write a timeline atomically to a file with permissions 0600.

    CSV and JSON lines begin with the columns that Timesketch needs, and Parquet has the columns of `timeline()`:

    - `message`: the event's message.
    - `datetime` (ISO 8601, UTC): when it happened. If that is unknown, the earliest time, else the latest, else 1970.
    - `timestamp_desc`: which of these times it is.

    Keys are lists of strings.

    Args:
        frame: The result of `timeline()`, or some rows of it.
        target: The file.
        format: `csv`, `jsonl` or `parquet`. The default is the target's suffix.
        overwrite: Whether to replace an existing file.

    Raises:
        TargetExistsError: The target exists.
        SnapshotError: The format is unknown, or the directory is not writable.
    """
    target = Path(target)
    file_format = format or _FORMATS.get(target.suffix.lower(), target.suffix)
    if file_format not in _FORMATS.values():
        advice = f"Use one of: {', '.join(dict.fromkeys(_FORMATS.values()))}"
        raise SnapshotError(f"A timeline can't be written as {file_format!r}.", str(target), advice)
    refuse_existing(target, overwrite)
    with temporary_name(target) as temporary:
        if file_format == "parquet":
            pyarrow.parquet.write_table(_arrow(frame), temporary)
        elif file_format == "csv":
            _write_csv(_for_timesketch(frame), temporary)
        else:
            _write_jsonl(_for_timesketch(frame), temporary)
        publish(temporary, target, overwrite)


#: A file's suffix -> its format.
_FORMATS = {".csv": "csv", ".jsonl": "jsonl", ".ndjson": "jsonl", ".parquet": "parquet"}
#: The columns that can give the time for Timesketch, in order of preference -> the text for `timestamp_desc`.
_TIME_DESCRIPTIONS = {"Time": "Event Time", "TimeEarliest": "Start of Window", "TimeLatest": "End of Window"}


def _for_timesketch(frame: pd.DataFrame) -> pa.Table:
    """Return a timeline with the columns that Timesketch needs first."""
    events = _arrow(frame)
    timestamps = pc.coalesce(*(events[name] for name in _TIME_DESCRIPTIONS), pa.scalar(0, pa.timestamp("ns", "UTC")))
    descriptions = [
        pc.if_else(pc.is_valid(events[name]), meaning, None) for name, meaning in _TIME_DESCRIPTIONS.items()
    ]
    head = {
        "message": events["Message"],
        "datetime": pc.strftime(pc.cast(timestamps, pa.timestamp("us", "UTC"), safe=False), "%Y-%m-%dT%H:%M:%S+00:00"),
        "timestamp_desc": pc.coalesce(*descriptions, "Not Known"),
    }
    rest = {name: events[name] for name in events.column_names if name != "Message"}
    formatted_times = {name: pc.strftime(events[name], "%Y-%m-%dT%H:%M:%SZ") for name in _TIME_DESCRIPTIONS}
    return pa.table(head | rest | formatted_times)


def _arrow(frame: pd.DataFrame) -> pa.Table:
    """Return a timeline as an Arrow table, with its keys as lists of strings."""
    keys = pa.array([[str(part) for part in key] for key in frame["Key"]], pa.list_(pa.string()))
    events = pa.Table.from_pandas(frame.drop(columns=["Key", KEY_TEXT], errors="ignore"), preserve_index=False)
    return events.add_column(list(frame.columns).index("Key"), "Key", keys)


def _write_csv(events: pa.Table, path: Path) -> None:
    keys = pa.array([json.dumps(key, ensure_ascii=False) for key in events["Key"].to_pylist()], pa.large_string())
    events = events.set_column(events.column_names.index("Key"), "Key", keys)
    pyarrow.csv.write_csv(sanitize_table(events), path)


def _write_jsonl(events: pa.Table, path: Path) -> None:
    with path.open("w", encoding="utf-8") as file:
        for batch in events.to_batches(max_chunksize=10_000):
            file.writelines(printable_json(row) + "\n" for row in batch.to_pylist())
