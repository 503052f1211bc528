"""Charts of a cluster and of DataFrames. Each function returns a `Chart`, which needs matplotlib only to be shown."""

from functools import partial

from snapkit._compat import moved_submodule

__getattr__ = partial(moved_submodule, __name__)
