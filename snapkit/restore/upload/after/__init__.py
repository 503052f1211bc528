"""Checks after an upload that the servers have the state, and that the clients act on it."""
