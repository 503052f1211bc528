"""A healthy cluster with a past gets no error. `recorded/` has files of this test, from its `--basetemp`."""

from __future__ import annotations

from pathlib import Path

import pytest

import snapkit
from tests.aged.cluster import age
from tests.aged.facts import alarms, empty_eval_updates, keys_of_ended_allocs
from tests.support.agents import release


def test_backups_and_a_follower_of_an_aged_cluster_are_good(tmp_path: Path) -> None:
    if release() < (1, 11):
        pytest.skip("The history renews a node identity, which needs Nomad 1.11.")
    backups, follower = age(tmp_path)
    for backup in backups:
        assert alarms(snapkit.verify(backup).finding_list) == []
        assert alarms(snapkit.rehearse(backup)) == []
    last = snapkit.open(backups[-1])
    assert keys_of_ended_allocs(last) - set(last.table("root_keys").index)
    assert empty_eval_updates(follower)
    assert alarms(snapkit.verify(follower).finding_list) == []

    newest = snapkit.rebuild(follower, tmp_path / "newest.snap")
    assert not newest.loss
    assert newest.index > last.meta.index
    rebuilt = snapkit.rebuild(follower, tmp_path / "rebuilt.snap", index=last.meta.index)
    changes = snapkit.compare(last, snapkit.open(rebuilt.path))
    assert set(changes.objects["Change"]) <= {"changed"}
    assert set(changes.fields["Path"]) <= {"Hash"}  # each server computes that of the built-in node pools
