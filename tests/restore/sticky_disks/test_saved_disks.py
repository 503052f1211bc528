"""snapkit's checks of the saved disks, on a mock: before the upload, before a restart, and afterwards."""

import math
import time
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest

import snapkit
from snapkit.client.cluster_errors import ServerError
from snapkit.restore.clients import dead_allocations
from snapkit.restore.messages import CHECKS
from snapkit.restore.outcome.next_steps import next_steps
from snapkit.restore.planning.job_effect_prediction import DATA_LOST
from snapkit.restore.planning.job_effect_types import JobEffect, StickyDisk
from snapkit.restore.restore import PlanChangedError
from snapkit.restore.sticky_disks.arrival import Arrival
from snapkit.restore.sticky_disks.disk_list import DiskRecord, SavedDisk, read_list
from snapkit.restore.sticky_disks.markers import SAVED, with_saves
from snapkit.restore.sticky_disks.save_check import check_restore, check_rollback, require_no_move
from snapkit.restore.sticky_disks.script import StickyScript
from snapkit.restore.sticky_disks.tracking import DATA_FIRST, check_disks, retire_lists
from snapkit.restore.sticky_disks.undo_disks import inherited_record, undo_effects
from snapkit.restore.upload.after.removed_allocations import RemovedAllocations, wait_for_sticky_tasks
from snapkit.restore.upload.before import left_over_disks
from tests.restore.node_states import DB, alloc, state
from tests.restore.recovery import FOLLOWS

TARGET = "00000000-db"
DISK = SavedDisk("default", "db.g[0]", "n1", "new", "n0", TARGET)
OTHER = SavedDisk("default", "db.g[1]", "n1", "other")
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


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("lost", ["alloc/data", "t/local"])
def test_a_part_that_the_running_allocation_lacks_is_an_error_with_the_path_of_the_copy(saved, lost):
    put_back(saved.cluster)
    saved.check(FOLLOWS)
    for files in saved.cluster.files.values():
        files.pop(lost, None)
    saved.check()
    assert "alloc/new.keep on n1" in saved.findings("check.job-data")["job default/db"].message
    assert (saved.checked.report.ok, saved.checked.report.state_ok) == (False, True)


@pytest.mark.runs("always")
def test_a_restart_by_name_goes_without_the_data_and_stays_a_warning(saved):
    saved.check(FOLLOWS, named=["default/db"])
    assert "db" in saved.restarted
    assert (saved.check(), severities(saved)) == ([], {"db": "warning"})


@pytest.mark.runs("always")
def test_the_data_is_put_back_before_any_agent_is_restarted(saved):
    saved.lose("ingress", kind="system", port=443)
    saved.upload()
    assert [step.kind for step in saved.check(FOLLOWS)] == ["put data back", "caveat", "restart agents", "repair"]


@pytest.mark.runs("always")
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


@pytest.mark.runs("always", cases=1)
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


@pytest.mark.runs("always")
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


@pytest.mark.runs("always")
def test_on_new_servers_a_save_after_the_upload_holds_its_replica_too(recovery):
    recovery.lose("db", sticky=True)
    recovery.upload()
    recovery.session.sticky_script.assign([DISK])
    recovery.check(FOLLOWS)
    assert (recovery.restarted, recovery.session.disk_record.disks) == (set(), (DISK,))


@pytest.mark.runs("always")
def test_a_sticky_job_that_is_pending_in_the_backup_is_never_told_to_stop(recovery):
    (pending,) = recovery.cluster.add_job("db", ["n0"], sticky=True)
    recovery.cluster.allocs[pending]["ClientStatus"] = "pending"
    recovery.upload()
    assert not any("job stop" in step.text for step in recovery.check())


@pytest.mark.runs("always")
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


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    ("at_beginning", "now", "is_refused"),
    [((), (), True), ([DATA_LOST], (), False), ((), [DATA_LOST], False)],
    ids=["only confirmed", "accepted", "accepted in a resume"],
)
def test_an_unsaved_disk_stops_the_upload_unless_its_loss_was_accepted(saved, at_beginning, now, is_refused):
    session = saved.session
    session.run.accepted = [DATA_LOST]  # as after a confirmation at the prompt of version 0.10.0
    session.run.begun.accepted = at_beginning
    session.run.accepts = now
    jobs = with_disks(StickyDisk("g", "a", "n0", TARGET, save="saved"), StickyDisk("g", "b", "n0"))
    errors = check_restore(session, jobs, session.states["before"])
    assert [error.check for error in errors] == [DATA_LOST] * is_refused
    assert [disk.source for disk in session.sticky_script.listed()] == ([] if is_refused else ["a"])


@pytest.mark.runs("always")
def test_a_stale_list_holds_no_replica_that_has_run_since(saved):
    session = saved.session
    session.sticky_script.assign([DISK])
    check_restore(session, (), session.states["before"])
    assert (session.disk_record.disks, session.sticky_script.listed()) == ((), [DISK.without_target()])


@pytest.mark.runs("always")
def test_a_reschedule_during_the_upload_aborts_it(saved):
    require_no_move(saved.session)
    saved.journal.path.with_name("before.snap").write_bytes(state([alloc("newer", DB, PreviousAllocation="new")]))
    saved.journal.write("safety-save", "done", again=True, sha256="1", index=9)
    with pytest.raises(PlanChangedError, match=r"db\.g\[0]"):
        require_no_move(saved.session)


@pytest.mark.runs("always", cases=1)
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


@pytest.mark.runs("always")
@pytest.mark.parametrize(("is_canary", "targets"), [(True, ["new"]), (False, ["new", "other"])])
def test_an_undo_gives_a_disk_without_a_target_back_unless_it_is_that_of_a_canary(saved, is_canary, targets):
    other = alloc("other", DB, DeploymentStatus={"Canary": is_canary})
    record = DiskRecord((DISK, SavedDisk("default", "db.g[0]", "n1", "other")))
    with snapkit.open(state([alloc("new", DB), other])) as before:
        (job,) = undo_effects(saved.cluster, with_disks(StickyDisk("g", TARGET, "n0", "new")), record, before)
    assert [disk.to_allocation for disk in job.disks] == targets


@pytest.mark.runs("always")
def test_a_list_opens_as_an_editor_saves_it_and_a_damaged_one_is_an_error(tmp_path):
    path = tmp_path / "list"
    path.write_bytes("\t".join(DISK).encode("utf-8-sig") + b"\r\n\r\na\tb\tc\td\r\n")
    assert read_list(path) == [DISK, SavedDisk(*"abcd")]
    path.write_text(" ".join(DISK))
    with pytest.raises(snapkit.SnapshotError, match="line 1"):
        read_list(path)


# -- before the upload


@pytest.mark.runs("always")
@pytest.mark.parametrize("is_in_plan", [True, False])
def test_an_upload_to_new_servers_needs_a_finished_save(saved, is_in_plan):
    session = saved.session
    jobs = [msgspec.structs.replace(job, possible_disks=(StickyDisk("g", TARGET, "n0"),)) for job in with_disks()]
    session.run.plan.has_new_servers = True
    session.run.plan.jobs, jobs = (jobs, ()) if is_in_plan else ((), jobs)
    live = session.states["before"]
    assert [error.check for error in check_restore(session, jobs, live)] == [DATA_LOST]
    session.sticky_script.assign([DISK, OTHER])
    assert check_restore(session, jobs, live) == []
    assert [disk.source for disk in session.disk_record.disks] == ["new", "other"]


@pytest.mark.runs("always")
@pytest.mark.parametrize(("save", "disks"), [("unknown", (DISK,)), ("unsaved", ())])
def test_the_list_stands_in_for_a_marker_only_if_the_client_is_silent(saved, save, disks):
    session = saved.session
    session.run.accepts = [DATA_LOST]
    session.sticky_script.assign([DISK])
    jobs = with_disks(StickyDisk("g", "new", "n1", TARGET, "n0", name=DISK.name, save=save))
    with snapkit.open(state([alloc("new", DB, runs=False)])) as live:
        check_restore(session, jobs, live)
    assert session.disk_record.disks == disks


@pytest.mark.runs("always")
@pytest.mark.parametrize(("directory", "save"), [("alloc", "unknown"), ("alloc/data", "gone")])
def test_a_marker_without_data_is_no_save(saved, monkeypatch, directory, save):
    listings = {"/": ["alloc", "t", SAVED], "alloc": [] if directory == "alloc" else ["logs"]}
    monkeypatch.setattr(saved.cluster, "_list", lambda _, path: [{"Name": name} for name in listings[path]])
    (job,) = with_saves(saved.cluster, with_disks(StickyDisk("g", TARGET, "n0")))
    assert job.disks[0].save == save


# -- before a rollback

OLD = SavedDisk("default", "db.g[0]", "n0", TARGET, "n1", "new")


@pytest.fixture
def undo(recovery):
    """A rollback to a state in which `TARGET` runs."""
    recovery.release("db", sticky=True)
    recovery.is_rollback = True
    recovery.upload()
    return recovery


def restored_with(recovery, *disks, finished=True):
    recovery.journal.write("saved-disks", "done", disks=[list(disk) for disk in disks], finished=finished)


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("reason", ["saved for the restore", "in the list", "none", "accepted"])
def test_an_unsaved_disk_stops_a_rollback_unless_its_loss_is_accepted(undo, reason):
    session = undo.session
    session.run.begun.accepted = [DATA_LOST]  # That was about the disks of the restore.
    session.run.accepts = [DATA_LOST] if reason == "accepted" else ()
    current = undo.cluster._place("db", DISK.name, "n0")
    if reason == "saved for the restore":
        restored_with(undo, OLD)
    elif reason == "in the list":
        session.sticky_script.assign([DISK])
    with snapkit.open(state([alloc(current, DB)])) as live:
        errors = check_rollback(session, live)
    assert [error.check for error in errors] == ([] if reason == "accepted" else [DATA_LOST])


@pytest.mark.runs("always")
def test_a_rollback_records_the_current_disk_and_gives_the_waived_one_to_nobody(undo):
    current = undo.cluster._place("db", DISK.name, "n0")
    undo.cluster.files[current]["/"] = [SAVED]
    undo.journal.write("saved-disks", "done", disks=[list(OLD)], waived=[TARGET])
    with snapkit.open(state([alloc(current, DB)])) as live:
        assert check_rollback(undo.session, live) == []
    assert {disk.source: disk.target for disk in undo.session.disk_record.disks} == {current: TARGET, TARGET: ""}


@pytest.mark.runs("always")
@pytest.mark.parametrize("is_sticky", [True, False])
def test_a_rollback_of_an_unreadable_state_stops_if_a_job_has_a_sticky_disk(recovery, is_sticky):
    recovery.release("db", sticky=is_sticky)
    recovery.is_rollback = True
    recovery.upload()
    errors = check_rollback(recovery.session, None)
    assert [error.check for error in errors] == ([DATA_LOST] if is_sticky else [])
    assert all("default/db" in error.message and f"--accept {DATA_LOST}" in error.advice for error in errors)


@pytest.mark.runs("always")
def test_a_rollback_of_an_unreadable_state_returns_the_saved_disks_unless_they_are_stale(undo):
    restored_with(undo, OLD, OTHER)
    undo.session.run.accepts = [DATA_LOST]
    assert check_rollback(undo.session, None) == []
    assert undo.session.disk_record.disks == (OLD._replace(to_node="n0", target=TARGET),)
    undo.journal.end("rolled back", "")
    assert inherited_record(undo.journal.entries, undo.session.sent) == DiskRecord()


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("case", ["has run before", "silent client", "has just exited"])
def test_an_undo_prefers_the_current_disk_if_it_may_have_newer_data(saved, monkeypatch, case):
    cluster = saved.cluster
    cluster.silent = {"n0"} if case == "silent client" else set()
    if case == "has just exited":
        put_back(cluster)
        monkeypatch.setattr("time.sleep", lambda _: cluster.allocs[TARGET].update(ModifyIndex=2))
    record = DiskRecord((DISK,), is_finished=case == "has run before")
    with snapkit.open(state([alloc("new", DB)])) as before:
        (job,) = undo_effects(cluster, with_disks(StickyDisk("g", TARGET, "n0", "new")), record, before)
    assert [disk.allocation for disk in job.disks if disk.to_allocation == "new"] == [TARGET]


@pytest.mark.runs("always")
def test_a_rollback_retires_the_list_of_its_restore(undo):
    script = StickyScript.of_restore(undo.session.run.plan, undo.journal.path)
    script.assign([OLD])
    undo.session.record_disks(DiskRecord((DISK,)))
    undo.check()
    retire_lists(undo.session, undo.checked, has_steps=True)
    assert script.listed() == []


# -- after the upload


@pytest.mark.runs("always")
@pytest.mark.parametrize(("progress", "has_steps"), [("arrived", True), ("missing", False)])
def test_a_disk_stays_pending_until_it_has_arrived_and_no_step_is_left(saved, progress, has_steps):
    saved.check()
    checked = replace(saved.checked, arrivals=[Arrival(DISK, ("default", "db"), progress, "n0")])
    retire_lists(saved.session, checked, has_steps=has_steps)
    assert saved.session.disk_record.pending == [DISK]


@pytest.mark.runs("always")
def test_a_restart_by_name_gives_up_no_disk_of_another_job(saved):
    saved.check(FOLLOWS, named=["cache"])
    assert (saved.restarted, saved.session.disk_record.pending) == ({"cache"}, [DISK])


@pytest.mark.runs("always")
def test_a_replica_whose_files_cannot_be_read_is_held_back(saved, monkeypatch):
    listing = saved.cluster._list

    def failing(allocation, directory):
        if directory == "/":
            raise ServerError("", status=500, body="too many open files")
        return listing(allocation, directory)

    monkeypatch.setattr(saved.cluster, "_list", failing)
    saved.check(FOLLOWS)
    assert saved.restarted == {"cache"}


@pytest.mark.runs("always")
def test_a_failed_replica_without_its_data_holds_the_others_of_its_job_back(recovery):
    recovery.release("db", ["n0", "n1"], sticky=True)
    recovery.upload()
    recovery.cluster.allocs[TARGET]["ClientStatus"] = "failed"
    recovery.session.record_disks(DiskRecord((DISK,)))
    recovery.check(FOLLOWS)
    assert recovery.cluster.writes == []


@pytest.mark.runs("always")
def test_data_that_the_probe_of_the_collectors_has_deleted_holds_its_replica_back(saved, monkeypatch):
    def probe(cluster, _, nodes):
        cluster.files.clear()
        return nodes

    monkeypatch.setattr("snapkit.restore.sticky_disks.hand_over.nodes_that_keep_directories", probe)
    put_back(saved.cluster)
    saved.check(FOLLOWS)
    assert saved.restarted == {"cache"}


@pytest.mark.runs("always")
@pytest.mark.parametrize("is_signalled", [False, True])
def test_an_allocation_that_stays_in_place_is_signalled_once(saved, is_signalled):
    cluster = saved.cluster
    forget(cluster, TARGET)
    if is_signalled:
        cluster.allocs[TARGET]["TaskStates"]["t"]["Events"].append({"Type": "Restart Signaled", "Time": 4})
    cluster.collecting = {"n0"}
    put_back(cluster)
    saved.check(FOLLOWS)
    assert (("PUT", f"/v1/client/allocation/{TARGET}/restart") in cluster.writes) is not is_signalled


@pytest.mark.runs("always")
def test_a_disk_of_an_allocation_that_started_after_the_upload_is_not_put_back(recovery):
    recovery.lose("db", sticky=True)
    recovery.upload()
    recovery.session.sticky_script.assign([DISK._replace(source=recovery.cluster._place("db", DISK.name, "n1"))])
    recovery.check()
    assert recovery.session.disk_record is None


@pytest.mark.runs("always")
@pytest.mark.parametrize(
    ("case", "progress"),
    [
        ("own", "missing"),
        ("own link", "arrived"),
        ("other link", "missing"),
        ("pending", "unknown"),
        ("system", "missing"),
    ],
)
def test_only_its_own_marker_shows_that_a_running_replica_has_its_data(recovery, case, progress):
    cluster = recovery.cluster
    cluster.add_job("db", ["n0"], sticky=True, kind="system" if case == "system" else "service")
    recovery.upload()
    recovery.session.record_disks(DiskRecord((DISK._replace(source=TARGET) if "own" in case else DISK,)))
    cluster.files[TARGET]["/"] = [SAVED] if "link" in case else []
    if case == "pending":
        cluster.allocs[TARGET]["ClientStatus"] = "pending"
        put_back(cluster)
    if case == "system":
        put_back(cluster, cluster._place("db", DISK.name, "n1"))
    recovery.check()
    assert [arrival.progress for arrival in recovery.checked.arrivals] == [progress]


# -- a rollback while the clients are still stopping tasks


@pytest.mark.runs("always")
def test_a_completed_allocation_is_not_replaced_with_an_empty_disk_unless_its_job_is_named(saved):
    put_back(saved.cluster)
    saved.cluster.allocs[TARGET]["ClientStatus"] = "complete"
    saved.check(FOLLOWS)
    assert (saved.restarted, severities(saved)["db"]) == ({"cache"}, "error")
    assert "EMPTY disk" in saved.findings("check.job-data")["job default/db"].message
    assert not [path for _, path in saved.cluster.writes if "db" in path]
    [step] = [step for step in next_steps(saved.session, saved.checked) if step.job == ("default", "db")]
    assert ("EMPTY disk" in step.text, step.command) == (True, ""), "a script must not run this step"
    saved.check(FOLLOWS, named=["default/db"])
    assert "db" in saved.restarted


@pytest.mark.runs("always")
@pytest.mark.parametrize(("completes", "stopped"), [("before", []), ("during", ["00000001-db"])])
def test_the_repair_of_another_replica_never_stops_the_completed_one(completes, stopped, recovery, monkeypatch):
    recovery.release("db", ["n0", "n0"], sticky=True)
    recovery.upload()
    recovery.session.record_disks(DiskRecord((DISK,)))
    cluster = recovery.cluster
    put_back(cluster)

    def complete():
        cluster.allocs[TARGET]["ClientStatus"] = "complete"

    if completes == "before":
        complete()
    else:
        cluster.ended.remove(TARGET)
        replace_all = dead_allocations.replace_allocations
        monkeypatch.setattr(dead_allocations, "replace_allocations", lambda *a: (replace_all(*a), complete())[0])
    recovery.check(FOLLOWS)
    assert [path.split("/")[3] for _, path in cluster.writes if path.endswith("-db/stop")] == stopped


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    ("is_saved", "kill_timeout", "stop_time", "waited"),
    [
        (True, 5, 0, 5),  # Each wait includes 5 seconds for the client's last report.
        (True, 5, 40, 45),
        (True, 5, 900, 125),
        (True, 290, 290, 295),
        (True, 290, 900, 331),
        (False, 5, 40, 0),
    ],
)
def test_a_rollback_waits_for_the_task_of_a_saved_disk_but_not_for_ever(
    is_saved, kill_timeout, stop_time, waited, recovery
):
    recovery.lose("db", sticky=True, group={"Tasks": [{"Name": "t", "KillTimeout": kill_timeout * 10**9}]})
    disks = [SavedDisk("default", "db.g[0]", "n0", TARGET)] if is_saved else []
    recovery.journal.write("probe", "done", obeying=["n0"])
    recovery.is_rollback = True
    recovery.upload()
    recovery.cluster.allocs.clear()  # The restore has removed it.
    recovery.cluster.stopping_until["n0"] = stop_time
    wait_for_sticky_tasks(recovery.session, disks, recovery.journal.entries)
    assert time.monotonic() == pytest.approx(waited, abs=2)


@pytest.mark.parametrize(
    ("case", "waited"), [("its own", 205), ("a later disk", 0), ("runs again", 0), ("older", 0), ("superseded", 0)]
)
def test_a_second_restore_gets_the_disk_that_the_first_gave_to_no_allocation(recovery, monkeypatch, case, waited):
    recovery.lose("db", sticky=True, group={"Tasks": [{"Name": "t", "KillTimeout": 200 * 10**9}]})
    recovery.journal.write("probe", "done", obeying=["n0"])
    recovery.has_new_servers = False
    recovery.upload()
    session = recovery.session
    if case != "runs again":
        recovery.cluster.allocs.clear()
    recovery.cluster.stopping_until["n0"] = 200
    disk = SavedDisk("default", "db.g[0]", "n0", "later" if case == "a later disk" else TARGET)
    uploaded = session.sent.meta.taken + timedelta(hours=-1 if case == "older" else 1)
    restores = [SimpleNamespace(journal=Path("first.jsonl"), uploaded=uploaded, saved=[disk])]
    if case == "superseded":
        restores.insert(0, SimpleNamespace(journal=Path("second.jsonl"), uploaded=uploaded, saved=[DISK]))
    monkeypatch.setattr(left_over_disks, "restores_with_disks", lambda *_: restores)
    monkeypatch.setattr(left_over_disks.journal, "read", lambda _: recovery.journal.entries)

    found = left_over_disks.wait_for_left_over_disks(session)
    assert time.monotonic() == pytest.approx(waited, abs=2)
    assert check_restore(session, [], session.sent, found) == []
    pending = session.disk_record.pending if session.disk_record else []
    assert pending == ([disk._replace(to_node="n0", target=TARGET)] if case in ("its own", "a later disk") else [])


@pytest.mark.runs("always")
def test_the_client_hears_of_a_completed_allocation_that_was_replaced(recovery):
    """Otherwise, it would start the allocation at the next restart of its agent, beside the replacement."""
    recovery.lose("web")
    recovery.upload()
    recovery.cluster.allocs["00000000-web"]["ClientStatus"] = "complete"
    recovery.check(FOLLOWS)
    assert ("PUT", "/v1/allocation/00000000-web/stop") in recovery.cluster.writes
