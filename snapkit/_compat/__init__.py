"""Keeps programs that were written for earlier releases working.

`old_names.py` lists everything that is deprecated. `modules.py`, `library.py` and `options.py` apply that list, and
`adapters/` has the code for changes beyond a rename. `moved_modules.py` lists the old paths of modules.
The rest of snapkit only calls these hooks.
"""

from snapkit._compat.library import with_old_arguments, with_old_attributes
from snapkit._compat.modules import install, with_moved_names
from snapkit._compat.moved_modules import moved_submodule

__all__ = ["install", "moved_submodule", "with_moved_names", "with_old_arguments", "with_old_attributes"]
