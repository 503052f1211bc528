"""Finds the files that count as backups, but that pruning neither deletes nor lets take the place of another."""

from __future__ import annotations

from snapkit.investigate.fleet.catalog import Catalog

BY_CONTENT = "it was found by its content, and no pattern names it"
BUNDLE = "it is a bundle that holds other data too"


def bundles(catalog: Catalog) -> frozenset[str]:
    """Return the paths of the archives that hold much besides a snapshot."""
    paths = {path for path, header in catalog._inventory.found.headers.items() if header.is_behind_others}
    for backup in catalog.mine:
        if any(finding.check == "archive.bundle" for finding in backup.findings):
            paths.add(backup.path)
    return frozenset(paths)


def exempt_files(catalog: Catalog) -> dict[str, str]:
    """Return the reason for each exempt file, by path."""
    return dict.fromkeys(bundles(catalog), BUNDLE) | dict.fromkeys(catalog._inventory.found.by_content, BY_CONTENT)
