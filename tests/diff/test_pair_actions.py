"""`Changes.actions` is the list of `snapkit diff`."""

import gc
import json
import weakref

import pytest

import snapkit
from snapkit.errors import SnapshotError
from tests._internal.raftlog.disks import unpacked
from tests.cli import run
from tests.conftest import ROOT

pytestmark = pytest.mark.runs("always")

WEEK = ROOT / "data/nightly/intrusion"
MONDAY, FRIDAY = WEEK / "monday.snap", WEEK / "friday.snap"


def listed_by_diff(*arguments):
    return [(each["Action"], "/".join(map(str, each["Key"])), each["Description"]) for each in diff_json(*arguments)]


def diff_json(*arguments):
    return json.loads(run("diff", *arguments, "--json").out)["actions"]


def rows(changes):
    return list(changes.actions[["Action", "KeyText", "Description"]].itertuples(index=False, name=None))


@pytest.mark.runs("ci")
@pytest.mark.parametrize(
    ("pair", "options", "flags"),
    [
        ((MONDAY, FRIDAY), {}, ()),
        ((FRIDAY, MONDAY), {}, ()),
        ((MONDAY, FRIDAY), {"tables": "jobs"}, ("--table", "jobs")),
        ((MONDAY, FRIDAY), {"reveal": True}, ("--reveal",)),
        ((ROOT / "data/edits/before.snap", ROOT / "data/edits/after.snap"), {"reveal": True}, ("--reveal",)),
    ],
)
def test_the_actions_are_those_of_the_command(pair, options, flags):
    expected = listed_by_diff(*pair, *flags)
    assert len(expected) > 2
    assert rows(snapkit.compare(*pair, **options)) == expected


@pytest.mark.runs("ci")
def test_the_earlier_actions_of_the_first_snapshot_are_left_out():
    changes, everything = snapkit.compare(MONDAY, FRIDAY), snapkit.actions(MONDAY, FRIDAY)
    assert list(changes.actions.columns) == list(everything.columns)
    is_earlier = (everything.Index <= changes.a.index).fillna(False)  # Some deletions have no index.
    assert list(changes.actions.Summary) == list(everything.Summary[~is_earlier])
    assert len(changes.actions) < len(everything)
    assert changes.actions.equals(snapkit.actions(MONDAY, FRIDAY, between=True))
    assert snapkit.compare(FRIDAY, FRIDAY).actions.empty


@pytest.mark.runs("ci")
def test_the_actions_outlive_the_snapshots_and_do_not_keep_them():
    with snapkit.Backups(WEEK) as backups:
        changes = snapkit.compare(backups[0], backups[-1])
        first = weakref.ref(backups[0])
    del backups
    gc.collect()
    assert first() is None
    del changes.actions["Action"]  # It is a copy.
    assert rows(changes) == listed_by_diff(MONDAY, FRIDAY)


@pytest.mark.runs("ci")
def test_a_comparison_of_open_snapshots_does_not_search_for_actions(monkeypatch):
    monkeypatch.setattr("snapkit.diff.pair_actions.actions", lambda *_, **__: pytest.fail("It has searched."))
    with snapkit.open(MONDAY) as monday, snapkit.open(FRIDAY) as friday:
        count = len(snapkit.compare(monday, friday))
        gc.collect()
    assert count > 0
    assert run("diff", MONDAY, FRIDAY, "--all").status == 1


def test_two_clusters_have_objects_but_no_actions():
    changes = snapkit.compare(MONDAY, ROOT / "data/edits/after.snap")
    assert len(changes.managed)
    with pytest.raises(SnapshotError, match="different clusters"):
        _ = changes.actions


def test_a_discarded_state_has_objects_but_no_actions(tmp_path):
    nights = unpacked("restore-in-the-middle", tmp_path) / "new/backups"
    changes = snapkit.compare(nights / "night-4.snap", nights / "night-5.snap")
    assert len(changes.managed)
    with pytest.raises(SnapshotError, match=r"discarded .*night-4.snap.*changes.managed"):
        _ = changes.actions
