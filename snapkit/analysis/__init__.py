"""Derives the facts that several features need: job health, permissions, actions, events and sizes."""

from functools import partial

from snapkit._compat import moved_submodule

__getattr__ = partial(moved_submodule, __name__)
