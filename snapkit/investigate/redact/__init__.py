"""Writes snapshots that can be shared: secrets are replaced, and with some profiles also names.

The new snapshots can still be restored. docs/redaction.md lists what each profile replaces.

This is a package. The function to call is `snapkit.redact_snapshot()`.
"""
