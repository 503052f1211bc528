"""Determines the health of a cluster's jobs and nodes, with a reason for each."""

from functools import partial
from typing import TYPE_CHECKING

from snapkit._compat import moved_submodule

if not TYPE_CHECKING:  # A type checker that sees it accepts every name, also a misspelled one.
    __getattr__ = partial(moved_submodule, __name__)
