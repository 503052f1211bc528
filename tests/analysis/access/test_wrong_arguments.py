"""Swapped or mistyped arguments end in one error that shows the right call."""

import pytest

import snapkit
from tests.conftest import path_of

FILE = str(path_of("v2.0.5/monday"))


@pytest.mark.parametrize(
    "call",
    [
        lambda snap: snapkit.who_could("submit-job", snap),
        lambda _: snapkit.who_could("submit-job", FILE),
        lambda snap: snapkit.who_could(snap, None),
        lambda snap: snapkit.who_could(snap, ["submit-job"]),
        lambda snap: snapkit.who_could(snap, "submit-job", snap),
        lambda snap: snapkit.who_could(snap, "read", scope=["node"]),
        lambda snap: snapkit.rights(snap, ["token"]),
        lambda snap: snapkit.history(snap, "jobs/shop/web"),
    ],
)
def test_a_wrong_argument_is_named(call):
    with snapkit.open(FILE) as snap, pytest.raises(snapkit.SnapshotError, match="The argument"):
        call(snap)
