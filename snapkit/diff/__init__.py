"""Compares snapshots object by object, and lists the history of an object."""
