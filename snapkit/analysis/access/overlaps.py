"""Finds the names that two rules both match, such as `prod-*-eu` and `prod-eu` for `prod-*` and `*-eu`."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from itertools import islice

from snapkit.analysis.access.acl import matches, split_name, variable

#: The number of combinations grows exponentially with the wildcards of a rule, and a file can have any rule.
_MAX_SEGMENTS = 4
_MAX_JOINS = 4
_MAX_SHARED = 128  # characters: the longest name or path that Nomad accepts
MAX_COMPARISONS = 500_000  # of two patterns, in one scope


class TooComplexError(Exception):
    """Rules overlap in too many ways. Each of them then counts as a possible gain, and no loss is listed."""


class Budget:
    """Limits the comparisons of patterns, whose number can grow with the fourth power of the rules."""

    def __init__(self) -> None:
        self._left = MAX_COMPARISONS

    def spend(self, comparisons: int) -> None:
        self._left -= comparisons
        if self._left < 0:
            raise TooComplexError


class PatternIndex:
    """Finds the patterns that overlap one, without trying all of them."""

    def __init__(self, patterns: Collection[str], budget: Budget) -> None:
        self._by_name, self._by_path = _Heads(patterns, 0), _Heads(patterns, 1)
        self._budget = budget

    def overlapping(self, pattern: str) -> list[str]:
        name, path = split_name(pattern)
        candidates = self._by_name.related(name)
        if path:
            candidates = min(candidates, self._by_path.related(path), key=len)
        self._budget.spend(len(candidates))
        return [each for each in candidates if all(map(_can_overlap, split_name(each), (name, path)))]

    def including(self, pattern: str) -> list[str]:
        """Return the patterns that match every name that a pattern matches."""
        return [each for each in self.overlapping(pattern) if matches(each, pattern)]


class _Heads:
    """Patterns by the text before the first wildcard of their name (part 0) or their path (part 1)."""

    def __init__(self, patterns: Iterable[str], part: int) -> None:
        entries = sorted((split_name(pattern)[part].partition("*")[0], pattern) for pattern in patterns)
        self._heads = [head for head, _ in entries]
        self._patterns = [pattern for _, pattern in entries]
        self._globs: dict[str, list[str]] = defaultdict(list)
        for head, pattern in entries:
            if "*" in split_name(pattern)[part]:
                self._globs[head].append(pattern)
        self._lengths = sorted({len(head) for head in self._globs})

    def related(self, text: str) -> list[str]:
        """Return the patterns whose beginning does not rule out an overlap."""
        head, wildcard, _ = text.partition("*")
        end = bisect_right(self._heads, head, key=lambda each: each[: len(head)] if wildcard else each)
        related = self._patterns[bisect_left(self._heads, head) : end]
        for length in self._lengths:
            if length < len(head):
                related += self._globs.get(head[:length], ())
        return related


def overlap(first: str, second: str) -> list[str]:
    """Return patterns for the names that two rules both match. The list is empty only if there is no such name.

    If a name or a path has several wildcards, the patterns can miss names in which their segments alternate.
    """
    first_name, first_path = split_name(first)
    second_name, second_path = split_name(second)
    if not first_path:
        return _overlapping_patterns(first_name, second_name)
    paths = _overlapping_patterns(first_path, second_path)
    return [variable(name, path) for path in paths for name in _overlapping_patterns(first_name, second_name)]


def widest(patterns: Collection[str], budget: Budget) -> list[str]:
    """Return sorted patterns, without those that another one includes."""
    if len(patterns) < 2:
        return list(patterns)
    index = PatternIndex(patterns, budget)
    kept = dict.fromkeys(sorted(patterns))
    for pattern in list(kept):
        if any(wider != pattern and wider in kept for wider in index.including(pattern)):
            del kept[pattern]
    return list(kept)


def _can_overlap(first: str, second: str) -> bool:
    if "*" not in first:
        return matches(second, first)
    if "*" not in second:
        return matches(first, second)
    first_head, *_, first_tail = first.split("*")
    second_head, *_, second_tail = second.split("*")
    heads_agree = first_head.startswith(second_head) or second_head.startswith(first_head)
    return heads_agree and (first_tail.endswith(second_tail) or second_tail.endswith(first_tail))


def _overlapping_patterns(first: str, second: str) -> list[str]:
    if not _can_overlap(first, second):
        return []
    for wide, narrow in ((first, second), (second, first)):
        if matches(wide, narrow):
            return [narrow]
    first_head, *first_middle, first_tail = first.split("*")
    second_head, *second_middle, second_tail = second.split("*")
    head = max(first_head, second_head, key=len)
    tail = max(first_tail, second_tail, key=len)
    candidates = set()
    for middle in ([], first_middle, second_middle, first_middle + second_middle, second_middle + first_middle):
        candidates.update(_patterns_of([head, *middle, tail]))
    return sorted(each for each in candidates if matches(first, each) and matches(second, each))


def _patterns_of(segments: Sequence[str]) -> list[str]:
    """Return the patterns that have some segments in their order."""
    if len(segments) > _MAX_SEGMENTS:
        return ["*".join(segments)]
    patterns = [segments[0]]
    for segment in segments[1:]:
        patterns = [longer for pattern in patterns for longer in islice(_joined_patterns(pattern, segment), _MAX_JOINS)]
    return patterns


def _joined_patterns(left: str, right: str) -> Iterator[str]:
    """Yield two texts with a wildcard between them, and then with the characters that they can share."""
    yield f"{left}*{right}"
    for length in range(1, min(len(left), len(right), _MAX_SHARED) + 1):
        if left.endswith(right[:length]):
            yield left + right[length:]
