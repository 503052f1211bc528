"""Reads the results for a series with a restore: the discarded snapshots, and the report's first screen."""

from __future__ import annotations

from pathlib import Path

import snapkit
from snapkit.analysis.actions.discarded_backups import discarded


def discarded_names(files):
    snapshots = [snapkit.open(file) for file in files]
    names = [Path(snapshot.meta.source).stem for snapshot in discarded(snapshots)]
    for snapshot in snapshots:
        snapshot.close()
    return names


def first_screen(page):
    return page[page.index("<header>") : page.index("</header>")]
