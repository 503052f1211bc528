"""A backup is sent only as planned, only after the state is saved, and only once."""

from dataclasses import replace
from unittest import mock

import pytest

import snapkit
from snapkit.client.cluster_errors import PermissionDeniedError, RestoreUnclearError
from snapkit.errors import SnapshotError, SourceError, TargetExistsError
from snapkit.findings import Finding
from snapkit.restore import procedure
from snapkit.restore.journal import Journal, read
from snapkit.restore.options import Options
from snapkit.restore.restore import PlanChangedError, PreflightError, RestoreError, SafetySaveError
from snapkit.restore.sticky_disks.disk_list import DiskRecord, SavedDisk, read_record, write_record
from snapkit.restore.upload import safety_save, session
from snapkit.restore.upload.before import begin_or_resume, confirm_plan
from snapkit.restore.upload.before.interrupted_restores import require_no_held_jobs
from tests.restore.restoring import failing, late
from tests.restore.small_restores import BACKUP, LIVE, OTHER, small_state
from tests.support.failed_requests import fail_requests

pytestmark = pytest.mark.runs("always")

SAVE = "GET /v1/operator/snapshot"
DENIED = PermissionDeniedError("The server returned 403.", "x", "", 403, "Permission denied")
CUT = RestoreUnclearError("The server closed the connection.", "x")
UNSAVED = Finding("preflight.data-lost", "error", "job db", "It is not saved.", "")


def saved_policies(path):
    with snapkit.open(path) as saved:
        return {name for (name,) in saved.records("acl_policies")}


def files(small):
    return {path.name for path in small.journal.parent.iterdir()} - {small.backup.name}


def killed_after_the_save(small):
    with mock.patch.object(session.RestoreSession, "send", side_effect=KeyboardInterrupt):
        small.interrupt(is_applied=False)


# -- before the upload


def test_another_file_than_planned_is_not_sent(small):
    with pytest.raises(PlanChangedError, match="different file"):
        small.apply(OTHER, allow_changes=True)
    small.interrupt(is_applied=False)
    with pytest.raises(PlanChangedError, match="different file"):
        small.resume(src=OTHER, allow_changes=True)
    assert small.policies == {"live"}


@pytest.mark.runs("ci")
def test_a_plan_and_a_journal_are_refused_on_a_clone(small):
    with pytest.raises(PlanChangedError, match="another cluster"):
        small.apply(plan=small.planned_for(server_ids=["original"]))
    small.apply()
    other_servers = mock.patch("snapkit.restore.planning.same_cluster.live_server_ids", return_value=frozenset("x"))
    with other_servers, pytest.raises(RestoreError, match="other servers"):
        small.resume()


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("is_repeated", [False, True])
def test_nothing_is_sent_to_servers_that_can_not_be_identified(small, monkeypatch, is_repeated):
    if is_repeated:
        small.interrupt(is_applied=False)
    download = small.client.snapshot

    def snapshot(*, stale=False):
        if stale:  # as for the identity of the servers
            raise CUT
        return download()

    monkeypatch.setattr(small.client, "snapshot", snapshot)
    fail_requests(monkeypatch, "GET /v1/operator/raft/configuration")
    with pytest.raises(RestoreError, match="unknown whether these are the servers"):
        small.resume() if is_repeated else small.apply()
    assert small.policies == {"live"}


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("options", [{}, {"skip_safety_save": True}], ids=["saved", "not saved"])
def test_a_write_since_the_plan_stops_the_restore_and_leaves_no_file(small, options):
    small.write()
    with pytest.raises(PlanChangedError, match="acl_policies late"):
        small.apply(**options)
    assert (small.policies, files(small)) == ({"live", "late"}, set())


@pytest.mark.runs("ci")
def test_a_write_during_an_interruption_stops_the_upload(small):
    killed_after_the_save(small)
    small.write()
    with pytest.raises(PlanChangedError, match="acl_policies late"):
        small.resume()
    small.record("upload", "begun")
    with pytest.raises(PlanChangedError, match="acl_policies late"):
        small.resume()
    assert small.policies == {"live", "late"}


def test_a_write_between_the_checks_and_a_separate_save_stops_the_upload(small, monkeypatch):
    save = small.client.save

    def write_and_save(path, **options):
        if path != str(small.safety):
            raise SourceError("The file can't be written.")
        small.write()
        return save(path, **options)

    monkeypatch.setattr(small.client, "save", write_and_save)
    with pytest.raises(PlanChangedError, match="acl_policies late"):
        small.apply()
    assert (small.policies, files(small)) == ({"live", "late"}, set())


@pytest.mark.runs("ci")
def test_allow_changes_does_not_allow_another_cluster(small):
    killed_after_the_save(small)
    small.client.restore(small_state("foreign", 20, "0123abcd"))
    with pytest.raises(PlanChangedError, match="another cluster"):
        small.resume(allow_changes=True)
    small.record("upload", "begun")
    with pytest.raises(PlanChangedError, match="another cluster") as refusal:
        small.resume(allow_changes=True)
    assert "allow" not in refusal.value.advice
    assert small.policies == {"foreign"}


def test_an_error_since_the_plan_stops_the_restore_unless_it_is_accepted(small, monkeypatch):
    monkeypatch.setattr("shutil.disk_usage", lambda _: mock.Mock(free=0))
    with pytest.raises(PreflightError, match=r"preflight\.disk"):
        small.apply(accept=["preflight.quorum"])
    assert small.policies == {"live"}
    small.apply(accept=["preflight.disk"])
    assert small.policies == {"backup"}


def test_an_unsaved_disk_stops_the_first_upload_and_its_repetition(small):
    unsaved = mock.patch.object(confirm_plan, "check_restore", return_value=[UNSAVED])
    with unsaved, pytest.raises(PreflightError):
        small.apply()
    small.interrupt(is_applied=False)
    with unsaved, pytest.raises(PreflightError):
        small.resume()
    assert small.policies == {"live"}


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("known_by", ["servers", "address"])
def test_no_restore_begins_while_a_replica_waits_for_its_saved_disk(small, monkeypatch, tmp_path, known_by):
    plan = small.plan if known_by == "servers" else small.planned_for(server_ids=[])
    disks = DiskRecord((SavedDisk("default", "db.g[0]", "n0", "new", "n0", "old"),))
    for year, upload, record in ((2001, "upload", DiskRecord()), (2002, "rollback-upload", disks)):
        with Journal(tmp_path / f"{year}.jsonl", new=True) as journal:
            journal.write("begin", "done", plan=plan.to_json())
            write_record(journal, record, is_rollback=upload != "upload")
            with mock.patch("snapkit.restore.journal.format_iso_exact", return_value=f"{year}-01-01T00:00Z"):
                journal.write(upload, "done")
    running = [mock.Mock(ID="old", is_terminal=False)]
    monkeypatch.setattr("snapkit.restore.upload.before.interrupted_restores.list_allocations", lambda _: running)
    with pytest.raises(RestoreError, match=r"db\.g\[0]"):
        small.apply()
    assert small.policies == {"live"}
    monkeypatch.chdir(tmp_path)
    with pytest.raises(RestoreError, match=r"db\.g\[0]"):
        require_no_held_jobs(small.client, tmp_path / "elsewhere" / "j.jsonl")
    monkeypatch.setenv("HOME", str(tmp_path))
    work = tmp_path / "snapkit-incidents" / "yesterday"
    work.mkdir(parents=True)
    (tmp_path / "2002.jsonl").rename(work / "restore.jsonl")
    with pytest.raises(RestoreError, match=r"db\.g\[0]"):
        require_no_held_jobs(small.client, tmp_path / "j.jsonl")


@pytest.mark.runs("ci")
def test_the_first_upload_and_its_repetition_hand_on_the_disks_of_an_earlier_restore(small, monkeypatch, tmp_path):
    disk = SavedDisk("default", "db.g[0]", "n0", "new")
    with Journal(tmp_path / "earlier.jsonl", new=True) as journal:
        journal.write("begin", "done", plan=small.plan.to_json())
        write_record(journal, DiskRecord((disk,)), is_rollback=False)
        with mock.patch("snapkit.restore.journal.format_iso_exact", return_value="2100-01-01T00:00Z"):
            journal.write("upload", "done")
    with_target = disk._replace(to_node="n0", target="old")
    find_targets = mock.Mock(return_value=[with_target])
    monkeypatch.setattr("snapkit.restore.upload.before.left_over_disks._with_targets", find_targets)
    small.interrupt(is_applied=False)
    assert find_targets.call_args.args[1] == [disk]
    assert read_record(read(small.journal), is_rollback=False).pending == [with_target]
    with mock.patch.object(confirm_plan, "check_restore", return_value=[]) as check:
        small.resume()
    assert check.call_args.args[-1] == [with_target]


def test_a_cluster_that_must_not_be_written_to_gets_no_journal(small, monkeypatch):
    monkeypatch.setattr(begin_or_resume, "require_writable", mock.Mock(side_effect=SnapshotError("Use WSL.")))
    for action in (small.apply, small.resume):
        with pytest.raises(SnapshotError, match="Use WSL"):
            action()
    assert files(small) == set()


def test_a_raise_that_would_be_refused_stops_the_first_upload_too(small):
    with pytest.raises(RestoreError, match="no allocations"):
        small.apply(plan=small.planned_for(new_servers=True), raise_index=True)
    assert small.policies == {"live"}


def test_the_repr_of_the_options_has_no_secret():
    assert "hunter2" not in repr(Options(identity="hunter2", token_after="hunter2"))


def test_a_plan_shows_no_password_of_a_url(small):
    plan = replace(small.plan, archive=small.plan.archive | {"source": "https://ann:hunter2@example.com/a.snap"})
    assert "hunter2" not in repr(plan) + plan.to_text(details=True)


# -- the files of a restore


def test_the_safety_snapshot_replaces_no_file(small):
    small.safety.write_bytes(b"mine")
    with pytest.raises(TargetExistsError):
        small.apply()
    assert (small.safety.read_bytes(), small.policies) == (b"mine", {"live"})


def test_a_refusal_deletes_no_file_that_the_restore_has_not_written(small, monkeypatch):
    def refuse(*_):
        small.safety.write_bytes(b"mine")
        raise CUT

    with Journal(small.journal, new=True) as journal:
        journal.write("begin", "done")
    monkeypatch.setattr(confirm_plan, "plan_from", refuse)
    with pytest.raises(RestoreUnclearError):
        small.apply()
    assert (files(small), small.safety.read_bytes()) == ({"j.jsonl", "j-before.snap"}, b"mine")


def test_a_journal_that_another_process_has_just_resumed_is_not_reused(small, monkeypatch):
    with Journal(small.journal, new=True) as journal:
        journal.write("begin", "done")
        journal.write("upload", "begun")
    with pytest.raises(TargetExistsError):
        small.apply()
    monkeypatch.setattr(begin_or_resume, "changed_nothing", lambda _: True)
    with pytest.raises(TargetExistsError):
        small.apply()
    assert small.steps == ["begin done", "upload begun"]


def test_a_dangling_link_is_no_unused_path(tmp_path):
    (tmp_path / "a.snap").symlink_to("elsewhere")
    assert safety_save.unused_path(tmp_path / "a.snap") == tmp_path / "a-2.snap"


@pytest.mark.runs("ci")
def test_a_safety_snapshot_that_others_can_read_gets_a_warning(small, monkeypatch):
    monkeypatch.setattr("snapkit._internal.file_privacy._why_shared", lambda path: "is shared" * (path == small.safety))
    with pytest.warns(UserWarning, match="j-before.snap is shared"):
        small.apply()


@pytest.mark.runs("ci")
def test_the_safety_snapshot_gets_its_name_only_after_the_checks(small, monkeypatch):
    monkeypatch.setattr(confirm_plan, "plan_from", mock.Mock(side_effect=KeyboardInterrupt))
    small.interrupt(is_applied=False)
    assert files(small) == {"j.jsonl"}


@pytest.mark.runs("ci")
def test_a_resume_keeps_the_safety_snapshot_and_trusts_it_only_if_it_has_the_planned_state(small):
    killed_after_the_save(small)
    small.safety.write_bytes(OTHER)
    with pytest.raises(PlanChangedError):
        small.resume()
    assert (small.safety.read_bytes(), small.policies) == (OTHER, {"live"})


# -- during the upload


@pytest.mark.runs("ci")
def test_a_write_during_the_upload_is_saved_and_comes_back_with_a_rollback(small):
    small.apply(client=late(small.client, first=small.write))
    assert (small.policies, saved_policies(small.safety)) == ({"backup"}, {"live", "late"})
    with (
        begin_or_resume.reopen(small.client, small.journal, {"timeout": 0}) as run,
        begin_or_resume.session_of(run) as opened,
    ):
        assert "check.lost-write" in {finding.check for finding in procedure.check_state(opened).report.finding_list}
    small.roll_back()
    assert small.policies == {"live", "late"}


def test_another_restore_during_the_upload_aborts_it_and_keeps_the_safety_snapshot(small):
    with pytest.raises(PlanChangedError, match="Another restore"):
        small.apply(client=late(small.client, first=lambda: small.client.restore(OTHER)))
    assert (small.policies, saved_policies(small.safety)) == ({"other"}, {"live"})


@pytest.mark.runs("ci")
def test_a_write_that_can_not_be_saved_aborts_the_upload(small, monkeypatch):
    def write():
        small.write()
        fail_requests(monkeypatch, SAVE)

    with pytest.raises(SafetySaveError):
        small.apply(client=late(small.client, first=write))
    assert small.policies == {"live", "late"}


def test_a_disk_that_moves_during_the_upload_aborts_it(small, monkeypatch):
    monkeypatch.setattr(procedure, "require_no_move", mock.Mock(side_effect=PlanChangedError("It has moved.")))
    with pytest.raises(PlanChangedError, match="It has moved"):
        small.apply()
    assert small.policies == {"live"}


# -- after the upload


def test_a_rejected_backup_is_sent_again_only_by_a_new_restore_with_its_own_save(small):
    with pytest.raises(PermissionDeniedError):
        small.apply(client=failing(small, DENIED, False))
    assert (small.resume().status, small.policies) == ("unchanged", {"live"})
    with pytest.MonkeyPatch.context() as patch:
        fail_requests(patch, SAVE)
        with pytest.raises(RestoreError, match="can't be read"):
            small.resume()
    small.apply()
    assert files(small) == {"j.jsonl", "j-before.snap", "j-before-2.snap"}
    assert small.policies == {"backup"}


@pytest.mark.runs("ci")
def test_an_applied_backup_is_not_sent_again(small):
    small.interrupt(is_applied=True)
    small.write()
    for _ in range(2):  # The second one resumes a finished restore.
        assert small.resume(allow_changes=True).status == "restored"
    assert (small.policies, small.steps.count("upload begun")) == ({"backup", "late"}, 1)


def test_an_unclear_upload_is_repeated_only_once_the_cluster_shows_the_old_state(small):
    with pytest.raises(RestoreError, match="still has the old state"):
        small.apply(client=failing(small, CUT, False))
    with pytest.MonkeyPatch.context() as patch:
        fail_requests(patch, SAVE, times=1)
        with pytest.raises(RestoreError, match="can't be read"):
            small.resume()
    assert small.policies == {"live"}
    small.resume()
    assert (small.policies, small.safety.read_bytes()) == ({"backup"}, LIVE)


@pytest.fixture
def in_flight(small, monkeypatch):
    """Let the cluster apply the backup as soon as somebody waits for it."""
    detect = session.detect_state

    def detect_later(clients, states, index, seconds, **options):
        if seconds > 10 and small.policies == {"live"}:
            small.client.restore(BACKUP)
        return detect(clients, states, index, 0, **options)

    monkeypatch.setattr(session, "detect_state", detect_later)
    monkeypatch.setattr(session, "wait_for_snapshot", lambda *_: None)


@pytest.mark.runs("ci")
@pytest.mark.usefixtures("in_flight")
def test_an_upload_with_an_unclear_response_is_awaited(small):
    assert small.apply(client=failing(small, CUT, False), timeout=600).status == "restored"


@pytest.mark.runs("ci")
@pytest.mark.usefixtures("in_flight")
@pytest.mark.parametrize(("rollback", "status"), [(False, "restored"), (True, "rolled back")])
def test_the_upload_of_an_interrupted_process_is_awaited(small, rollback, status):
    small.interrupt(is_applied=False)
    assert small.resume(rollback=rollback, timeout=600).status == status
    assert small.steps.count("upload begun") == 1
