"""Keeps programs that were written for earlier releases working.

`old_names.py` lists everything that is deprecated. `modules.py`, `library.py` and `options.py` apply that list, and
`adapters/` has the code for changes beyond a rename. The rest of snapkit only calls these hooks.
"""

from snapkit.compat.library import with_old_arguments, with_old_attributes
from snapkit.compat.modules import install, with_moved_names

__all__ = ["install", "with_moved_names", "with_old_arguments", "with_old_attributes"]
