"""Keeps a backup that a fast clock has dated from counting as the newest."""

from __future__ import annotations

import time
from collections.abc import Iterable

from snapkit._internal.frozen_states import Save
from snapkit._internal.time_units import DAY, MILLISECOND


def corrected_times(saves: Iterable[Save]) -> dict[str, int]:
    """Return the misdated backups by path, each with a time in milliseconds that sorts it before those that follow it.

    A backup is misdated if it is more than a day in the future, and its servers have since saved a higher Raft index.
    The time alone proves nothing, because this machine's clock may be slow. Neither does the index, which starts again
    on new or emptied servers.
    """
    tomorrow = time.time_ns() // MILLISECOND + DAY // MILLISECOND
    newest_first = sorted(saves, key=lambda save: save.time, reverse=True)
    present = [save for save in newest_first if save.time < tomorrow]
    corrected = {}
    for save in newest_first[: len(newest_first) - len(present)]:
        for other in present:
            if other.servers.isdisjoint(save.servers):
                continue
            if other.index <= save.index:
                break
            corrected[save.path] = other.time - 1
    return corrected
