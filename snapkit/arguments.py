"""Moved to `parameters.py`."""

from snapkit.parameters import check_arguments as check_arguments
