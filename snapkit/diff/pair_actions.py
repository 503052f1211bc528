"""Finds the user actions between two compared snapshots, but only when they are needed."""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING

from snapkit.analysis.actions import Series, actions
from snapkit.analysis.actions.discarded_backups import discarded
from snapkit.errors import SnapshotError
from snapkit.snapshot import Snapshot

if TYPE_CHECKING:
    import pandas as pd


class PairActions:
    """The actions of a comparison. Finding them takes about as long as the comparison, and needs open snapshots."""

    def __init__(self, a: Snapshot, b: Snapshot, tables: Collection[str] | None, reveal: bool) -> None:
        self._found: tuple[Snapshot, Snapshot] | pd.DataFrame | SnapshotError = a, b
        self._tables = tables
        self._reveal = reveal

    def frame(self) -> pd.DataFrame:
        """Return the result of `Changes.actions`."""
        self()
        if isinstance(self._found, SnapshotError):
            raise self._found
        assert not isinstance(self._found, tuple)
        return self._found.copy()

    def __call__(self) -> None:
        """Find the actions, and let go of the snapshots. An error waits until somebody asks for the actions."""
        if isinstance(self._found, tuple):
            try:
                self._found = self._find(*self._found)
            except SnapshotError as error:
                self._found = error.with_traceback(None)

    def _find(self, a: Snapshot, b: Snapshot) -> pd.DataFrame:
        series = Series([a, b])
        if lost := discarded(series):
            message = f"The actions are unknown, because a restore onto new servers discarded {lost[-1].meta.source}."
            raise SnapshotError(message, "", "`changes.managed` lists the objects that differ.")
        found = actions(series, reveal=self._reveal, between=True)
        return found if self._tables is None else found[found["Table"].isin(self._tables)].reset_index(drop=True)
