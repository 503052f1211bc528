"""Keeps Python's cyclic garbage collector out of the way of bulk decoding, and Arrow within a memory limit."""

from __future__ import annotations

import gc
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager

THRESHOLD = 50_000  # new objects that start a collection. Python's default is at most 2,000


@contextmanager
def gc_paused() -> Iterator[None]:
    """Pause the collector. Decoded records have no reference cycles, so it would traverse them and free nothing."""
    if not gc.isenabled():  # the caller or another thread paused it, and will resume it
        yield
        return
    gc.disable()
    try:
        yield
    finally:
        gc.enable()


@contextmanager
def gc_relaxed() -> Iterator[None]:
    """Collect less often in a block, and restore the caller's setting. snapkit creates many objects, and few cycles."""
    before = gc.get_threshold()[0]
    if not 0 < before < THRESHOLD:  # 0 disables the collector. An outer call or another thread may have raised it
        yield
        return
    gc.set_threshold(THRESHOLD)
    try:
        yield
    finally:
        gc.set_threshold(before)


def fit_arrow_into_limit() -> None:
    """Under `ulimit -d` or `ulimit -v`, let Arrow use the system's allocator. Arrow reads that when it is imported.

    Its own allocator is faster, but reserves 1 GiB at once, which such a limit counts.
    """
    if sys.platform != "win32":
        import resource

        limits = (resource.getrlimit(kind)[0] for kind in (resource.RLIMIT_DATA, resource.RLIMIT_AS))
        if any(limit != resource.RLIM_INFINITY for limit in limits):
            os.environ.setdefault("ARROW_DEFAULT_MEMORY_POOL", "system")
