"""The first step of a search: finds the byte strings that may contain a hit, without decoding them."""

from __future__ import annotations

from array import array
from collections.abc import Sequence
from contextlib import suppress
from itertools import accumulate, pairwise
from typing import Any

from snapkit._internal.schema.codec import Buffer
from snapkit.snapshot.search_patterns import Query

MIN_SCANNED_BYTES = 1 << 20  # Below this, literals are found without pyarrow, because its import takes longer.
BATCH = 10_000  # strings that are scanned at once
GROUP = 32  # queries that share one pass. RE2 is slow once the automaton of a pattern outgrows its cache


def scan_strings(strings: Sequence[bytes], queries: Sequence[Query]) -> list[list[int]]:
    """Return, for each query, the positions of the strings that may contain a hit."""
    return scan(b"".join(strings), array("Q", accumulate(map(len, strings), initial=0)), queries)


def scan(content: Buffer, offsets: array[int], queries: Sequence[Query]) -> list[list[int]]:
    """Return the same for strings that are adjacent in `content`. `offsets` has their starts, and the last end."""
    if len(offsets) < 2:
        return [[] for _ in queries]
    if all(query.literal for query in queries) and len(content) * len(queries) < MIN_SCANNED_BYTES:
        strings = [bytes(content[start:end]) for start, end in pairwise(offsets)]
        return [[number for number, each in enumerate(strings) if query.literal in each] for query in queries]
    return _scan_with_re2(content, offsets, queries)


def _scan_with_re2(content: Buffer, offsets: array[int], queries: Sequence[Query]) -> list[list[int]]:
    import numpy as np
    import pyarrow as pa

    buffers = [None, pa.py_buffer(offsets), pa.py_buffer(content)]
    strings = pa.Array.from_buffers(pa.large_binary(), len(offsets) - 1, buffers)
    found: list[list[int]] = [[] for _ in queries]
    for first in range(0, len(queries), GROUP):
        group = queries[first : first + GROUP]
        any_query = ["|".join(query.scans[0] for query in group)] if len(group) > 1 else []
        for start in range(0, len(strings), BATCH):
            batch = strings.slice(start, BATCH)
            batch, numbers = _keep_matching(batch, np.arange(start, start + len(batch)), any_query)
            for position, query in enumerate(group, first):
                found[position] += _keep_matching(batch, numbers, query.scans)[1].tolist()
    return found


def _keep_matching(strings: Any, numbers: Any, patterns: Sequence[str]) -> tuple[Any, Any]:
    """Return the strings of an Arrow array that match all RE2 patterns, and their numbers."""
    import pyarrow as pa
    import pyarrow.compute as pc

    for pattern in patterns:
        if not len(strings):
            break
        with suppress(pa.ArrowInvalid):  # RE2 rejects the pattern as too large
            matches = pc.match_substring_regex(strings, pattern)
            positions = pc.indices_nonzero(matches).to_pylist()  # A conversion to NumPy would import pandas.
            strings, numbers = strings.filter(matches), numbers[positions]
    return strings, numbers
