"""The overview of one snapshot, as `snapkit FILE` prints it.

This is a package. The function to call is `snapkit.cluster_overview()`.
"""
