"""Builds DataFrames whose columns have fixed dtypes, also without rows."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    import pandas as pd

TIME = "datetime64[ns, UTC]"


def typed_frame(
    columns: Mapping[str, str] | Sequence[str], rows: Iterable[Sequence[Any] | Mapping[str, Any]]
) -> pd.DataFrame:
    """Return rows as a DataFrame. `columns` has the dtype of each column, or only names if all are text."""
    import pandas as pd

    if not isinstance(columns, Mapping):
        columns = dict.fromkeys(columns, "str")
    values = [[row[name] for name in columns] if isinstance(row, Mapping) else row for row in rows]
    by_column = list(zip(*values, strict=True)) or [()] * len(columns)  # without rows
    frame: dict[str, Any] = {}
    for (name, dtype), column in zip(columns.items(), by_column, strict=True):
        if dtype == TIME:
            times: Any = pd.to_datetime(pd.Series(column, dtype="object"), utc=True, errors="coerce")
            frame[name] = times.astype(dtype)
        else:
            frame[name] = pd.Series(column, dtype=dtype)
    return own_frame(pd.DataFrame(frame, columns=list(columns)))


def own_frame(frame: pd.DataFrame) -> pd.DataFrame:
    """Return a DataFrame as snapkit returns all of them. See `snapkit.report.dataframe.DataFrame`."""
    from snapkit.report.dataframe import DataFrame

    return DataFrame(frame)
