"""Keeps the data of sticky disks across a restore."""
