"""Keeps the data of sticky disks across a restore.

snapkit has no login on the nodes, so a script moves the data, and snapkit only checks its work. A repair holds back
only the replicas whose disks the journal has as saved. A hold for every sticky job would block caches, and everybody
who saves in another way.
"""
