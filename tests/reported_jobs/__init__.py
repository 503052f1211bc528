"""Snapshots of real agents, with jobs that reproduce public bug reports of Nomad. Names and secrets are made up."""

from pathlib import Path

_HERE = Path(__file__).parent
BAKERY_BEFORE = _HERE / "bakery-1.snap"  # Nomad 2.0.5
BAKERY = _HERE / "bakery-2.snap"  # the same cluster, after jobs were stopped, edited and added
MILL = _HERE / "mill-1.7.7.snap"  # has jobs that later releases reject
VAULT = _HERE / "vault.snap"  # as Vault wrote it
