"""The credentials that a lock-out can't revoke: the leader's own token, and the secrets of nodes."""

import re

import pytest

import snapkit
from snapkit import Client, SnapshotError
from snapkit.restore.planning.preflight_inputs import RegionServer
from snapkit.runbooks.steps.lost_token import check_step
from snapkit.runbooks.steps.lost_token.compared_states import Situation
from snapkit.runbooks.steps.lost_token.remaining_access import old_nodes
from snapkit.runbooks.steps.lost_token.work_files import LockOutRecord
from tests.restore.restoring import CONFIRM, THURSDAY
from tests.runbooks.lock_out.responder import answer_with, obey, rows_of, stop_allocations
from tests.runbooks.running import run_cells
from tests.support import samples

RECORD = LockOutRecord("cluster", index=10)
ENDED = "5e0c91ab-0000-4000-8000-000000000000"  # the token of an earlier leader


def state(**tables):
    return snapkit.open(samples.archive(tables))


def node(name, secret):
    return {"ID": f"id-of-{name}", "Name": name, "SecretID": secret}


def evaluation(secret, index):
    return {"ID": f"{secret}-{index}", "LeaderACL": secret, "CreateIndex": index}


@pytest.fixture(scope="module")
def served():
    with snapkit.serve(THURSDAY) as cluster:
        yield Client(cluster.address, token=cluster.token), cluster.token


@pytest.mark.parametrize("place", ["baseline", "evidence", "live"])
def test_a_leader_s_token_that_still_works_fails_the_check(served, place):
    admin, secret = served
    states = {name: state(evals=[evaluation("", 1)]) for name in ("baseline", "evidence", "live")}
    states[place] = state(evals=[evaluation(secret, 8), evaluation(secret, 9)])
    situation = Situation(states["baseline"], [states["evidence"]], states["live"], RECORD, (), "")
    with pytest.raises(SnapshotError, match="accepts 1 old token: \"the leader's own token") as failure:
        check_step.try_old_access(admin, situation, RECORD, timeout=0)
    assert failure.value.advice.startswith("Restart the leader")
    assert secret not in str(failure.value)


def test_the_token_that_the_lock_out_s_own_rotation_has_stored_is_not_tried(served):
    admin, secret = served
    live = state(evals=[evaluation(ENDED, 9), evaluation(secret, 11)])
    text = check_step.try_old_access(admin, Situation(None, [], live, RECORD, (), ""), RECORD, timeout=0)
    assert text.startswith("The servers reject the old ACL tokens (1 tried).")


def test_a_node_is_old_if_it_has_an_old_secret_whatever_its_id():
    baseline = state(nodes=[node("a", "1"), node("replaced", "2"), node("purged", "3"), node("empty", "")])
    evidence = state(nodes=[node("late", "4")])
    live = state(nodes=[node("renamed", "1"), node("replaced", "5"), node("late", "4"), node("empty", "")])
    assert old_nodes(live, [baseline, evidence]) == ["late", "renamed"]


@pytest.mark.parametrize(
    ("servers", "warns"),
    [
        ({"1.4.14": "alive"}, False),
        ({"1.5.0": "alive"}, True),
        ({"1.7.7+ent": "alive"}, True),
        ({"1.8.0": "alive"}, True),
        ({"1.8.1": "alive"}, False),
        ({"1.4.14": "alive", "1.5.3": "alive"}, True),
        ({"1.7.7": "left", "1.9.7": "alive"}, False),
        ({"": "alive"}, False),
    ],
    ids=str,
)
def test_old_nodes_keep_the_check_open_only_if_a_server_trusts_them(servers, warns):
    members = [RegionServer(build, build, status, "") for build, status in servers.items()]
    live = state(nodes=[node("a", "1")])
    part = check_step._check_nodes(Situation(None, [live], live, RECORD, (), ""), RECORD, members)
    assert bool(part.tasks) == warns
    assert bool(part.state) == warns


@pytest.mark.usefixtures("operator")
def test_the_warning_about_old_nodes_ends_when_it_is_accepted(monkeypatch):
    answer_with(monkeypatch, obey)
    monkeypatch.setattr(check_step, "region_servers", lambda _: ("global", [RegionServer("s", "1.7.7", "alive", "")]))
    with snapkit.serve(THURSDAY) as cluster:
        monkeypatch.setenv("NOMAD_TOKEN", cluster.token)
        baseline = Client(cluster.address, token=cluster.token).save("baseline.snap").path
        given = {"address": cluster.address, "confirm": CONFIRM, "work": "work", "leaked": "management"}
        stop_allocations(run_cells("lost-token", **given, baseline=baseline).client)
        run = run_cells("lost-token", **given, baseline=baseline)
        summary = run.finish()
        assert summary.status == "warning"
        assert "Do NOT store new secrets yet" in summary.text
        (task,) = run.verdicts["Check the lock-out"].todo
        accepted = re.findall(r"nodes/old@\d+", task)

        summary = run_cells("lost-token", **given, baseline=baseline, accepted=accepted).finish()
        assert summary.status == "ok"
        assert dict(rows_of(summary, "State"))["Nodes"].endswith("client2. You have accepted that.")
