"""Implements the methods, results and commands of the first release on top of the current code.

Only `old_names.py` names these modules, and they are imported on first use.
"""
