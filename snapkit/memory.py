"""Pauses Python's cyclic garbage collector during bulk decoding."""

from __future__ import annotations

import gc
from collections.abc import Iterator
from contextlib import contextmanager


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
