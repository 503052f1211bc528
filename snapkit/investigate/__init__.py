"""Answers for an investigation: why a job is down, what is suspicious, and what many backups show."""

from functools import partial

from snapkit._compat import moved_submodule

__getattr__ = partial(moved_submodule, __name__)
