"""The check of the jobs with which lost-quorum and server-will-not-start end, and the stop before a rescue."""

import time
import uuid
from dataclasses import replace

import pytest

import snapkit
from snapkit.client.cluster_errors import ClusterTimeoutError
from snapkit.runbooks.engine.timeline import Timeline
from snapkit.runbooks.steps.servers import lost_jobs
from snapkit.runbooks.steps.servers.backup_comparison import BackupComparison
from snapkit.runbooks.verdict import StepFailedError
from tests._internal.raftlog.disks import damaged_disk
from tests.restore.mock_cluster import MockCluster, simulate_clock
from tests.restore.node_states import alloc, job, state
from tests.runbooks.leaderless import without_leader
from tests.support import samples

pytestmark = pytest.mark.usefixtures("operator")

WEB, DB, BATCH = "00000000-web", "00000001-db", "00000002-export"


@pytest.fixture
def cluster():
    cluster = MockCluster()
    cluster.add_job("web", ["n0"])
    cluster.add_job("db", ["n1"], sticky=True)
    cluster.add_job("export", ["n0"], kind="batch")
    return cluster


@pytest.fixture
def run(cluster, monkeypatch):
    """A run of lost-quorum before its check, with a timeout of 0, and with enough servers."""
    run = without_leader(monkeypatch, 7, 3)
    run.find_survivors()
    run._wanted_voters = 3
    run.verdicts["Generate peers.json"] = run.ok("Installed.")
    live = samples.archive({"jobs": [job("web"), job("db", sticky=True), job("export", kind="batch")]})
    monkeypatch.setattr(run, "_leader", lambda: "rpc0")
    monkeypatch.setattr(run, "log_in", lambda: cluster)
    monkeypatch.setattr(run, "_state_after_join", lambda: snapkit.open(live))
    monkeypatch.setattr(lost_jobs, "is_served_snapshot", lambda _: False)
    simulate_clock(monkeypatch)
    return run


def after(monkeypatch, seconds, event):
    sleep = time.sleep

    def sleep_until_event(pause):
        sleep(pause)
        if time.monotonic() >= seconds:
            event()

    monkeypatch.setattr(time, "sleep", sleep_until_event)


def test_running_jobs_need_no_wait(run, cluster):
    cluster.ended.add(BATCH)
    verdict = run.check()
    assert (verdict.status, time.monotonic()) == ("ok", 0)
    assert "Jobs: 2 running, 0 not running, 0 unknown." in verdict.outcome


@pytest.mark.parametrize(("lost", "route"), [(WEB, "with the runbook restore-cluster"), (DB, "on EMPTY servers")])
def test_a_lost_allocation_stops_the_run(run, cluster, lost, route):
    cluster.ended.add(lost)
    with pytest.raises(StepFailedError, match=f"of default/{lost[9:]} as running.*Don't restart any agent.*{route}"):
        run.check()
    assert cluster.writes == []


def test_a_sticky_job_whose_client_is_silent_rules_out_a_restore_in_place(run, cluster):
    cluster.ended.add(WEB)
    cluster.silent.add("n1")
    with pytest.raises(StepFailedError, match="on EMPTY servers"):
        run.check()


def test_servers_that_have_kept_their_state_are_not_emptied_for_a_lost_allocation(run, cluster):
    cluster.ended.add(DB)
    run.client = cluster
    task = lost_jobs.check_jobs(run, run._state_after_join, "", may_pause=False).todo
    assert ("default/db as running" in task, "EMPTY" in task) == (True, False)


def test_a_late_start_is_no_loss_even_with_a_short_timeout(run, cluster, monkeypatch):
    cluster.ended.add(DB)
    after(monkeypatch, 40, cluster.ended.clear)
    assert run.check().status == "ok"


def test_a_client_that_connects_at_the_last_moment_gets_the_whole_time_to_report(run, cluster, monkeypatch):
    run.timeout = 120
    cluster.silent.add("n1")
    cluster.ended.add(DB)
    after(monkeypatch, 43, cluster.silent.clear)
    after(monkeypatch, 70, cluster.ended.clear)
    assert run.check().status == "ok"


def test_a_silent_client_leaves_a_task_that_later_steps_keep(run, cluster):
    cluster.silent.add("n1")
    verdict = run.check()
    (task,) = verdict.todo
    assert (verdict.status, "default/db" in task, "default/web" in task) == ("warning", True, False)
    assert "with empty sticky disks" in task
    run.add_servers()
    assert task in run.finish().todo


SEEN = "The operator, not snapkit, has seen the processes of default/db, default/web."


@pytest.fixture
def on_2_0_6(cluster):
    """No client shows a process, and none has reported a start since the state was read."""
    cluster.hides_secrets = True
    for each in cluster.allocs.values():
        each["TaskStates"]["t"]["Events"] = []


@pytest.fixture
def hiding(run, on_2_0_6):
    run.note_write("Wrote peers.json.")
    return run


def test_the_work_directory_remembers_whose_processes_were_seen(hiding, cluster):
    (task,) = hiding.check().todo
    assert "default/db (00000001 on n1), default/web (00000000 on n0). If they all run, run all cells again" in task
    assert hiding.check("check.job-unknown").status == "ok"
    file = hiding._timeline.file
    hiding._timeline = Timeline()  # as in a new kernel
    hiding._timeline.file = file
    verdict = hiding.check()
    assert (verdict.status, SEEN in verdict.outcome, cluster.writes) == ("ok", True, [])
    hiding.note_write("Wrote peers.json for another outage.")
    assert hiding.check("check.job-unknown").status == "warning"


@pytest.mark.runs("always")
def test_an_acceptance_in_advance_counts_neither_in_the_step_nor_in_the_summary(hiding):
    (task,) = hiding.check("check.job-unknown").todo
    hiding.add_servers()
    assert "An earlier acceptance" in task
    assert any("have not confirmed" in each for each in hiding.finish().todo)


@pytest.mark.parametrize("is_silent", [False, True])
def test_after_a_recovery_by_hand_the_first_check_takes_an_acceptance(run, cluster, on_2_0_6, is_silent):
    cluster.silent = {"n1"} if is_silent else set()
    assert run.check("check.job-unknown").status == ("warning" if is_silent else "ok")
    assert SEEN in run.check("check.job-unknown").outcome


def test_an_acceptance_that_is_left_in_the_cell_does_not_cover_a_new_allocation(hiding, cluster):
    hiding.check(), hiding.check("check.job-unknown")
    cluster.allocs[WEB]["ClientStatus"], cluster.allocs[WEB]["DesiredStatus"] = "complete", "stop"
    cluster.allocs[cluster._place("web", "web.g[0]", "n1")]["TaskStates"]["t"]["Events"] = []
    (task,) = hiding.check("check.job-unknown").todo
    assert ("default/web (00000003 on n1)" in task, "default/db" in task) == (True, False)


def test_a_task_that_is_reported_as_down_is_no_success_although_it_was_seen(hiding, cluster):
    hiding.check(), hiding.check("check.job-unknown")
    cluster.allocs[WEB]["TaskStates"]["t"]["State"] = "pending"
    (task,) = hiding.check("check.job-unknown").todo
    assert f"the task t, which is not running, see `nomad alloc status -namespace=default {WEB}`" in task


def test_another_check_is_refused_before_the_first_step():
    for runbook in (snapkit.LostQuorum, snapkit.ServerWillNotStart):
        with pytest.raises(snapkit.SnapshotError, match=r"no check 'check\.job-lost' to accept"):
            runbook.from_parameters({"accept": "check.job-lost"})


def test_a_failed_read_does_not_fail_the_recovery(run, cluster, monkeypatch):
    def time_out(*_):
        raise ClusterTimeoutError("The server did not respond.")

    monkeypatch.setattr(cluster, "_read", time_out)
    verdict = run.check()
    assert (verdict.status, "The jobs were not checked." in verdict.outcome) == ("warning", True)


@pytest.mark.parametrize(
    ("task", "loss", "is_newer", "stops"),
    [("db", "Lost.", False, True), ("db", "", True, True), ("db", "", False, False), ("web", "Lost.", False, False)],
    ids=["lost entries", "newer backup", "nothing lost", "not sticky"],
)
def test_a_rescue_stops_only_for_a_sticky_disk_that_it_would_delete(tmp_path, task, loss, is_newer, stops):
    disk = damaged_disk("1.11.3", "state-cut", tmp_path / "disk")
    run = snapkit.ServerWillNotStart(data_dir=disk, confirm=snapkit.verify(disk).server.cluster_id)
    run.check_directory()
    run.status = replace(run.status, loss=loss)
    run._comparison = BackupComparison("", is_newer=is_newer)
    run.verdicts["Rescue the state"] = run.ok("Rescued.")
    allocs = []
    for each in job("db", sticky=True), job("web"):
        each["TaskGroups"][0]["Tasks"] = [{"Name": each["ID"]}]
        allocs.append(alloc(str(uuid.uuid4()), each))
        (disk / "alloc" / allocs[-1]["ID"] / each["ID"]).mkdir(parents=True)
    (run.work / "rescued.snap").write_bytes(state(allocs))
    newer = disk / "alloc" / str(uuid.uuid4())
    (newer / task).mkdir(parents=True)
    if stops:
        with pytest.raises(StepFailedError, match="#start-an-empty-server") as stop:
            run.prepare_directory()
        assert (f"delete `{newer}`." in str(stop.value), (run.work / "server").exists()) == (True, False)
        newer.rename(tmp_path / "moved")
    verdict = repr(run.prepare_directory())
    assert ("Now install it" in verdict, "No allocation could be read" in verdict) == (True, False)
    (disk / "alloc").rename(tmp_path / "not copied")
    unseen = run.prepare_directory()
    assert ("No allocation could be read" in repr(unseen)) == (unseen.status == "warning") == bool(loss or is_newer)
