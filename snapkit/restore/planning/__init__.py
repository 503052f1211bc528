"""Plans a restore: compares the backup with the live cluster, and predicts the effects. Nothing here writes."""

from functools import partial
from typing import TYPE_CHECKING

from snapkit._compat import moved_submodule

if not TYPE_CHECKING:  # A type checker that sees it accepts every name, also a misspelled one.
    __getattr__ = partial(moved_submodule, __name__)
