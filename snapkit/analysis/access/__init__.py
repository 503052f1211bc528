"""Resolves ACL permissions: who has them, and who could have performed an action.

A policy has rules. Each rule grants capabilities, such as `submit-job`, to names in a scope, such as the namespaces
`prod-*`. A level, such as `write`, stands for several capabilities.
"""

from functools import partial
from typing import TYPE_CHECKING

from snapkit._compat import moved_submodule

if not TYPE_CHECKING:  # A type checker that sees it accepts every name, also a misspelled one.
    __getattr__ = partial(moved_submodule, __name__)
