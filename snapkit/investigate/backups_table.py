"""Joins the rows that several backups have in one table into one long DataFrame."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from functools import partial

import pandas as pd

from snapkit._internal.display.frame_layout import layout_of, with_layout
from snapkit._internal.display.frames import TIME, typed_frame
from snapkit._internal.progress import phase
from snapkit.errors import RecordError
from snapkit.snapshot import Snapshot
from snapkit.snapshot.missing_names import column_hint


def long_table(
    backups: Mapping[str, Snapshot], table: str, columns: Sequence[str] | None, *, reveal: bool, metadata: bool
) -> pd.DataFrame:
    """Return the result of `Backups.table()`. `backups` has the snapshots by the names of their files."""
    frames: list[pd.DataFrame] = []
    with phase(f"Reading {table}") as progress:
        for file, snapshot in backups.items():
            progress(len(frames), len(backups))
            try:
                frame = snapshot.table(table, columns, reveal=reveal, metadata=metadata)
            except RecordError as error:
                raise error.at(file) from error
            snapshot._frames.pop(table, None)  # Otherwise, each backup would keep a second copy of its rows.
            keys, layout = [name for name in frame.index.names if name], layout_of(frame)
            frames.append(frame.reset_index(drop=not keys))
    # An empty table can't tell the dtype of a column that has masks or lists in the others.
    rows = pd.concat([frame for frame in frames if len(frame)] or frames[-1:], ignore_index=True)
    origins = typed_frame(
        {"Created": TIME, "File": "str"}, [(snapshot.meta.created, file) for file, snapshot in backups.items()]
    )
    origins = origins.loc[origins.index.repeat(list(map(len, frames)))].reset_index(drop=True)
    result = pd.concat([origins, rows], axis="columns")
    result._column_hint = partial(_column_hint, table)  # type: ignore[attr-defined]
    if layout is None:
        return result
    return with_layout(result, ["Created", *keys, *layout.main], ["File", *layout.secondary], layout.hint)


def _column_hint(table: str, name: str, loaded: Collection[str]) -> str:
    """Return where to find a missing column, with a call that reads all backups."""
    return column_hint(table, name, loaded).replace("snap.table(", "backups.table(")
