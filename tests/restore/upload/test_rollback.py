"""A rollback sends only the saved state, only with a confirmation, and only after it has saved the current one."""

from unittest import mock

import pytest

import snapkit
from snapkit.client.cluster_errors import ClusterError, PermissionDeniedError, response_error
from snapkit.errors import SnapshotError
from snapkit.findings import Finding
from snapkit.restore.restore import ConfirmationError, PreflightError, RestoreError, SafetySaveError
from snapkit.restore.upload.before import confirm_rollback
from tests.restore.restoring import failing
from tests.restore.small_restores import OTHER
from tests.support.failed_requests import UNKNOWN, fail_requests
from tests.support.ports import closed_address

SAVE = "GET /v1/operator/snapshot"
UNSAVED = Finding("preflight.data-lost", "error", "job db", "It is not saved.", "")


def assert_not_carried_out_later(small):
    with pytest.raises(ConfirmationError):
        small.roll_back(confirm=None)
    assert (small.resume().status, small.policies) == ("restored", {"backup"})


@pytest.mark.runs("always")
def test_a_rollback_needs_the_confirmation_and_saves_the_current_state_in_a_new_file(small):
    small.apply()
    small.write()
    with pytest.raises(ConfirmationError):
        small.roll_back(confirm="0123abcd")
    assert small.policies == {"backup", "late"}
    mine = small.safety.with_name("j-before-rolled-back.snap")
    mine.write_bytes(b"mine")
    small.roll_back()
    assert (small.policies, mine.read_bytes()) == ({"live"}, b"mine")
    with snapkit.open(mine.with_stem(f"{mine.stem}-2")) as saved:
        assert ("late",) in saved.records("acl_policies")

    small.write("newer")
    with pytest.raises(RestoreError, match="nothing to undo"):
        small.roll_back()
    assert (small.resume().status, small.policies) == ("rolled back", {"live", "newer"})


def test_a_restore_that_has_changed_nothing_is_not_undone(small):
    small.interrupt(is_applied=False)
    small.write()
    assert (small.roll_back().status, small.policies) == ("unchanged", {"live", "late"})


def test_a_restore_that_has_sent_nothing_is_not_undone(small):
    with mock.patch("snapkit.restore.upload.session.RestoreSession.send", side_effect=KeyboardInterrupt):
        small.interrupt(is_applied=False)
    small.client.restore(OTHER)
    assert (small.roll_back().status, small.policies) == ("unchanged", {"other"})


@pytest.mark.runs("always")
def test_a_server_that_can_not_be_compared_may_have_the_backup(small):
    small.interrupt(is_applied=False)
    assert small.roll_back(servers=[closed_address()]).status == "rolled back"


@pytest.mark.runs("always")
def test_only_the_file_that_was_saved_is_sent(small):
    small.apply()
    small.safety.write_bytes(OTHER)
    with pytest.raises(RestoreError, match="was altered"):
        small.roll_back()
    assert small.policies == {"backup"}


@pytest.mark.runs("always")
def test_without_a_safety_snapshot_there_is_no_rollback(small):
    small.apply(skip_safety_save=True)
    with pytest.raises(RestoreError, match="nothing to roll back to"):
        small.roll_back()


def test_a_safety_snapshot_is_verified_again_before_it_is_sent(small, monkeypatch):
    small.apply()
    monkeypatch.setattr(small.client, "_require_valid_state", mock.Mock(side_effect=SnapshotError("It is invalid.")))
    with pytest.raises(SnapshotError, match="It is invalid"):
        small.roll_back()
    assert small.policies == {"backup"}


def test_a_rollback_that_can_not_save_the_state_is_not_carried_out(small):
    small.apply()
    with pytest.MonkeyPatch.context() as patch:
        fail_requests(patch, SAVE)
        with pytest.raises(SafetySaveError):
            small.roll_back()
    assert_not_carried_out_later(small)


def test_one_failed_download_does_not_skip_the_save_after_an_interrupted_restore(small, monkeypatch):
    small.interrupt(is_applied=True)
    small.record("upload", "done")
    fail_requests(monkeypatch, SAVE, times=1)
    small.roll_back()
    assert small.safety.with_name("j-before-rolled-back.snap").exists()


def test_a_rejected_rollback_is_not_carried_out_later(small):
    small.apply()
    with pytest.raises(PermissionDeniedError):
        small.roll_back(client=failing(small, PermissionDeniedError("The server returned 403.", status=403), False))
    assert_not_carried_out_later(small)


def test_an_unsaved_disk_stops_a_rollback(small, monkeypatch):
    monkeypatch.setattr(confirm_rollback, "check_rollback", lambda *_: [UNSAVED])
    small.apply()
    with pytest.raises(PreflightError):
        small.roll_back()
    assert_not_carried_out_later(small)


def test_a_resumed_rollback_checks_the_disks_again(small, monkeypatch):
    small.apply()
    with pytest.raises(KeyboardInterrupt):
        small.roll_back(client=failing(small, KeyboardInterrupt(), False))
    monkeypatch.setattr(confirm_rollback, "check_rollback", lambda *_: [UNSAVED])
    with pytest.raises(PreflightError):
        small.resume()
    assert small.policies == {"backup"}


def test_an_applied_rollback_is_not_sent_again(small):
    small.apply()
    with pytest.raises(KeyboardInterrupt):
        small.roll_back(client=failing(small, KeyboardInterrupt(), True))
    small.write()
    assert (small.resume().status, small.policies) == ("rolled back", {"live", "late"})


def test_a_rollback_that_was_answered_is_not_sent_over_a_later_restore(small):
    small.apply()
    small.record("rollback", "begun")
    small.record("rollback-upload", "done")
    small.client.restore(OTHER)
    small.resume()
    assert small.policies == {"other"}


def test_a_clone_that_responds_late_is_not_even_saved(small, monkeypatch):
    small.apply()
    monkeypatch.setattr("snapkit.restore.upload.before.begin_or_resume.require_cluster_of_journal", mock.Mock())
    monkeypatch.setattr("snapkit.restore.planning.same_cluster.live_server_ids", lambda _: frozenset("x"))
    with pytest.raises(RestoreError, match="other servers"):
        small.roll_back()
    assert ("rollback-save begun" in small.steps, small.policies) == (False, {"backup"})


@pytest.mark.runs("always")
@pytest.mark.parametrize(
    ("failure", "error"),
    [(None, RestoreError), (response_error(*UNKNOWN, "", "GET", "the cluster"), ClusterError)],
    ids=["connected", "unknown"],
)
def test_new_servers_do_not_get_their_empty_state_back_while_clients_may_work(small, monkeypatch, failure, error):
    small.apply(plan=small.planned_for(new_servers=True))
    get = snapkit.Client.get
    stats = mock.Mock(side_effect=failure)
    monkeypatch.setattr(confirm_rollback, "list_allocations", lambda _: [mock.Mock(NodeID="n0", is_terminal=False)])
    monkeypatch.setattr(snapkit.Client, "get", lambda *a, **k: stats() if "node_id" in k else get(*a, **k))
    with pytest.raises(error, match="would stop"):
        small.roll_back()
    assert small.policies == {"backup"}
