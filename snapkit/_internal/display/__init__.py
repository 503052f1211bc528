"""Formats results as text, HTML and DataFrames.

This package is also `snapkit.report`. The function of the command `snapkit report` is `snapkit.handout()`.
"""
