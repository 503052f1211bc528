"""Restores a live cluster (preflight checks, plan, apply, journal), and recovers individual objects.

This is a package. The function to call is `snapkit.plan_restore()`, followed by `snapkit.apply_restore()`.
"""

from functools import partial
from typing import TYPE_CHECKING

from snapkit._compat import moved_submodule

if not TYPE_CHECKING:  # A type checker that sees it accepts every name, also a misspelled one.
    __getattr__ = partial(moved_submodule, __name__)
