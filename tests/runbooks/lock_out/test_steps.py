"""When the lock-out starts, and what its check accepts. A served snapshot stands for the cluster."""

from dataclasses import replace
from pathlib import Path

import pytest

import snapkit
from snapkit import Client
from snapkit.runbooks.lock_out import procedure
from snapkit.runbooks.lock_out.leftovers import OldAllocations
from snapkit.runbooks.lock_out.ways_in import is_way_in
from snapkit.runbooks.lock_out.work_files import read_record, token_file_lock, write_record
from snapkit.runbooks.verdict import StepFailedError
from tests.conftest import path_of
from tests.restore.restoring import CONFIRM, THURSDAY
from tests.runbooks.lock_out.responder import (
    READS_NODES,
    READS_VARIABLES,
    answer_with,
    before_lock_out,
    new_secret,
    obey,
    put_policy,
    rows_of,
    saved_secret,
    token_names,
)
from tests.runbooks.running import RELEASED, run_cells

pytestmark = [pytest.mark.essential, pytest.mark.usefixtures("operator")]


@pytest.fixture
def cluster(operator, monkeypatch):
    with snapkit.serve(THURSDAY, allow_anonymous=True) as cluster:
        monkeypatch.setenv("NOMAD_TOKEN", cluster.token)
        yield cluster


@pytest.fixture
def run(cluster, monkeypatch):
    answer_with(monkeypatch, obey)
    return before_lock_out(cluster.address, cluster.token, "work")


def test_neither_confirm_nor_an_old_copy_nor_a_client_token_locks_out(cluster, monkeypatch):
    given = {"address": cluster.address, "confirm": CONFIRM}
    assert run_cells("lost-token", **given, leaked="management").finish().status == "warning"
    answer_with(monkeypatch, obey)
    old_copy = run_cells("lost-token", of=RELEASED, **given, leaked="management")
    assert "has a current copy" in old_copy.finish().todo[0]
    assert cluster.changes == 0
    run_cells("lost-token", **given, leaked="intern")
    assert cluster.changes == 1


def test_nothing_is_written_without_the_phrase_the_lock_or_the_evidence(cluster, run, monkeypatch):
    with token_file_lock(run.work), pytest.raises(StepFailedError, match="Another notebook"):
        run.lock_out()
    monkeypatch.setattr(run, "new_file", lambda name: Path("/dev/null", name))
    with pytest.raises(StepFailedError, match="evidence"):
        run.lock_out()
    answer_with(monkeypatch, lambda _: CONFIRM)
    with pytest.raises(StepFailedError, match="The input is not"):
        run.lock_out()
    answer_with(monkeypatch, lambda _: "")
    assert run.lock_out().status == "warning"
    assert cluster.changes == 0


@pytest.mark.parametrize("has_token", [True, False], ids=["lock-out", "own token"])
def test_another_cluster_never_replaces_the_only_token(run, has_token):
    run.lock_out()
    only_secret = saved_secret("work")
    backup = path_of("v1.8.4/tuesday")
    with snapkit.serve(backup) as other:
        second = snapkit.LostToken(address=other.address, backup=backup, work="work")
        second.known_tokens = lambda: [other.token] if has_token else []
        second.regain_access(), second.list_secrets("management"), second.revoke_token()
        assert second.cluster_id != run.cluster_id
        write_token = second.lock_out if has_token else second.create_token
        with pytest.raises(StepFailedError, match="lock-out of another cluster"):
            write_token()
        assert other.changes == 0
    assert saved_secret("work") == only_secret


def test_a_region_that_is_down_counts(cluster, run, monkeypatch):
    members = [*run.client.members(), {"Status": "failed", "Tags": {"region": "west"}}]
    monkeypatch.setattr(Client, "members", lambda _: members)
    assert "#in-several-regions" in run.lock_out().todo[0]
    assert cluster.changes == 0


def test_the_name_of_a_token_does_not_prove_a_lock_out(run):
    new_secret(run.client, "lock-out 0123abcd (done)")
    assert run.lock_out().status == run.check_lock_out(THURSDAY).status == "warning"


@pytest.mark.parametrize(
    ("name", "error"), [("again", "5 rounds"), ("lock-out 0123abcd (running)", "Another lock-out")]
)
def test_tokens_that_keep_appearing_stop_it(run, monkeypatch, name, error):
    monkeypatch.setattr(procedure, "ways_in", lambda client: new_secret(client, name) and [])
    with pytest.raises(StepFailedError, match=error):
        run.lock_out()
    assert name in token_names(run.client_with(saved_secret("work")))


def test_an_earlier_lock_out_does_not_cover_a_newer_token(cluster, run):
    run.lock_out()
    new_secret(run.client, "later")
    assert before_lock_out(cluster.address, "", "work", "later").lock_out().status == "warning"


def test_an_old_lock_out_counts_only_if_a_person_says_that_the_leak_is_the_same(run, monkeypatch):
    def counts(answer):
        answer_with(monkeypatch, lambda _: answer)
        has_passed = run.lock_out().status == "ok"
        assert ("rejects all old tokens" in run.check_lock_out(THURSDAY).text) == has_passed
        return has_passed

    run.lock_out()
    assert [counts(None), counts("")] == [False, True]
    write_record(run.work, replace(read_record(run.work, run.cluster_id), finished="2001-01-01 00:00:00"))
    assert [counts(None), counts(""), counts("same leak")] == [False, False, True]


def test_the_check_passes_only_when_nothing_is_left(run, monkeypatch):
    def unsettled(*arguments):
        return [name for name, _ in rows_of(run.check_lock_out(*arguments), "Not accounted for")]

    anonymous = run.client.get("/v1/acl/policy/anonymous").value
    run.lock_out()
    run.check()
    assert run.check_lock_out(THURSDAY).status == "warning"
    for allocation in run.client.get("/v1/allocations", namespace="*").value:
        if allocation["ClientStatus"] == "running":
            run.client.put(f"/v1/allocation/{allocation['ID']}/stop", {})
    assert run.check_lock_out().status == "warning"
    assert run.check_lock_out(THURSDAY).status == run.finish().status == "ok"

    run.client.put("/v1/acl/policy/anonymous", anonymous)
    (accepted,) = unsettled(THURSDAY)
    assert run.finish().status == "warning"
    assert "can list jobs" in run.check_lock_out(THURSDAY, accepted).text
    assert run.finish().status == "ok"
    put_policy(run.client, "anonymous", READS_VARIABLES)
    assert len(unsettled(THURSDAY, accepted)) == 1

    for baseline in ("work/evidence.snap", run.client.save("new.snap").path, path_of("v2.0.5/monday").parent):
        with pytest.raises(StepFailedError, match="one backup from before the leak"):
            run.check_lock_out(baseline)


def test_the_check_fails_after_a_restore_has_brought_old_tokens_back(cluster, run):
    run.lock_out()
    run.client.restore(THURSDAY)
    again = before_lock_out(cluster.address, cluster.token, "work")
    again.timeout = 0
    again.lock_out()
    with pytest.raises(StepFailedError, match=r"accepts \d old tokens"):
        again.check_lock_out(THURSDAY)


@pytest.mark.parametrize(
    ("rules", "expected"),
    [(READS_VARIABLES, False), ('node { policy = "deny" }', False), (READS_NODES, True), ("not { known", True)],
)
def test_a_jobs_policy_is_deleted_only_if_it_may_grant_more_than_variables(rules, expected):
    assert is_way_in({"Name": "p", "Rules": rules, "JobACL": {"Namespace": "shop"}}) == expected
    assert not is_way_in({"Name": "p", "Rules": rules, "JobACL": {"Namespace": "", "JobID": ""}})


@pytest.mark.parametrize(("kind", "count"), [("service", 1), ("system", 1), ("batch", 0), ("sysbatch", 0)])
def test_batch_work_is_never_stopped(kind, count):
    assert len(OldAllocations("shop", "job", kind, ["a"], []).commands((1, 9, 7), can_start=True)) == count


def test_a_stopped_system_allocation_is_replaced():
    commands = OldAllocations("shop", "logs", "system", ["a"], []).commands((1, 4, 9), can_start=True)
    assert commands == ["nomad alloc stop -namespace=shop a", "nomad job eval -detach -namespace=shop logs"]


def test_a_backup_without_management_tokens_serves_for_practice(monkeypatch):
    monkeypatch.setattr("snapkit.runbooks.lost_token.management_tokens", lambda *_: [])
    assert run_cells("lost-token").finish().text.startswith("The practice run is complete.")
