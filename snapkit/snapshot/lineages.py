"""Groups backups into clusters by their servers. A restore copies the cluster ID, so clones have the same one.

Backups that are linked by common servers are a generation. Generations that follow each other in time are one
cluster. If some overlap, there are several clusters, and the paths of the files show which generation continues which.
"""

from __future__ import annotations

import re
from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Hashable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import combinations, product
from typing import TypeAlias

from snapkit._internal.frozen_states import Save, outdated_paths
from snapkit._internal.prefixes import common_prefix
from snapkit.archive.backup_name_patterns import CALENDAR_NAME

#: Days, months, and the parts of a UUID that happen to have no digit.
_NUMBERING = re.compile(rf"[a-f]{{4,}}|{CALENDAR_NAME}")
_PERIOD = re.compile(r"\d{1,3}[-_ ]?([hdwmy]|(hour|day|week|month|year)s?)")  # directories such as `1h` and `30-days`
_TOKEN = re.compile(r"\d+[-_ ](?:hour|day|week|month|year)s\b|[^\W_]+")


@dataclass(frozen=True, slots=True)
class Moment:
    """What places a backup in the history of a cluster."""

    path: str
    cluster_id: str
    servers: frozenset[str]  # not empty
    time: int  # in milliseconds since 1970
    index: int
    region: str = ""
    #: What a store remembers of its generation, whose older backups may be gone: one of its servers, and its first time
    founder: str = ""
    since: int | None = None
    term: int | None = None
    first_saved: int | None = None  # what a store remembers: the time of an earlier file with this state

    @property
    def save(self) -> Save:
        return Save(self.path, self.servers, self.time, self.index, self.term, self.cluster_id, self.first_saved)


@dataclass(frozen=True, eq=False)
class Generation:
    """Backups that are linked by common servers. Servers may be replaced one at a time."""

    moments: Sequence[Moment]  # oldest first
    misdated: Sequence[Moment]  # those whose times contradict their Raft indexes
    outdated: Sequence[Moment] = ()  # those that repeat a frozen state after a newer one was saved

    @cached_property
    def start(self) -> int:
        return min(self.moments[0].time, *(moment.since or moment.time for moment in self.moments))

    @property
    def end(self) -> int:
        return self.moments[-1].time

    @property
    def paths(self) -> list[str]:
        return [moment.path for moment in (*self.outdated, *self.misdated, *self.moments)]

    @cached_property
    def words(self) -> tuple[str, ...]:
        """The words that most of its paths have."""
        return Counter(words_of(moment.path) for moment in reversed(self.moments)).most_common(1)[0][0]


Lineage: TypeAlias = list[Generation]  # one cluster over time, the oldest generation first


def words_of(path: str) -> tuple[str, ...]:
    """Return the words of a path, without what numbers hosts or dates: `prod` for `prod/s1`, `prod/b` or `prod/Dec`."""
    words = []
    for token in _TOKEN.findall(path.lower()):
        is_word = len(token) > 1 and token.isalpha() and not _NUMBERING.fullmatch(token)
        if is_word or _PERIOD.fullmatch(token):
            words.append(token)
    return tuple(words)


def generations(moments: Iterable[Moment]) -> list[Generation]:
    """Return the generations of all cluster IDs, in the order in which they begin."""
    ordered = sorted(moments, key=lambda moment: (moment.time, moment.index, moment.path))
    parents: dict[tuple[str, str], tuple[str, str]] = {}  # a disjoint-set forest of cluster IDs and server IDs

    def root(cluster_id: str, server: str) -> tuple[str, str]:
        node = cluster_id, server
        while (parent := parents.setdefault(node, node)) != node:
            parents[node] = parents[parent]
            node = parents[node]
        return node

    for moment in ordered:
        first = moment.founder or min(moment.servers)
        for server in moment.servers:
            parents[root(moment.cluster_id, server)] = root(moment.cluster_id, first)
    groups: dict[tuple[str, str], list[Moment]] = defaultdict(list)
    for moment in ordered:
        groups[root(moment.cluster_id, min(moment.servers))].append(moment)
    return sorted(map(_build_generation, groups.values()), key=lambda generation: generation.start)


def _build_generation(members: Sequence[Moment]) -> Generation:
    """Return a generation in which as few moments as possible are misdated, so that the index of the others rises.

    If either of two can be wrong, it is the one with the higher index, which is the more valuable.
    """
    paths = outdated_paths(moment.save for moment in members)
    outdated = [moment for moment in members if moment.path in paths]
    moments = [moment for moment in members if moment.path not in paths]
    last_indexes: list[int] = []  # by the length of a rising series: the lowest index that ends one
    lengths = []  # for each moment: how many precede it in the longest rising series that it ends
    for moment in moments:
        length = bisect_right(last_indexes, moment.index)
        last_indexes[length : length + 1] = [moment.index]
        lengths.append(length)
    rising: list[Moment] = []
    misdated: list[Moment] = []
    for moment, length in zip(reversed(moments), reversed(lengths), strict=True):
        is_next = length == len(last_indexes) - len(rising) - 1
        (rising if is_next else misdated).append(moment)
    return Generation(rising[::-1], misdated[::-1], outdated)


def lineages(moments: Iterable[Moment]) -> list[Lineage]:
    """Group backups into clusters."""
    pending = _group_by_label((generation.moments[0].cluster_id, generation) for generation in generations(moments))
    clusters = []
    while pending:
        group = pending.pop()
        chains = _chain_generations(group)
        if len(chains) > 1 and (parts := _by_word(group) or _by_numbered_name(group)):
            pending += parts
        else:
            clusters += chains
    return sorted(clusters, key=lambda cluster: cluster[0].start)


def _group_by_label(labelled: Iterable[tuple[Hashable, Generation]]) -> list[list[Generation]]:
    groups = defaultdict(list)
    for label, generation in labelled:
        groups[label].append(generation)
    return list(groups.values())


def _chain_generations(group: Sequence[Generation]) -> list[Lineage]:
    """Append each generation to the cluster that ended last before it began. If there is none, it begins a cluster."""
    clusters: list[Lineage] = []
    for generation in group:
        ended = [cluster for cluster in clusters if _precedes(cluster[-1], generation)]
        if ended:
            max(ended, key=lambda cluster: cluster[-1].end).append(generation)
        else:
            clusters.append([generation])
    return clusters


def _precedes(earlier: Generation, later: Generation) -> bool:
    regions = {earlier.moments[-1].region, later.moments[-1].region} - {""}
    return earlier.end < later.start and len(regions) < 2


def _by_word(group: Sequence[Generation]) -> list[list[Generation]]:
    """Split generations by the first word in which their paths differ, as `prod/` and `standby/`. Empty: none does."""
    common = len(common_prefix([generation.words for generation in group]))
    parts = _group_by_label((generation.words[common : common + 1], generation) for generation in group)
    return parts if len(parts) > 1 else []


def _by_numbered_name(group: Sequence[Generation]) -> list[list[Generation]]:
    """Split generations by names such as `dc-1/` or `dc1-DATE.snap`. Empty unless each part is exactly one cluster."""
    paths = [moment.path for generation in group for moment in generation.moments]
    start = common_prefix(paths).rfind("/") + 1
    labelled = []
    for generation in group:
        labels = {_first_name(moment.path[start:]) for moment in generation.moments}
        if len(labels) > 1:  # these are dates or hosts
            return []
        labelled.append((labels.pop(), generation))
    parts = _group_by_label(labelled)
    return parts if all(len(_chain_generations(part)) == 1 for part in parts) else []


def _first_name(path: str) -> str:
    """Return the first directory of a relative path. Without one, the name of the file without its date."""
    name, slash, _ = path.partition("/")
    return name if slash else re.sub(r"(?<![^\W_])\d[^\W_]*", "", name)


def proof_of_overlap(clusters: Sequence[Lineage]) -> Iterator[str]:
    """Yield the paths of the backups that show, for each two clusters, when they last ran at the same time.

    These are the last backup of one generation, and two of the other with a common server: one before, one after it.
    """
    for one, other in combinations(clusters, 2):
        overlaps = []
        for pair in product(one, other):
            ended, running = sorted(pair, key=lambda generation: generation.end)
            if running.start <= ended.end:
                overlaps.append((ended, running))
        if overlaps:
            ended, running = max(overlaps, key=lambda pair: pair[0].end)
            yield ended.moments[-1].path
            yield from _moments_around(running.moments, ended.end)


def _moments_around(moments: Sequence[Moment], time: int) -> list[str]:
    """Return the oldest backup up to a time that has a server of one since that time, and the newest such one."""
    later = [moment for moment in moments if moment.time >= time]
    servers = frozenset[str]().union(*(moment.servers for moment in later))
    for first in moments:
        if first.time <= time and first.servers & servers:
            last = next(moment for moment in reversed(later) if moment.servers & first.servers)
            return [first.path, last.path]
    return []
