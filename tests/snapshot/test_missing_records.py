"""The error for a missing record suggests similar names, but searches for them only if its advice is read."""

import copy
import difflib
import pickle

import pytest

import snapkit
from snapkit.errors import NotInSnapshotError
from tests.conftest import path_of

pytestmark = pytest.mark.runs("always")


def error_for(*key):
    """Return the error after the snapshot is closed, as a caller outside the `with` block gets it."""
    with snapkit.open(path_of("v2.0.5/friday")) as snap, pytest.raises(NotInSnapshotError) as caught:
        snap.get(*key)
    return caught.value


@pytest.mark.runs("ci")
def test_similar_names_are_searched_once_and_only_for_the_advice(monkeypatch):
    searches = []
    search = difflib.get_close_matches
    monkeypatch.setattr(difflib, "get_close_matches", lambda *given: searches.append(given) or search(*given))
    error = error_for("jobs", "shop", "wbe")
    assert searches == []
    assert error.advice == "Did you mean shop/web?"
    assert str(error).endswith("Did you mean shop/web?")
    assert len(searches) == 1


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("duplicate", [copy.copy, lambda error: pickle.loads(pickle.dumps(error))])
@pytest.mark.parametrize(
    ("key", "advice"),
    [
        (("jobs", "shop", "wbe"), "Did you mean shop/web?"),
        (("nodes", "client1"), "find('nodes', 'client1') returns its ID."),
        (("nodes", "Client1"), "Did you mean client1?"),
        (("evals", "00000000-0000-0000-0000-000000000000"), ""),
    ],
)
def test_a_copy_of_the_error_has_the_advice(duplicate, key, advice):
    assert duplicate(error_for(*key)).advice == advice
