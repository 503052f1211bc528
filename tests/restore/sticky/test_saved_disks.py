"""snapkit's checks of the saved disks, on a mock: before the upload, before a restart, and afterwards."""

import math

import pytest

import snapkit
from snapkit.restore.messages import CHECKS
from snapkit.restore.planning.job_effect import JobEffect, StickyDisk
from snapkit.restore.planning.node_effects import DATA_LOST
from snapkit.restore.restore import PlanChangedError
from snapkit.restore.state.removed_allocations import RemovedAllocations
from snapkit.restore.sticky.disk_list import DiskRecord, SavedDisk, read_list
from snapkit.restore.sticky.markers import SAVED, with_saves
from snapkit.restore.sticky.save_check import check_restore, require_no_move
from snapkit.restore.sticky.tracking import DATA_FIRST, check_disks, retire_lists
from snapkit.restore.sticky.undo_disks import undo_effects
from tests.restore.node_states import DB, alloc, state
from tests.restore.recovery import FOLLOWS

pytestmark = pytest.mark.essential

TARGET = "00000000-db"
DISK = SavedDisk("default", "db.g[0]", "n1", "new", "n0", TARGET)
MARKER = f".snapkit_new_{TARGET}"


def put_back(cluster, allocation=TARGET):
    cluster.files[allocation] |= {"alloc/data": [MARKER, f"{MARKER}.t"], "t/local": [MARKER]}


def with_disks(*disks):
    return [JobEffect("default", "db", "service", "running", "running", disks=disks)]


@pytest.fixture
def saved(recovery):
    """A restore on the old servers, for which the disk of `db` was saved, and that of `cache` was not."""
    recovery.release("db", sticky=True)
    recovery.release("cache", sticky=True)
    recovery.upload()
    recovery.session.record_disks(DiskRecord((DISK,)))
    return recovery


def severities(recovery):
    findings = recovery.findings("check.job-data")
    return {place.removeprefix("job default/"): finding.severity for place, finding in findings.items()}


def test_only_a_saved_replica_is_held_back_and_only_until_its_data_is_in_place(saved):
    script = saved.session.sticky_script
    steps = saved.check(FOLLOWS)
    assert (saved.restarted, severities(saved)) == ({"cache"}, {"db": "error", "cache": "warning"})
    assert [step.kind for step in steps] == ["put data back", "repair"]
    retire_lists(saved.session, saved.checked, has_steps=True)
    assert script.listed() == [DISK]

    put_back(saved.cluster)
    assert (saved.check(FOLLOWS), saved.restarted, severities(saved)) == ([], {"db"}, {})
    retire_lists(saved.session, saved.checked, has_steps=False)
    assert script.listed() == saved.session.disk_record.pending == []


@pytest.mark.parametrize("lost", ["alloc/data", "t/local"])
def test_a_part_that_the_running_allocation_lacks_is_an_error_with_the_path_of_the_copy(saved, lost):
    put_back(saved.cluster)
    saved.check(FOLLOWS)
    for files in saved.cluster.files.values():
        files.pop(lost, None)
    saved.check()
    assert "alloc/new.keep on n1" in saved.findings("check.job-data")["job default/db"].message
    assert (saved.checked.report.ok, saved.checked.report.state_ok) == (False, True)


def test_a_restart_by_name_goes_without_the_data_and_stays_a_warning(saved):
    saved.check(FOLLOWS, named=["default/db"])
    assert "db" in saved.restarted
    assert (saved.check(), severities(saved)) == ([], {"db": "warning"})


def test_the_data_is_put_back_before_any_agent_is_restarted(saved):
    saved.lose("ingress", kind="system", port=443)
    saved.upload()
    assert [step.kind for step in saved.check(FOLLOWS)] == ["put data back", "caveat", "restart agents", "repair"]


@pytest.mark.parametrize("check", ["check.client-asleep", "check.client-not-probed"])
def test_a_finding_that_advises_an_agent_restart_puts_the_data_first(saved, check):
    saved.check()
    saved.checked = saved.checked.with_findings([CHECKS[check].finding("node n1", "")])

    def advice():
        saved.checked = check_disks(saved.session, saved.checked)
        return saved.findings(check)["node n1"].advice

    assert advice().startswith(DATA_FIRST)
    assert advice().count(DATA_FIRST) == 1
    put_back(saved.cluster)
    assert DATA_FIRST not in advice()


def test_a_batch_job_gets_its_restart_command_only_when_its_data_is_in_place(recovery):
    recovery.release("db", sticky=True, kind="batch")
    recovery.upload()
    recovery.session.record_disks(DiskRecord((DISK,)))
    assert [step.kind for step in recovery.check()] == ["put data back", "repair"]
    assert "default/db" not in recovery.findings("check.job-lost")["job default/db"].advice
    put_back(recovery.cluster)
    recovery.check(FOLLOWS)
    assert "default/db" in recovery.findings("check.job-lost")["job default/db"].advice


def forget(cluster, allocation):
    cluster.allocs[allocation]["TaskStates"]["t"]["Events"].append({"Type": "Received", "Time": 3})


@pytest.mark.parametrize("named", [[], ["default/db"]], ids=["lost", "named"])
@pytest.mark.parametrize("collects", [True, False])
def test_a_forgotten_allocation_is_not_stopped_on_a_client_that_collects_at_once(saved, collects, named):
    cluster = saved.cluster
    forget(cluster, TARGET)
    cluster.collecting = {"n0"} if collects else set()
    put_back(cluster)
    steps = saved.check(FOLLOWS, named=named)
    assert saved.session.disk_record.pending == [DISK]
    assert cluster.allocs[TARGET]["DesiredStatus"] == ("run" if collects else "stop")
    assert any(step.restart_nodes == ("n0",) for step in steps) is collects


def test_the_outcome_names_the_batch_job_that_the_agent_restart_starts_too(saved):
    saved.lose("billing", kind="batch")
    saved.upload()
    for allocation in saved.cluster.ended:
        forget(saved.cluster, allocation)
    saved.cluster.collecting = {"n0"}
    put_back(saved.cluster)
    assert any("also start billing.g[0] on n0" in step.text for step in saved.check(FOLLOWS))


@pytest.mark.parametrize("is_put_back", [True, False])
def test_a_disk_that_is_put_back_ends_the_wait_for_a_node_without_a_probe(saved, is_put_back):
    (source,) = [key for (key,) in saved.session.states["before"].records("allocs") if "db" in key and key != TARGET]
    saved.session.record_disks(DiskRecord((DISK._replace(source=source),)))
    if is_put_back:
        saved.cluster.files[TARGET]["alloc/data"] = [f".snapkit_{source}_{TARGET}"]
    saved.check()
    workloads = saved.checked.workloads
    (dead,) = [each for each in workloads.allocations if each.id == TARGET]
    deadlines = RemovedAllocations(saved.session, workloads).stop_deadlines(dead)
    assert list(deadlines.values()) == ([] if is_put_back else [math.inf])


def test_on_new_servers_a_save_after_the_upload_holds_its_replica_too(recovery):
    recovery.lose("db", sticky=True)
    recovery.upload()
    recovery.session.sticky_script.assign([DISK])
    recovery.check(FOLLOWS)
    assert (recovery.restarted, recovery.session.disk_record.disks) == (set(), (DISK,))


def test_a_sticky_job_that_is_pending_in_the_backup_is_never_told_to_stop(recovery):
    (pending,) = recovery.cluster.add_job("db", ["n0"], sticky=True)
    recovery.cluster.allocs[pending]["ClientStatus"] = "pending"
    recovery.upload()
    assert not any("job stop" in step.text for step in recovery.check())


def test_the_clients_show_which_disks_are_saved(recovery):
    cluster = recovery.cluster
    allocations = cluster.add_job("db", ["n0", "n0", "n0", "n0", "n1"], sticky=True)
    marked, _, emptied, pending, _ = allocations
    cluster.files[marked]["/"] = cluster.files[emptied]["/"] = [SAVED]
    cluster.with_data -= {emptied, pending}
    cluster.allocs[pending]["ClientStatus"] = "pending"
    cluster.silent = {"n1"}
    disks = [StickyDisk("g", each, cluster.allocs[each]["NodeID"]) for each in allocations]
    (job,) = with_saves(cluster, with_disks(*disks))
    assert [disk.save for disk in job.disks] == ["saved", "unsaved", "gone", "unsaved", "unknown"]


@pytest.mark.parametrize(
    ("at_beginning", "now", "is_refused"),
    [((), (), True), ([DATA_LOST], (), False), ((), [DATA_LOST], False)],
    ids=["only confirmed", "accepted", "accepted in a resume"],
)
def test_an_unsaved_disk_stops_the_upload_unless_its_loss_was_accepted(saved, at_beginning, now, is_refused):
    session = saved.session
    session.dialog.was_prompted = True
    session.run.accepted = [DATA_LOST]  # as after a confirmation at the prompt of version 0.10.0
    session.run.begun.accepted = at_beginning
    session.run.accepts = now
    jobs = with_disks(StickyDisk("g", "a", "n0", TARGET, save="saved"), StickyDisk("g", "b", "n0"))
    errors = check_restore(session, jobs, session.states["before"])
    assert [error.check for error in errors] == [DATA_LOST] * is_refused
    assert [disk.source for disk in session.sticky_script.listed()] == ([] if is_refused else ["a"])


def test_a_stale_list_holds_no_replica_that_has_run_since(saved):
    session = saved.session
    session.sticky_script.assign([DISK])
    check_restore(session, (), session.states["before"])
    assert (session.disk_record.disks, session.sticky_script.listed()) == ((), [DISK.without_target()])


def test_a_reschedule_during_the_upload_aborts_it(saved):
    require_no_move(saved.session)
    saved.journal.path.with_name("before.snap").write_bytes(state([alloc("newer", DB, PreviousAllocation="new")]))
    saved.journal.write("safety-save", "done", again=True, sha256="1", index=9)
    with pytest.raises(PlanChangedError, match=r"db\.g\[0]"):
        require_no_move(saved.session)


@pytest.mark.parametrize(
    ("runs", "has_data", "waived", "source"),
    [(False, True, (), "new"), (True, False, (), "new"), (True, True, (), TARGET), (True, False, ["new"], TARGET)],
    ids=["held", "started empty", "runs with its data", "restarted by name"],
)
def test_an_undo_gives_a_replica_the_disk_that_continues_its_data(saved, runs, has_data, waived, source):
    if runs:
        saved.cluster.ended.remove(TARGET)
    if has_data:
        put_back(saved.cluster)
    jobs = with_disks(StickyDisk("g", TARGET, "n0", "new"))
    with snapkit.open(state([alloc("new", DB)])) as before:
        (job,) = undo_effects(saved.cluster, jobs, DiskRecord((DISK,), waived=frozenset(waived)), before)
    assert [disk.allocation for disk in job.disks if disk.to_allocation == "new"] == [source]
    assert bool(job.unsaved_disks) is runs


@pytest.mark.parametrize(("is_canary", "targets"), [(True, ["new"]), (False, ["new", "other"])])
def test_an_undo_gives_a_disk_without_a_target_back_unless_it_is_that_of_a_canary(saved, is_canary, targets):
    other = alloc("other", DB, DeploymentStatus={"Canary": is_canary})
    record = DiskRecord((DISK, SavedDisk("default", "db.g[0]", "n1", "other")))
    with snapkit.open(state([alloc("new", DB), other])) as before:
        (job,) = undo_effects(saved.cluster, with_disks(StickyDisk("g", TARGET, "n0", "new")), record, before)
    assert [disk.to_allocation for disk in job.disks] == targets


def test_a_list_opens_as_an_editor_saves_it_and_a_damaged_one_is_an_error(tmp_path):
    path = tmp_path / "list"
    path.write_bytes("\t".join(DISK).encode("utf-8-sig") + b"\r\n\r\na\tb\tc\td\r\n")
    assert read_list(path) == [DISK, SavedDisk(*"abcd")]
    path.write_text(" ".join(DISK))
    with pytest.raises(snapkit.SnapshotError, match="line 1"):
        read_list(path)
