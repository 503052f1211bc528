"""Hypothesis strategies for the values that go-msgpack can write."""

from __future__ import annotations

from typing import Any

from hypothesis import strategies as st

INTEGERS = st.integers(-(2**63), 2**64 - 1)
SCALARS = st.none() | st.booleans() | INTEGERS | st.floats(allow_nan=False) | st.binary(max_size=40)
KEYS = st.binary(max_size=12) | INTEGERS


def trees(leaves: st.SearchStrategy[Any] = SCALARS) -> st.SearchStrategy[Any]:
    """Generate what go-msgpack can write: structs, slices and maps of scalars and raw strings."""
    return st.recursive(leaves, lambda x: st.lists(x, max_size=5) | st.dictionaries(KEYS, x, max_size=5), max_leaves=20)


TREES = trees()
