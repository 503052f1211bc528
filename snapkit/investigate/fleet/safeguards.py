"""Finds the backups that no retention rule may delete.

With `retention_decisions.py`, `exempt_files.py` and `set_aside.py`, these files stay:

1. The newest good backup of each cluster, of each generation of servers, and of each directory.
2. The proof that two clones are different clusters. If a standby saved last on Tuesday, that backup stays, with one
   of production from before it and one from after it.
3. Copies, such as redacted ones, if there are originals. Also a duplicate of the newest good backup, or of a retained
   backup in another directory, and `FILE.age` beside a retained `FILE`.
4. Good files with one snapshot ID and different content.
5. A file dated in the future, or whose time contradicts its Raft index. If five nightly backups have the indexes 10,
   20, 5, 30 and 40, the third stays: as few files as possible count as misdated.
6. A file that can't be read, whose time or cluster is unknown, that is in another cluster's directory, or that only
   `--target` rejects.
7. In a directory, files that are not named `*.snap` or `*.snap.age`. Also a bundle, even if a glob matches it.
8. The first and the last backup of a frozen state, for `PROOF_PERIOD` after the last. The repeats of that state
   displace no other backup. A repeat is deleted if the rule would not keep it as an ordinary backup.
9. A file that was set aside, and the target of a symlink.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime
from itertools import chain

from snapkit._internal.frozen_states import FrozenState, frozen_states
from snapkit.investigate.fleet.backup_metadata import Backup, by_time, from_future
from snapkit.investigate.fleet.frozen_states import proof_of_freezes
from snapkit.snapshot.lineages import Lineage, Moment, generations, lineages, proof_of_overlap

LAST_OF_SERVERS = "newest good of its servers"
PROOF = "it shows that two clusters ran at the same time"


@dataclass(frozen=True, slots=True)
class Safeguards:
    """The paths of the backups that stay, whatever the retention rule is."""

    twins: frozenset[str] = frozenset()  # good files with one snapshot ID and different states
    misdated: frozenset[str] = frozenset()  # files whose time contradicts their Raft index
    needed: Mapping[str, str] = field(default_factory=dict)  # ordinary backups, with the reason
    set_aside: Mapping[str, str] = field(default_factory=dict)  # files outside the schedule, with the reason
    frozen: Mapping[str, FrozenState] = field(default_factory=dict)  # the saves of frozen states


def find_safeguards(
    backups: Collection[Backup], names: Mapping[str, str], chosen: Collection[str], now: datetime
) -> Safeguards:
    """Return the safeguards. `names` has the name of each ClusterID, and `chosen` the paths that can be pruned."""
    good = {backup.path: backup for backup in backups if backup.verdict == "ok" and backup.path in chosen}
    by_name: dict[str, list[Lineage]] = defaultdict(list)  # clusters of one name are told apart by time too
    moments = moments_of(backups, now)
    for lineage in lineages(moments):
        cluster_id = lineage[0].moments[0].cluster_id
        by_name[names.get(cluster_id, cluster_id)].append(lineage)
    misdated: set[str] = set()
    needed: dict[str, str] = {}
    for group in by_name.values():
        needed |= dict.fromkeys(proof_of_overlap(group), PROOF)
        for generation in chain.from_iterable(group):
            misdated.update(moment.path for moment in generation.misdated)
            if members := [good[moment.path] for moment in generation.moments if moment.path in good]:
                needed[max(members, key=by_time).path] = LAST_OF_SERVERS
    saves = [moment.save for moment in moments]
    needed |= proof_of_freezes(saves, good)
    frozen = {save.path: state for state in frozen_states(saves) for save in state.saves}
    return Safeguards(_paths_with_duplicate_id(backups), frozenset(misdated), needed, frozen=frozen)


def _paths_with_duplicate_id(backups: Iterable[Backup]) -> frozenset[str]:
    """Return the paths of the good files that have the snapshot ID of another one, but not its state."""
    by_id = defaultdict(list)
    for backup in backups:
        if backup.verdict == "ok" and backup.created and not backup.gone:
            by_id[backup.snapshot].append(backup)
    paths: set[str] = set()
    for files in by_id.values():
        contents = {file.state_sha256 for file in files}
        if "" in contents:  # an older snapkit has read one
            contents = {file.sha256 for file in files}
        if len(contents) > 1:
            paths.update(file.path for file in files)
    return frozenset(paths)


def _real_servers(backups: Collection[Backup], twins: Collection[str]) -> frozenset[str]:
    """Return the servers that are not made up. Of twins with unknown servers, the file written first is believed."""
    known = frozenset[str]().union(*(backup.server_ids for backup in backups if backup.path not in twins))
    files = sorted((backup for backup in backups if backup.path in twins), key=by_time)
    placed = {file.snapshot for file in files if file.server_ids & known}
    written_first = {file.snapshot: file for file in files if file.snapshot not in placed}
    return known.union(*(file.server_ids for file in written_first.values()))


def moments_of(backups: Collection[Backup], now: datetime | None = None) -> list[Moment]:
    """Return the moments of the backups whose time and cluster are known.

    If no backup of a ClusterID names its servers, as with Raft protocol 2, the ClusterID stands for them.
    """
    twins = _paths_with_duplicate_id(backups)
    named = {backup.cluster_id for backup in backups if backup.servers}
    real_servers = _real_servers(backups, twins)
    moments = []
    for backup in backups:
        servers = backup.server_ids if backup.cluster_id in named else frozenset([backup.cluster_id])
        if backup.path in twins and servers.isdisjoint(real_servers):  # `redact` may have made up its servers
            continue
        if backup.cluster_id and servers and backup.created and not (now and from_future(backup, now)):
            moment = Moment(backup.path, backup.cluster_id, servers, backup.created, backup.index or 0, backup.region)
            moment = replace(moment, term=backup.term, first_saved=backup.first_saved)
            moments.append(replace(moment, founder=backup.founder, since=backup.since))
    return moments


def with_generations(backups: Collection[Backup]) -> Iterator[Backup]:
    """Yield the backups with what must outlast the deletion of others: `founder`, `since` and `first_saved`."""
    by_path = {backup.path: backup for backup in backups if backup.servers and not backup.copy}
    moments = moments_of(by_path.values())
    for state in frozen_states((moment.save for moment in moments), after=0):
        for save in state.saves[1:]:
            first_saved = min(each.first_saved or each.time for each in (state.saves[0], save))
            by_path[save.path] = replace(by_path[save.path], first_saved=first_saved)
    for generation in generations(moments):
        first = generation.moments[0]
        founder = first.founder or min(first.servers)
        for path in generation.paths:
            yield replace(by_path[path], founder=founder, since=generation.start)
