"""Finds the names that two rules both match, such as `prod-*-eu` and `prod-eu` for `prod-*` and `*-eu`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import islice

from snapkit.analysis.access.acl import matches, split_name, variable

#: The number of combinations grows exponentially with the wildcards of a rule, and a file can have any rule.
_MAX_SEGMENTS = 4
_MAX_JOINS = 4


def overlap(first: str, second: str) -> list[str]:
    """Return patterns for the names that two rules both match. The list is empty only if there is no such name.

    If a name or a path has several wildcards, the patterns can miss names in which their segments alternate.
    """
    first_name, first_path = split_name(first)
    second_name, second_path = split_name(second)
    if not first_path:
        return _overlap(first_name, second_name)
    paths = _overlap(first_path, second_path)
    return [variable(name, path) for path in paths for name in _overlap(first_name, second_name)]


def widest(patterns: Iterable[str]) -> list[str]:
    """Return sorted patterns, without those that another one includes."""
    kept = dict.fromkeys(sorted(patterns))
    globs = [pattern for pattern in kept if "*" in pattern]
    for pattern in list(kept):
        if any(glob != pattern and glob in kept and matches(glob, pattern) for glob in globs):
            del kept[pattern]
    return list(kept)


def _overlap(first: str, second: str) -> list[str]:
    if "*" not in first:
        return [first] if matches(second, first) else []
    if "*" not in second:
        return [second] if matches(first, second) else []
    first_head, *first_middle, first_tail = first.split("*")
    second_head, *second_middle, second_tail = second.split("*")
    if not first_head.startswith(second_head) and not second_head.startswith(first_head):
        return []
    for wide, narrow in ((first, second), (second, first)):
        if matches(wide, narrow):
            return [narrow]
    head = max(first_head, second_head, key=len)
    tail = max(first_tail, second_tail, key=len)
    candidates = set()
    for middle in ([], first_middle, second_middle, first_middle + second_middle, second_middle + first_middle):
        candidates.update(_patterns_of([head, *middle, tail]))
    return widest(each for each in candidates if matches(first, each) and matches(second, each))


def _patterns_of(segments: Sequence[str]) -> list[str]:
    """Return the patterns that have some segments in their order."""
    if len(segments) > _MAX_SEGMENTS:
        return ["*".join(segments)]
    patterns = [segments[0]]
    for segment in segments[1:]:
        patterns = [longer for pattern in patterns for longer in islice(_joins(pattern, segment), _MAX_JOINS)]
    return patterns


def _joins(left: str, right: str) -> Iterator[str]:
    """Yield two texts with a wildcard between them, and then with the characters that they can share."""
    yield f"{left}*{right}"
    for length in range(1, min(len(left), len(right)) + 1):
        if left.endswith(right[:length]):
            yield left + right[length:]
