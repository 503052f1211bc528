"""Replaces the state of the servers. `session.py` uploads; `before/` and `after/` have the steps around it."""
