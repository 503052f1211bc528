"""Decides which files of a directory or a bucket are backups, and says which ones were not read."""
