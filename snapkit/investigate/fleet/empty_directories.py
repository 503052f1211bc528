"""Finds the clusters that have a directory, but no backup, because their job has never worked.

Such a directory is a source of the check, or it is beside the directory of another cluster or beside a parent of that.
It has no files, or only what a failed job leaves. The directories of dates and tiers are not those of clusters.
"""

from __future__ import annotations

import glob
import os
import re
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress

from snapkit._internal.files import path_is_dir, with_slashes
from snapkit._internal.prefixes import common_prefix
from snapkit.archive.backup_name_patterns import CALENDAR_NAME, has_date, shape_of
from snapkit.archive.discovery.find_backups import UNFINISHED, read_headers
from snapkit.archive.io.file_listing import BackupAccess, Location, canonical_path, covers, list_files
from snapkit.archive.io.globbing import is_skipped
from snapkit.archive.io.object_storage import fresh_listings
from snapkit.errors import SourceError
from snapkit.investigate.fleet.catalog import Catalog
from snapkit.investigate.fleet.cluster_backups import Cluster
from snapkit.investigate.fleet.set_aside import KEEP, is_in_keep
from snapkit.snapshot.lineages import words_of

MAX_FAILED_SAVE = 1_000  # bytes of an error message in place of a snapshot
_TIER = re.compile(
    rf"{KEEP}|hourly|daily|weekly|monthly|yearly|manual|archive|\d+[-_ ]?([hdwmy]|(day|week|month|year)s?)"
)
_DATE_WORD = re.compile(rf"{CALENDAR_NAME}|year|month|week|day|date|(?<![a-z])[tzwq](?![a-z])")
_JOB_FILES = (".log", ".err", ".out", ".lock", ".pid")


def clusters_without_backups(
    catalog: Catalog, clusters: Sequence[Cluster], forgotten: Collection[str]
) -> dict[str, str]:
    """Return the directory of each such cluster, by its name. `forgotten` are backups of retired clusters."""
    found = catalog._inventory.found
    paths = [*(backup.path for backup in catalog.mine), *(file.path for file in found.foreign), *forgotten]
    used = {parent for path in paths for parent in _with_parents(path)}
    roots = {canonical_path(root).rstrip("/"): root for root in map(_fixed_part, catalog._sources)}
    candidates = roots | dict(_directories_beside(catalog, clusters, roots))

    taken = {cluster.name for cluster in clusters}
    empty = {}
    for path, address in sorted(candidates.items()):
        if path in used or not _may_be_cluster(path, used):
            continue
        with suppress(SourceError):  # A pattern can leave out a directory that can't be listed.
            files = list_files([f"{address}/"], catalog._access)
            if _are_leftovers(files, catalog):
                name = _name(path)
                empty[path if name in taken else name] = path
                taken.add(name)
    return empty


def _fixed_part(source: str) -> str:
    """Return a source without its final slash, or the directory before the first wildcard of a pattern."""
    if "://" in source:
        source = source.partition("?")[0]
    elif path_is_dir(source) or os.path.lexists(source):
        return with_slashes(os.path.abspath(source))  # noqa: PTH100 - symlinks are not resolved
    if glob.has_magic(source):
        return re.split(r"[*?\[]", with_slashes(source))[0].rpartition("/")[0] or "."
    return source.rstrip("/")


def _directories_beside(
    catalog: Catalog, clusters: Sequence[Cluster], roots: dict[str, str]
) -> Iterator[tuple[str, str]]:
    """Yield the path and address of each directory in which the sources would find the backups of a further cluster."""
    listings: dict[str, list[str]] = {}
    for cluster in clusters:
        paths = [backup.path for backup in cluster.backups if not is_in_keep(backup.path)]
        if not paths:
            continue
        home = common_prefix([tuple(path.split("/")[:-1]) for path in paths])
        parts = paths[0].split("/")
        for root, root_address in roots.items():
            if not paths[0].startswith(f"{root}/"):
                continue
            top = root.count("/") + 1
            for depth in range(top, len(home)):
                parent = "/".join([root_address, *parts[top:depth]])
                if parent not in listings:
                    listings[parent] = _subdirectories(parent, catalog._access)
                for name in listings[parent]:
                    is_writer = depth > top and words_of(name) == words_of(parts[depth])  # `prod/s1` and `prod/s2`
                    if not is_writer and covers(
                        catalog._sources, "/".join([*parts[:depth], name, *parts[depth + 1 :]])
                    ):
                        yield "/".join([*parts[:depth], name]), f"{parent}/{name}"
                if _is_numbered(parts[depth]):  # The directories below a date belong to one run.
                    break


def _subdirectories(address: str, access: BackupAccess) -> list[str]:
    """Return the names of the directories in a directory. A bucket has an empty one only as a marker object."""
    with suppress(OSError, SourceError):  # The credentials can be limited to what a pattern matches.
        if "://" not in address:
            with os.scandir(address) as entries:
                return [entry.name for entry in entries if path_is_dir(entry.path)]
        with fresh_listings(f"{address}/", access.storage_options) as (system, path):
            infos = [info for info in system.ls(path, detail=True) if info["type"] == "directory"]
            return [_name(info["name"].rstrip("/")) for info in infos if info["name"].strip("/") != path.strip("/")]
    return []


def _may_be_cluster(path: str, used: Collection[str]) -> bool:
    """Whether the name of a directory can be that of a cluster. `used` are the directories with backups."""
    parent, _, name = path.lower().rpartition("/")
    if is_skipped(name) or _TIER.fullmatch(name):
        return False
    if has_date(name) and not re.search("[a-z]", _DATE_WORD.sub("", name)):  # `2026-10` or `oct-2026`
        return False
    beside = (_name(other) for other in used if other.lower().rpartition("/")[0] == parent)
    return not (_is_numbered(name) and any(map(_is_numbered, beside)))  # `10` beside `11`, or `nomad-2026-10`


def _is_numbered(name: str) -> bool:
    """Whether a name has a date, or is only a part of one, such as `10`, `26-10` or `week-41`."""
    rest = _DATE_WORD.sub("", name.lower())
    return has_date(name) or re.fullmatch(r"[-_=]?\d\d?([-_.]?\d\d)*", rest) is not None


def _are_leftovers(files: Sequence[Location], catalog: Catalog) -> bool:
    """Whether all files are unfinished downloads, failed saves, or logs like those beside the backups."""
    backups = catalog.mine
    backup_shapes = {shape_of(backup.name) for backup in backups}
    folders = {backup.folder for backup in backups}
    beside = [file.path for file in catalog._inventory.found.others if file.path.rpartition("/")[0] in folders]
    log_shapes = {shape_of(_name(path)) for path in beside if path.endswith(_JOB_FILES)}
    for file in files:
        shape = shape_of(_name(file.path))
        if shape in log_shapes or shape.endswith(UNFINISHED):
            continue
        if shape not in backup_shapes or (file.size or 0) > MAX_FAILED_SAVE:
            return False
        if read_headers([file])[file.path].kind != "text":  # On a client, the same script archives other files.
            return False
    return True


def _with_parents(path: str) -> Iterator[str]:
    while path:
        yield path
        path = path.rpartition("/")[0]


def _name(path: str) -> str:
    return path.rpartition("/")[2]
