"""Restores a live cluster (preflight checks, plan, apply, journal), and recovers individual objects."""
