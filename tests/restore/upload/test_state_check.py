"""A cluster that has not got the whole backup does not pass the check after the upload."""

from unittest import mock

import pytest

import snapkit
from snapkit.emulator.server import Faults
from snapkit.restore import procedure
from snapkit.restore.upload.after import clients_out_of_sync, compare_with_backup, state_check
from snapkit.restore.upload.after.garbage_collected import Collected
from snapkit.restore.upload.before.begin_or_resume import reopen, session_of
from tests.restore.restoring import check, errors
from tests.restore.small_restores import LIVE, OTHER, small_state
from tests.support import samples
from tests.support.failed_requests import fail_requests


def errors_after(small, **options):
    with reopen(small.client, small.journal, {"timeout": 0, **options}) as run, session_of(run) as session:
        return errors(procedure.check_state(session).report)


def test_a_server_or_a_cluster_with_another_state_is_an_error(small):
    small.apply()
    with mock.patch.object(state_check, "detect_state", return_value=("before", "")):
        assert errors_after(small, servers=[small.cluster.address]) == ["check.server-differs"]
    small.client.restore(OTHER)
    assert errors_after(small) == ["check.other-restore"]


def test_missing_and_extra_objects_and_a_lower_index_are_errors(small):
    report = check(small.client, small_state("newer", 30), timeout=0)
    assert sorted(errors(report)) == ["check.extra", "check.index-table", "check.missing"]


def test_a_variable_that_can_not_be_decrypted_is_an_error(small):
    backup = small_state("backup", 10, variables=[{"Namespace": "default", "Path": "p", "KeyID": "k"}])
    small.client.restore(backup, force=True)
    assert errors(check(small.client, backup, timeout=0)) == ["check.variable"]


def test_a_cluster_without_a_leader_is_an_error(small):
    small.cluster.faults = Faults(no_leader=True)
    assert errors(check(small.client, LIVE, timeout=0)) == ["check.leader", "check.unreadable"]


def test_the_settings_of_autopilot_are_written_back_only_until_a_check_has_passed(small, monkeypatch):
    small.apply()
    monkeypatch.setattr(compare_with_backup, "autopilot_settings", lambda _: {"MinQuorum": 99})
    writes = fail_requests(monkeypatch, "PUT /v1/operator/autopilot/configuration")
    errors_after(small)
    small.record("end", "done", status="restored", message="", state_ok=True)
    errors_after(small)
    assert len(writes) == 1


def test_a_job_that_may_run_on_a_silent_client_is_known_to_the_repair(small, monkeypatch):
    orphan = mock.Mock(job=("default", "web"), is_system=False, node="n9", node_name="n9")
    monkeypatch.setattr(compare_with_backup, "find_orphans", lambda *_: [orphan])
    watch = mock.Mock(side_effect=KeyboardInterrupt)
    monkeypatch.setattr(compare_with_backup, "JobWatch", watch)
    with snapkit.open(LIVE) as live, pytest.raises(KeyboardInterrupt):
        compare_with_backup.check_cluster(small.client, live, replaced=live, timeout=0)
    assert {("default", "web"): ("n9",)} in watch.call_args.args


@pytest.mark.runs("always")
@pytest.mark.parametrize(("unsaved", "work"), [(0, {"n0": ["a"]}), (1, None), (None, None)])
def test_what_the_clients_ran_is_known_only_if_no_write_followed_the_save(unsaved, work):
    assert state_check.work_before(mock.Mock(latest={"clients": {"n0": ["a"]}, "unsaved": unsaved}.get)) == work


@pytest.mark.runs("always")
def test_a_ready_node_and_a_needed_key_were_not_collected():
    backup = {"nodes": [{"ID": "n0", "Status": "ready"}], "root_keys": [{"KeyID": "k"}]}
    indexes = [{"Key": table, "Value": 10**9} for table in backup]
    now = {"indexes": indexes, "variables": [{"Namespace": "default", "Path": "p", "KeyID": "k"}]}
    with snapkit.open(samples.archive(now)) as live, snapkit.open(samples.archive(backup)) as restored:
        assert not Collected(live, restored).includes("nodes", ("n0",))
        assert not Collected(live, restored).includes("root_keys", ("k",))


@pytest.mark.runs("always")
def test_only_a_client_of_the_old_servers_that_has_missed_the_probe_gets_another(recovery):
    recovery.release("web", node="n0")
    recovery.add_newer("other", node="n1")
    recovery.upload()
    recovery.journal.write("probe", "done", obeying=["n0"])
    assert clients_out_of_sync.unwoken_clients(recovery.session) == {"n1"}
    recovery.session.run.plan.has_new_servers = True
    assert clients_out_of_sync.unwoken_clients(recovery.session) == set()
