"""Records with values of any type, valid states to combine them with, and what an error about them must say."""

from __future__ import annotations

from functools import cache

from hypothesis import strategies as st

from snapkit._internal.schema.types import TYPES
from snapkit.errors import SnapshotError
from tests.conftest import path_of
from tests.support import forge, samples

SMALL = samples.archive(
    {
        "indexes": [{"Key": "jobs", "Value": 7}],
        "nodes": [{"ID": "n1", "Name": "client1", "SecretID": "s"}],
        "acl_tokens": [{"AccessorID": "a", "CreateTime": samples.GO_TIME, "Policies": ["p"]}],
        "cluster_metadata": [{"ClusterID": "c", "CreateTime": 5}],
    }
)


def says_what_and_where(error: SnapshotError) -> None:
    assert error.message
    assert error.place or "bytes in memory" in error.message


keys = st.none() | st.booleans() | st.integers(-5, 5) | st.binary(max_size=3) | st.sampled_from([b"ID", b"Name"])
leaves = (
    st.none()
    | st.booleans()
    | st.integers(-(2**63), 2**64 - 1)
    | st.floats()
    | st.binary(max_size=20)
    | st.sampled_from([samples.GO_TIME, forge.go_time(0), b"\x01" * 15, b"\x02" * 16])
)
values = st.recursive(leaves, lambda v: st.lists(v, max_size=3) | st.dictionaries(keys, v, max_size=3), max_leaves=8)


@st.composite
def odd_records(draw: st.DrawFn) -> bytes:
    """Generate a record with some of its fields, and values of any type in them."""
    kind = draw(st.sampled_from(TYPES))
    if draw(st.integers(0, 9)) == 0:
        return forge.record(kind.byte, forge.pack(draw(values)))
    whole = samples.struct(kind.struct)
    names = draw(st.lists(st.sampled_from(sorted(whole)), max_size=4, unique=True))
    kept = draw(st.booleans())
    row = (whole if kept else {}) | {name: draw(values) for name in names}
    return forge.record(kind.byte, [row] if kind.table == "time_table" else row)


@cache
def real_state() -> bytes:
    return forge.untar(path_of("v0.12.12/monday").read_bytes())[1][1]
