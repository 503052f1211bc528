"""A masked column is sorted by the ranks of its real values. The order must be that of `reveal=True`."""

import pytest

import snapkit
from tests.support import samples

SERIALS = ["b-10", None, "B-2", "ä", "b-10", "", "a", None, "b-9", "a"]


@pytest.fixture(scope="module")
def frames():
    """Return the masked and the revealed table."""
    nodes = [
        {"ID": str(number), "Meta": None if serial is None else {"serial": serial}}
        for number, serial in enumerate(SERIALS)
    ]
    with snapkit.open(samples.archive({"nodes": nodes})) as snap:
        return [snap.table("nodes", ["Meta.serial"], reveal=each) for each in (False, True)]


@pytest.mark.parametrize("ascending", [True, False])
@pytest.mark.parametrize("na_position", ["first", "last"])
def test_the_order_is_that_of_the_real_values(frames, ascending, na_position):
    options = {"ascending": ascending, "na_position": na_position, "kind": "stable"}
    masked, revealed = (frame.sort_values("Meta.serial", **options) for frame in frames)
    assert list(masked.index) == list(revealed.index)
    assert "b-10" in revealed.to_string()
    assert "b-10" not in masked.to_string()


@pytest.mark.parametrize("method", ["idxmin", "idxmax", "rank"])
def test_other_methods_that_use_the_ranks_agree(frames, method):
    masked, revealed = (getattr(frame["Meta.serial"], method)() for frame in frames)
    if method == "rank":
        masked, revealed = (each.fillna(0).tolist() for each in (masked, revealed))
    assert masked == revealed
