"""Keeps programs that were written for earlier releases working.

`old_names.py` lists the deprecated names. The rest of snapkit uses only the hooks below.
"""

from snapkit.compat.old_names import install, with_old_arguments, with_old_attributes

__all__ = ["install", "with_old_arguments", "with_old_attributes"]
