"""Finds what would keep a job from starting: on its own nodes, or on those of another cluster."""
