"""Finds out which backups are of one cluster, by their ClusterIDs and folders, and names the clusters."""

from __future__ import annotations

import os
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from datetime import datetime
from itertools import pairwise

from snapkit.errors import SnapshotError
from snapkit.fleet.backup import Backup, moment
from snapkit.fleet.protection import Cluster
from snapkit.fleet.retention import Keep

SHORT_ID = 8  # characters of a ClusterID that stand for it


def clusters_of(
    backups: Collection[Backup], names: Mapping[str, str], chosen: Collection[str], now: datetime, keep: Keep | None
) -> list[Cluster]:
    """Return the clusters that some chosen backups (paths) are of, by name, as they are at a time.

    A backup in the folder of another cluster belongs to neither, unless its own cluster has no other backups.
    """
    by_path = cluster_names(backups, names)
    strangers = {backup.path for backup, _ in misplaced(backups, names)}
    groups: dict[str, list[Backup]] = defaultdict(list)
    homeless: dict[str, list[Backup]] = defaultdict(list)
    for backup in sorted(backups, key=lambda b: (moment(b), b.index or 0, b.path)):
        if backup.path in chosen:
            (homeless if backup.path in strangers else groups)[by_path[backup.path]].append(backup)
    every = homeless | groups
    return [Cluster(name, tuple(every[name]), now, keep, misplaced=name not in groups) for name in sorted(every)]


def misplaced(backups: Collection[Backup], names: Mapping[str, str]) -> list[tuple[Backup, str]]:
    """Return the backups that lie in the folder of another cluster, with the ClusterID of that cluster.

    If a folder is the home of two clusters, its owner is the one with more backups there. A name from the user accepts
    a cluster in its home, in the folder of a cluster of the same name, and everywhere if it usually shares its folders.
    """
    homes, owners = _homes_and_owners(backups)
    sharing = usually_sharing(backups)
    found = []
    for backup in backups:
        own, owner = backup.cluster_id, owners.get(backup.folder, "")
        shares_home = homes.get(own) == backup.folder  # with the owner
        is_accepted = own in names and (shares_home or own in sharing or names[own] == names.get(owner))
        if own and own != owner and not is_accepted:
            found.append((backup, owner))
    return found


def usually_sharing(backups: Collection[Backup]) -> set[str]:
    """Return the ClusterIDs that have most backups in folders with other clusters, as in `DATE/prod.snap`."""
    known = [backup for backup in backups if backup.cluster_id]
    clusters_in = Counter(folder for folder, _ in {(backup.folder, backup.cluster_id) for backup in known})
    shared = Counter(backup.cluster_id for backup in known if clusters_in[backup.folder] > 1)
    total = Counter(backup.cluster_id for backup in known)
    return {cluster_id for cluster_id, count in shared.items() if 2 * count > total[cluster_id]}


def cluster_names(backups: Collection[Backup], names: Mapping[str, str]) -> dict[str, str]:
    """Return the name of the cluster of each backup, by path. A damaged file belongs to the owner of its folder."""
    _, owners = _homes_and_owners(backups)
    by_id = names_by_id(backups, names)
    found = {}
    for backup in backups:
        cluster_id = backup.cluster_id or owners.get(backup.folder)
        found[backup.path] = by_id[cluster_id] if cluster_id else _folder_name([backup.folder])
    return found


def names_by_id(backups: Collection[Backup], names: Mapping[str, str]) -> dict[str, str]:
    """Return the name of each cluster, by ClusterID.

    A cluster is called as the user says, else by its folder: `prod`, or `prod (0f5b57f8)` if there are several. One
    that owns no folder is called `0f5b57f8`. Only clusters that followed each other can have the same name.
    """
    _, owners = _homes_and_owners(backups)
    folders = defaultdict(list)
    for folder, owner in owners.items():
        folders[owner].append(folder)
    ids = {backup.cluster_id for backup in backups if backup.cluster_id}
    found = {id_: _folder_name(folders[id_]) if id_ in folders else id_[:SHORT_ID] for id_ in ids}
    uses = Counter(found.values())
    unique = {id_: f"{name} ({id_[:SHORT_ID]})" if uses[name] > 1 else name for id_, name in found.items()}
    named = unique | {id_: name for id_, name in names.items() if id_ in ids}
    concurrent = _concurrent_names(backups, named)
    return {id_: f"{name} ({id_[:SHORT_ID]})" if name in concurrent else name for id_, name in named.items()}


def _concurrent_names(backups: Iterable[Backup], names: Mapping[str, str]) -> set[str]:
    """Return the names under which several ClusterIDs have backups of overlapping periods."""
    times = defaultdict(list)
    for backup in backups:
        if backup.cluster_id and backup.created:
            times[backup.cluster_id].append(backup.created)
    spans = sorted((names[id_], min(found), max(found)) for id_, found in times.items())
    return {name for (name, _, end), (other, start, _) in pairwise(spans) if name == other and start <= end}


def _folder_name(folders: Sequence[str]) -> str:
    """Return the name of the folder that all these are in: `prod` for `prod/2026/11` and `prod/2026/12`."""
    [name, *others] = {folder.rpartition("/")[2] for folder in folders}
    if not others and any(map(str.isalpha, name)):  # also if the folder was moved, and the store has both paths
        return name
    try:
        common = os.path.commonpath(folders)
    except ValueError:  # some are URLs, and some are not
        common = folders[0]
    return common.rpartition("/")[2] or "unknown"


def _homes_and_owners(backups: Iterable[Backup]) -> tuple[dict[str, str], dict[str, str]]:
    """Return the folder with most backups of each ClusterID, and the ClusterID with most backups in each folder.

    Example: `prod` has 9 backups of A, and `test` has 3 of A and 3 of B. B owns `test`, because A is at home in `prod`.
    """
    counts = Counter((backup.cluster_id, backup.folder) for backup in backups if backup.cluster_id)
    homes: dict[str, str] = {}
    for (cluster_id, folder), _ in counts.most_common():
        homes.setdefault(cluster_id, folder)

    def claim(pair: tuple[str, str]) -> tuple[int, bool]:
        """Return how strong the claim of a cluster to a folder is."""
        cluster_id, folder = pair
        return counts[pair], homes[cluster_id] == folder

    owners: dict[str, str] = {}
    for cluster_id, folder in sorted(counts, key=claim, reverse=True):
        owners.setdefault(folder, cluster_id)
    return homes, owners


def parse_names(given: Iterable[str], backups: Iterable[Backup]) -> dict[str, str]:
    """Return names by ClusterID, from texts such as `0f5b57f8=prod-eu`."""
    ids = {backup.cluster_id for backup in backups if backup.cluster_id}
    names = {}
    for text in given:
        start, _, name = text.partition("=")
        matches = [id_ for id_ in ids if start and id_.startswith(start)]
        if not name or len(matches) != 1:
            known = ", ".join(sorted(id_[:SHORT_ID] for id_ in ids)[:5]) or "none"
            advice = f"Give the beginning of a ClusterID and a name: 0f5b57f8=prod-eu. Known ClusterIDs: {known}"
            raise SnapshotError(f"The name {text!r:.60} fits no cluster", "", advice)
        names[matches[0]] = name
    return names
