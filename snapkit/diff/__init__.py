"""Compares snapshots object by object, and lists the history of an object.

This is a package. The function to call is `snapkit.compare()`.
"""
