"""Rebuilds the methods, results and commands of the first release from today's code.

Only `old_names.py` names these modules, and they are imported on first use.
"""
