"""Short IDs: a prefix finds its object, several matches are an error, and a name is never taken for a prefix."""

from __future__ import annotations

import uuid

import pytest
from hypothesis import given
from hypothesis import strategies as st

import snapkit
from snapkit.errors import AmbiguousError, NotInSnapshotError
from snapkit.snapshot.ids import match_prefix, resolve_prefix
from tests.conftest import path_of

pytestmark = pytest.mark.runs("always")

IDS = st.lists(st.builds(lambda n: str(uuid.UUID(int=n)), st.integers(0, 2**128 - 1)), min_size=1, unique=True)


@pytest.mark.runs("ci")
@given(IDS, st.data())
def test_a_prefix_finds_every_id_that_starts_with_it(ids: list[str], data: st.DataObject) -> None:
    meant = data.draw(st.sampled_from(ids))
    short = meant[: data.draw(st.integers(1, 36))]
    keys = [(each,) for each in ids]
    found = match_prefix((short,), keys)
    assert (meant,) in found
    assert found == [(each,) for each in ids if each.startswith(short)]
    if len(found) == 1:
        assert resolve_prefix((short,), keys, "here") == (meant,)
    else:
        with pytest.raises(AmbiguousError, match=f"here: {len(found)} IDs begin with"):
            resolve_prefix((short,), keys, "here")


def test_full_ids_and_names_are_returned_unchanged() -> None:
    ids = [str(uuid.UUID(int=n)) for n in range(30)]
    keys = [(each,) for each in ids]
    assert resolve_prefix(keys[7], keys, "here") == keys[7]
    for key in ("", "9", "-", ids[0] + "0", ids[0].replace("0", "x")):
        assert resolve_prefix((key,), keys, "here") == (key,)
    assert match_prefix(("shop", "we"), [("shop", "web")]) == []
    assert match_prefix(("shop", ids[3][:9]), [("shop", ids[3])]) == [("shop", each) for each in ids[3:4]]
    assert match_prefix(("sho", ids[3]), [("shop", ids[3])]) == []
    assert match_prefix((ids[3],), [(ids[3], "1")]) == [], "half a key is none"
    assert match_prefix(("0",), [*keys, *keys]) == keys, "a record that stands twice is one"


def test_an_ambiguous_prefix_lists_up_to_ten_ids() -> None:
    ids = [str(uuid.UUID(int=n)) for n in range(12)]
    with pytest.raises(AmbiguousError) as caught:
        resolve_prefix(("shop", "00000000"), [("shop", each) for each in ids], "table host_volumes")
    assert str(caught.value) == (
        "table host_volumes: 12 IDs begin with 'shop/00000000'. Use a longer prefix: "
        f"{', '.join(f'shop/{each}' for each in ids[:10])} and 2 more."
    )


@pytest.mark.runs("ci")
def test_find_accepts_short_ids_and_get_only_full_ones() -> None:
    with snapkit.open(path_of("v2.0.5/friday")) as snap:
        for table in ("allocs", "evals", "nodes", "deployments", "acl_tokens", "acl_roles", "root_keys"):
            for id_ in snap.table(table, []).index:
                assert snap.find(table, id_[:8]) == (id_,)
                with pytest.raises(NotInSnapshotError, match=f"Did you mean {id_}"):
                    snap.get(table, id_[:8])
        assert snap.find("jobs", "shop", "web") == snap.find("jobs", ("shop", "web")) == ("shop", "web")
        for table, *key in (("jobs", "shop", "we"), ("acl_policies", "anonymou"), ("allocs", ""), ("allocs", "a", "b")):
            with pytest.raises(NotInSnapshotError):
                snap.find(table, *key)
        with pytest.raises(AmbiguousError):
            snap.find("allocs", "0")
