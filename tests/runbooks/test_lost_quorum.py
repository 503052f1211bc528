"""The decisions of lost-quorum, with the responses of servers mocked. `tests/real/runbooks` has real ones."""

from contextlib import nullcontext

import pytest

import snapkit
from snapkit.runbooks.verdict import StepFailedError
from tests.runbooks.leaderless import without_leader
from tests.support import samples

pytestmark = pytest.mark.usefixtures("operator")


@pytest.mark.parametrize(("voters", "survivors"), [(3, 1), (4, 2), (5, 2)])
def test_half_of_the_voters_or_fewer_need_a_recovery(monkeypatch, voters, survivors):
    assert without_leader(monkeypatch, voters, survivors).find_survivors().status == "ok"


@pytest.mark.parametrize(("voters", "survivors"), [(3, 2), (4, 3), (5, 3)])
def test_a_majority_gets_no_peers_json(monkeypatch, voters, survivors):
    with pytest.raises(StepFailedError, match="which is a quorum"):
        without_leader(monkeypatch, voters, survivors).find_survivors()


def state(cluster_id, jobs_index):
    tables = {"cluster_metadata": [{"ClusterID": cluster_id}], "indexes": [{"Key": "jobs", "Value": jobs_index}]}
    return samples.archive(tables)


@pytest.mark.parametrize(
    ("cluster_id", "jobs_index", "has_state"),
    [("same", 5, True), ("same", 10**9, True), ("same", 3, False), ("other", 5, False)],
    ids=["unchanged", "written since", "an older state", "another cluster"],
)
def test_the_recovered_cluster_must_have_the_saved_state(monkeypatch, tmp_path, cluster_id, jobs_index, has_state):
    run = without_leader(monkeypatch, 3, 1)
    run.find_survivors()
    run.verdicts["Generate peers.json"] = run.ok("Installed.")
    run._saved = tmp_path / "quorum-lost.snap"
    run._saved.write_bytes(state("same", 5))
    monkeypatch.setattr(run, "_leader", lambda: "rpc0")
    monkeypatch.setattr(run, "log_in", lambda: run.client)
    monkeypatch.setattr(run, "_state_after_join", lambda: snapkit.open(state(cluster_id, jobs_index)))
    with nullcontext() if has_state else pytest.raises(StepFailedError, match="lost the saved state"):
        assert "It has the saved state." in run.check().text


@pytest.mark.runs("always")
@pytest.mark.parametrize("is_outdated", [False, True], ids=["no confirm", "confirm for other parameters"])
def test_peers_json_needs_a_confirmation(is_outdated, monkeypatch):
    run = without_leader(monkeypatch, 3, 1)
    if is_outdated:
        monkeypatch.setattr(run, "_confirm", "5e0c91ab")
        monkeypatch.setattr(
            run, "_changed_parameters_warning", lambda: "This run does NOT use your change of `address`."
        )
    run.find_survivors()
    run.verdicts["Save the state"] = run.ok("Saved.")
    with pytest.raises(StepFailedError, match="nothing was written"):
        run.write_peers()
    assert not (run.work / "peers.json").exists()


def test_the_timeline_keeps_the_servers_of_a_peers_json_whose_confirmation_was_not_checked(monkeypatch):
    run = without_leader(monkeypatch, 3, 1)
    monkeypatch.setattr(run, "_confirm", "5e0c91ab")
    run.find_survivors(), run.save_state(), run.write_peers()
    monkeypatch.setattr(run, "_leader", lambda: "rpc0")
    run.find_survivors(), run.save_state(), run.write_peers()
    summary = run.finish()
    assert ("Earlier in this run: Wrote" in summary.text, "repaired nothing" in repr(summary)) == (True, False)
    timeline = summary.details[-1]
    assert timeline.always_open
    assert "keeps s0, and removes s1 (192.0.2.1:4647), s2 (192.0.2.2:4647)" in str(timeline.rows)
