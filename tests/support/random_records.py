"""A Hypothesis strategy for lists of records with arbitrary keys and values."""

from __future__ import annotations

import hypothesis.strategies as st

LEAVES = st.one_of(st.none(), st.booleans(), st.integers(-(2**63), 2**64 - 1), st.binary(max_size=40), st.floats())
KEYS = st.sampled_from(
    [b"ID", b"Job", b"TaskGroups", b"Meta", b"Tasks", b"Env", b"Odd", b"x" * 40, "é".encode(), b"Target"]
)
ODD_KEYS = st.one_of(KEYS, st.sampled_from([b"\xff\xfe", 7, None, -1, 2**40]))
VALUES = st.recursive(
    LEAVES,
    lambda inner: st.one_of(
        st.lists(inner, max_size=4),
        st.dictionaries(KEYS, inner, max_size=4),
        st.dictionaries(ODD_KEYS, inner, max_size=3),
    ),
    max_leaves=12,
)
RECORDS = st.lists(st.tuples(st.sampled_from([0, 1, 4, 5, 16, 29, 200]), VALUES), max_size=6)
