"""Finds the entries in a raft.db, also if it is damaged, and checks the structure of the file.

The leaves below a damaged branch are still in the file. The freelist distinguishes them from the stale copies that
every write leaves behind. Without a freelist they are indistinguishable, so such entries are marked as copies.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Iterator
from functools import cached_property
from typing import NamedTuple

from snapkit._internal.raftlog.boltdb import NO_FREELIST, NO_META, BoltFile, DamagedPage
from snapkit._internal.raftlog.damage import Damage
from snapkit.errors import ArchiveError

KEY_SIZE = 8  # bytes of an index


class StoredEntry(NamedTuple):
    """An entry as stored in the file."""

    key: int  # its index
    value: memoryview
    is_copy: bool = False  # whether its page may be free


class _FoundLeaf(NamedTuple):
    """A leaf with entries that was found without the tree."""

    first: int
    last: int
    page: int
    is_plausible: bool  # whether it has several consecutive indexes, which damage does not produce


class BoltLog:
    """One pass over a raft.db. The attributes are complete when `stored()` has ended.

    Attributes:
        damage: The damaged parts.
        lost_end: None if the end of the log is intact. Otherwise the highest index that is known to have existed.
        hit: The first and the last index of each damaged page that had entries, as far as they are known.
    """

    def __init__(self, file: BoltFile, term_of: Callable[[memoryview], int | None]) -> None:
        """`term_of` returns the term of an entry, or None if the entry is damaged."""
        self._file = file
        self._term_of = term_of
        self._unreadable: set[int] = set()  # pages that are not known to be free, and are neither leaf nor branch
        self.damage: list[Damage] = []
        self.lost_end: int | None = None
        self.hit: list[int] = []

    def stored(self) -> Iterator[StoredEntry]:
        """Yield the entries in the order of their indexes."""
        last = 0
        for leaf in self._file.bucket(b"logs"):
            if isinstance(leaf, DamagedPage):
                entries = self._salvage(leaf)
            elif all(len(key) == KEY_SIZE for key, _ in leaf.pairs):
                entries = (StoredEntry(_index_from_key(key), value) for key, value in leaf.pairs)
            else:
                raise ArchiveError("The keys of the log are not Raft indexes.", "", "Specify a Nomad server's raft.db.")
            for entry in entries:
                last = entry.key
                yield entry
        if not self._file.metas and not last:
            raise ArchiveError(NO_META)
        if self._file.metas:
            self._check_metas()
            self._check_term()
            self._check_freelist()

    def _salvage(self, damaged: DamagedPage) -> Iterator[StoredEntry]:
        """Record a damaged page, and yield the entries in its range that other pages have."""
        if self._file.has_changed():  # a running server has reused the page
            raise ArchiveError(damaged.message)
        page, low_key, high_key = damaged.subtree
        low, high = _index_from_key(low_key), None if high_key is None else _index_from_key(high_key)
        self.damage.append(Damage(damaged.message, "unreadable", None if high is None else high - 1))
        free, all_leaves = self._file.free, self._found_leaves
        end = len(all_leaves) if high is None else bisect_left(all_leaves, (high,))
        leaves = all_leaves[bisect_left(all_leaves, (low,)) : end]
        if free is not None:
            leaves = [leaf for leaf in leaves if not free[leaf.page] and not self._file.used[leaf.page]]
            yield from self._entries_of(leaves, high)
        else:
            yield from self._newest_copies(leaves, high)
        is_truncated = bool(self._file.metas) and len(self._file.used) < self._file.metas[0].pages
        was_branch = free is not None and leaves and self._unreadable <= {page} and not is_truncated
        if not was_branch:
            self.hit += [low] if high is None else [low, high - 1]
        if high is None and not was_branch:
            # A leaf that begins before the damaged one was split, which only a further entry causes.
            ends = (leaf.last + (leaf.first < low <= leaf.last) for leaf in all_leaves if leaf.is_plausible)
            self.lost_end = max([low, *ends])

    @cached_property
    def _found_leaves(self) -> list[_FoundLeaf]:
        """All leaves with entries, including free ones, ordered by their first index."""
        leaves, number, free = [], 2, self._file.free
        while number < len(self._file.used):
            node = self._file.node(number)
            is_free = free is None or free[number]
            if node is None and not is_free:
                self._unreadable.add(number)
            if node and node.pairs and all(len(key) == KEY_SIZE for key, _ in node.pairs):
                first, last = _index_from_key(node.pairs[0][0]), _index_from_key(node.pairs[-1][0])
                leaves.append(_FoundLeaf(first, last, number, 0 < last - first == len(node.pairs) - 1))
            number += 1 if node is None or is_free else node.pages  # the overflow pages of a free one may be reused
        return sorted(leaves)

    def _entries_of(self, leaves: list[_FoundLeaf], high: int | None) -> Iterator[StoredEntry]:
        """Yield the entries of leaves that are in use."""
        last = 0
        for leaf in leaves:
            node = self._file.node(leaf.page)
            if node is not None and leaf.first > last and (high is None or leaf.last < high):
                last = leaf.last
                yield from (StoredEntry(_index_from_key(key), value) for key, value in node.pairs)

    def _newest_copies(self, leaves: list[_FoundLeaf], high: int | None) -> Iterator[StoredEntry]:
        """Yield an intact copy of each entry in some leaves. Leaders replace entries, so the highest term wins."""
        best: dict[int, tuple[int, memoryview]] = {}  # the term and the value, of indexes that later leaves may have
        last_term = 0
        for leaf, following in zip(leaves, [*leaves[1:], None], strict=False):
            node = self._file.node(leaf.page)
            for key, value in node.pairs if node else ():
                index, term = _index_from_key(key), self._term_of(value)
                if term is not None and (high is None or index < high) and term > best.get(index, (-1,))[0]:
                    best[index] = term, value
            for index in sorted(index for index in best if following is None or index < following.first):
                term, value = best.pop(index)
                if term >= last_term:  # otherwise a later leader deleted it
                    last_term = term
                    yield StoredEntry(index, value, is_copy=True)

    def _check_metas(self) -> None:
        file = self._file
        if len(file.metas) == 1:
            self.damage.append(Damage("One of the two meta pages is damaged. Nomad uses the other one.", "tolerated"))
            # It may have been the newer one.
            self.lost_end = max([self.lost_end or 0, *(leaf.last for leaf in self._found_leaves if leaf.is_plausible)])
        if len(file.used) < file.metas[0].pages:
            message = f"The file is truncated: it has {len(file.used):,} of {file.metas[0].pages:,} pages."
            self.damage.append(Damage(message, "unknown"))

    def _check_term(self) -> None:
        """Check the bucket in which Raft stores its current term and its last vote."""
        buckets = self._file.buckets
        if isinstance(buckets, DamagedPage):
            return  # reported with the entries
        if b"conf" not in buckets:
            self.damage.append(Damage("The bucket with the current term is missing.", "unknown"))
            return
        for leaf in self._file.bucket(b"conf"):
            if isinstance(leaf, DamagedPage):
                self.damage.append(Damage(f"{leaf.message} It contains the current term.", "fatal"))
            elif any(key.endswith(b"Term") and len(value) != KEY_SIZE for key, value in leaf.pairs):
                self.damage.append(Damage("The current term is damaged.", "unknown"))

    def _check_freelist(self) -> None:
        file = self._file
        number = file.metas[0].freelist
        if number == NO_FREELIST:  # bbolt then reads every page at startup
            self.damage = [each._replace(last=None) for each in self.damage]
        elif not file.has_freelist_page():
            self.damage.append(Damage(f"The freelist (page {number}) is damaged.", "fatal"))
        elif file.free is None:
            self.damage.append(Damage(f"The freelist (page {number}) is damaged.", "unknown"))
        elif int.from_bytes(file.free) & int.from_bytes(file.used):
            self.damage.append(Damage(f"The freelist (page {number}) lists pages that are in use.", "unknown"))


def _index_from_key(key: bytes) -> int:
    return int.from_bytes(key[:KEY_SIZE], "big")
