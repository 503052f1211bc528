"""Triage puts a restore first, and does not take the records that it brought back for new ones."""

from __future__ import annotations

import pytest

import snapkit
from tests.cli import run
from tests.investigate.triage.builders import MINER, deregistered, env, gone, job, restore, snapshots
from tests.support import samples


def purged(name, index):
    evaluation = deregistered(name)
    return evaluation._replace(record=evaluation.record | {"CreateTime": (samples.SECONDS + index) * 10**9})


OLD, NEW = purged("old", 7), purged("new", 13)
#: The evaluation of a purge is collected, and the restore brings it back.
HISTORY = ([job(), OLD], [gone(OLD), env(A="1")])


def purges(*archives):
    found = snapkit.triage(*archives).finding_list
    return [action.key[1] for each in found if each.check == "triage.unseen-job-purged" for action in each.actions]


@pytest.mark.runs("always")
def test_only_a_job_that_was_purged_after_the_first_snapshot_is_named():
    archives = snapshots(*HISTORY, [restore(0), NEW, job("miner", sh=MINER)])
    for given in (archives, archives[1:]):
        assert purges(*given) == ["new"]
        found = snapkit.triage(*given)
        assert not found.ok
        assert "default/old" not in found.to_text(details=True)


def test_an_old_purge_is_not_named_after_a_rollback_that_left_no_trace():
    assert purges(*snapshots([job(), OLD], NEW)) == ["new"]


def test_a_single_snapshot_still_shows_its_purges():
    assert purges(*snapshots([OLD])) == ["old"]


def test_a_purge_is_reported_once_even_if_only_the_restored_state_has_it():
    first, with_trace, without, restored = snapshots([], *HISTORY, restore(1))
    assert purges(first, with_trace, without, restored) == purges(first, without, restored) == ["old"]
    assert [key for key in snapkit.actions(first, with_trace, without, restored)["Key"] if "old" in key] == [
        ("default", "old")
    ]


def test_the_restore_comes_before_the_findings():
    found = snapkit.triage(*snapshots(*HISTORY, [restore(0), NEW]))
    assert found.to_text().count("The cluster was restored") == 1
    for text in (found.to_text(), found._repr_html_()):
        assert text.index("The cluster was restored") < text.index("Job default/new was purged")


def test_a_diff_names_the_restore_as_the_possible_cause_of_a_difference(tmp_path):
    paths = tmp_path / "a.snap", tmp_path / "b.snap"
    for path, archive in zip(paths, snapshots(*HISTORY, restore(0))[1:], strict=True):
        path.write_bytes(archive)
    assert "differs between the two snapshots. The restore may explain this." in run("diff", *paths).out
