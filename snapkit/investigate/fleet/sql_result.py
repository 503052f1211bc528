"""Converts the result of a query into a DataFrame, with the same types as the tables of a snapshot."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

import pandas as pd
import pyarrow as pa

from snapkit._internal.time_units import DAY
from snapkit.errors import SnapshotError
from snapkit.snapshot.arrow_frames import to_frame


def result_frame(rows: pa.Table) -> pd.DataFrame:
    """Return the result of a query. Its integers are signed, except the hashes in `record_id`.

    Raises:
        SnapshotError: Python has no type for a value, such as the date `infinity`, or a map with lists as keys.
    """
    frame = to_frame(pa.table([pa.nulls(len(rows))] * rows.num_columns, rows.column_names))
    for position, (name, values) in enumerate(zip(rows.column_names, rows.columns, strict=True)):
        try:
            frame.isetitem(position, _cells(name, values))
        except (ValueError, OverflowError, TypeError) as error:
            message = f"The column {name!r:.100} has a value that Python can't represent ({error})."
            raise SnapshotError(message, advice="Select it as text, with ::VARCHAR.") from error
    return frame


def _cells(name: str, values: pa.ChunkedArray) -> Any:
    dtype = values.type
    if pa.types.is_nested(dtype):  # In NumPy's arrays, integers beside a NULL would be floats, and times lack a zone.
        return pd.Series(map(_with_durations, values.to_pylist(maps_as_pydicts="strict")), dtype=object).to_numpy()
    if pa.types.is_interval(dtype):
        return pd.array([_with_durations(value) for value in values.to_pylist()], dtype="timedelta64[ns]")
    if pa.types.is_timestamp(dtype) and dtype.tz is not None:
        try:
            values = values.cast(pa.timestamp("ns", "UTC"))
        except pa.ArrowInvalid:  # a time before 1677 or after 2262
            values.to_pylist()  # This raises an error after the year 9999, where pandas would fail only later.
    elif pa.types.is_string(dtype):
        values = values.cast(pa.large_string())
    elif pa.types.is_dictionary(dtype):  # an ENUM. pandas needs signed codes
        values = values.cast(pa.dictionary(pa.int32(), dtype.value_type, dtype.ordered))
    elif pa.types.is_binary(dtype):
        values = values.cast(pa.large_binary())
    elif pa.types.is_decimal(dtype) and dtype.scale == 0:  # a sum of integers
        with suppress(pa.ArrowInvalid):  # a number above 64 bits
            values = values.cast(pa.int64())
    cells = to_frame(pa.table([values], [name])).iloc[:, 0]
    # Only some hashes fit into Int64, and pandas would combine the two dtypes as floats.
    return (cells.astype("UInt64") if name == "record_id" and dtype == pa.uint64() else cells).array


def _with_durations(value: Any) -> Any:
    """Replace the intervals in a value with durations. A month has 30 days, as in DuckDB."""
    if isinstance(value, pa.MonthDayNano):
        return pd.Timedelta((30 * value.months + value.days) * DAY + value.nanoseconds)
    if isinstance(value, dict):
        return {key: _with_durations(item) for key, item in value.items()}
    return [_with_durations(item) for item in value] if isinstance(value, list) else value
