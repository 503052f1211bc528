"""Writes a timeline as CSV, JSON lines or Parquet."""

from __future__ import annotations

import json
from pathlib import Path

import pandas as pd
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.csv
import pyarrow.parquet

from snapkit._internal.display.frames import KEY_TEXT
from snapkit._internal.display.spreadsheets import sanitize_table
from snapkit._internal.display.text import printable_json
from snapkit._internal.files import publish, temporary_name
from snapkit._internal.parameters import normalize_arguments
from snapkit.archive.outputs import refuse_backup
from snapkit.errors import SnapshotError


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
    refuse_backup(target, overwrite)
    with temporary_name(target) as temporary:
        if file_format == "parquet":
            pyarrow.parquet.write_table(_to_arrow(frame), temporary)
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
    events = _to_arrow(frame)
    timestamps = pc.coalesce(*(events[name] for name in _TIME_DESCRIPTIONS), pa.scalar(0, pa.timestamp("ns", "UTC")))
    descriptions = [
        pc.if_else(pc.is_valid(events[name]), meaning, None) for name, meaning in _TIME_DESCRIPTIONS.items()
    ]
    head = {
        "message": events["Message"],
        "datetime": _iso_times(timestamps, "us", "+00:00"),
        "timestamp_desc": pc.coalesce(*descriptions, "Not Known"),
    }
    rest = {name: events[name] for name in events.column_names if name != "Message"}
    formatted_times = {name: _iso_times(events[name], "ns", "Z") for name in _TIME_DESCRIPTIONS}
    return pa.table(head | rest | formatted_times)


def _iso_times(times: pa.ChunkedArray, unit: str, zone: str) -> pa.ChunkedArray:
    """Return UTC times as text. `strftime()` needs Arrow's database of time zones, which Windows may lack."""
    texts = times.cast(pa.timestamp(unit), safe=False).cast(pa.string())
    return pc.binary_join_element_wise(pc.replace_substring(texts, " ", "T"), zone, "")


def _to_arrow(frame: pd.DataFrame) -> pa.Table:
    """Return a timeline as an Arrow table, with its keys as lists of strings."""
    keys = pa.array([[str(part) for part in key] for key in frame["Key"]], pa.list_(pa.string()))
    events = pa.Table.from_pandas(frame.drop(columns=["Key", KEY_TEXT], errors="ignore"), preserve_index=False)
    return events.add_column(list(frame.columns).index("Key"), "Key", keys)


def _write_csv(events: pa.Table, path: Path) -> None:
    keys = pa.array([json.dumps(key, ensure_ascii=False) for key in events["Key"].to_pylist()], pa.large_string())
    events = events.set_column(events.column_names.index("Key"), "Key", keys)
    pyarrow.csv.write_csv(sanitize_table(events), path)


def _write_jsonl(events: pa.Table, path: Path) -> None:
    with path.open("w", encoding="utf-8", newline="\n") as file:
        for batch in events.to_batches(max_chunksize=10_000):
            file.writelines(printable_json(row) + "\n" for row in batch.to_pylist())
