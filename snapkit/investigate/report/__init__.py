"""Writes the HTML report of `snapkit report` and `snapkit.handout()`."""
