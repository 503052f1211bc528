"""Reads every column of every table of a snapshot."""

from __future__ import annotations

from collections.abc import Mapping

import snapkit


def all_tables(snap: snapkit.Snapshot) -> Mapping[str, str]:
    return {table: snap.table(table, snap.columns(table), reveal=True).to_csv() for table in snap.tables.index}
