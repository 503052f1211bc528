"""Lists the daily snapshots of the real clusters in `incidents/`."""

from __future__ import annotations

from pathlib import Path


def days(name: str) -> list[Path]:
    return sorted((Path(__file__).parent / "incidents" / name).glob("day*.snap"))
