"""The wait for newer tasks, and the offer to restart, on a mock. `test_slow_stops.py` has real clients."""

import time
from dataclasses import replace
from unittest import mock

import pytest

from snapkit._internal.model.jobs import Job
from snapkit._internal.model.json_values import from_api
from snapkit.client.cluster_errors import ClusterError
from snapkit.findings import CLIENT_ASLEEP
from snapkit.restore import procedure
from snapkit.restore.clients import client_probe, wait_for_removed_tasks
from snapkit.restore.clients.job_watch_result import Allocation
from snapkit.restore.clients.orphaned_allocations import Orphan
from snapkit.restore.clients.stop_times import CLEANUP, POSTSTOP, queue_time, stop_time
from snapkit.restore.clients.wait_for_removed_tasks import MIN_STOP_TIMEOUT, NewerTasks
from snapkit.restore.dialog import Dialog, RestartOffer
from snapkit.restore.messages import CHECKS
from snapkit.restore.outcome.restart_offer import MAX_QUESTIONS, may_offer, safe_to_restart
from tests.restore.recovery import FOLLOWS, IGNORES, REPAIR, Operator, offered

SECOND = 10**9
WITH_VOLUME = {"Volumes": {"data": {"Type": "host"}}}


def first_stop(recovery, probes=FOLLOWS, **options):
    """Repair, and return after how many seconds the first allocation was replaced."""
    recovery.upload()
    recovery.steps = recovery.check(probes, **options)
    return min(recovery.cluster.stop_times, default=None)


@pytest.mark.runs("always")
def test_the_kinds_of_tasks_stop_in_turn():
    tasks = [
        {"Leader": True, "KillTimeout": SECOND},
        {"KillTimeout": 10 * SECOND, "ShutdownDelay": 20 * SECOND},
        {"KillTimeout": 25 * SECOND},
        {"KillTimeout": 200 * SECOND, "Lifecycle": {"Hook": "prestart", "Sidecar": True}},
        {"Lifecycle": {"Hook": "poststop"}},
    ]
    job = {"TaskGroups": [{"Name": "g", "ShutdownDelay": 4000 * SECOND, "Tasks": tasks}]}
    assert stop_time(from_api(job, Job), "g") == 4231 + POSTSTOP + CLEANUP


@pytest.mark.runs("always")
@pytest.mark.parametrize(("others", "seconds"), [([], 0), ([600], 0), ([600, 5], 5), ([20, 20, 20, 20], 40)])
def test_an_allocation_is_queued_only_while_two_others_stop(others, seconds):
    assert queue_time(others) == seconds


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    ("has_acls", "version", "busy_for", "waited"),
    [
        (True, "1.11.3", 20, 20),
        (True, "1.11.3", 90, 90),
        (False, "1.11.3", 20, 51),
        (True, "1.3.0", 20, 20),
        (True, "2.0.5", 20, 20),
        (True, "1.2.16", 20, 51),
        (True, "2.99.0", 20, 51),
        (True, "9.0.0", 90, 90),
    ],
    ids=["early", "overdue", "no profile", "oldest", "newest", "too old", "too new", "too new and overdue"],
)
def test_a_singleton_waits_for_its_client_or_else_for_the_queue(recovery, has_acls, version, busy_for, waited):
    recovery.release("single", kill_timeout=5)
    recovery.add_newer("neighbour", kill_timeout=40)
    recovery.add_newer("other", kill_timeout=40)
    recovery.cluster.has_acls = has_acls
    recovery.cluster.node_stubs["n1"]["Version"] = version
    recovery.cluster.stopping_until = {"n0": 1000, "n1": busy_for}
    assert waited <= first_stop(recovery) < waited + 15


@pytest.mark.parametrize(("has_acls", "waited"), [(False, 0), (True, MIN_STOP_TIMEOUT)])
def test_a_job_that_takes_too_long_is_left_down_unless_it_is_named(recovery, has_acls, waited):
    recovery.release("single", kill_timeout=600)
    recovery.release("web", ["n0", "n1"], kill_timeout=5)
    recovery.cluster.has_acls = has_acls
    recovery.cluster.stopping_until["n1"] = 600
    assert waited <= first_stop(recovery) < waited + 15
    assert (recovery.restarted, recovery.checked.report.ok) == ({"web"}, False)
    assert recovery.checked.workloads.not_running == []
    wait, repair = recovery.steps
    assert " UTC." in wait.text
    assert "--restart-job default/single" in wait.text
    assert repair.command == REPAIR
    recovery.check(FOLLOWS, named=["single"])
    assert recovery.restarted == {"single"}


def test_one_failed_request_does_not_end_the_wait_for_an_overdue_client(recovery, monkeypatch):
    failures = [ClusterError("The server closed the connection.")]

    def profile(cluster, node):
        if time.monotonic() > 60 and failures:
            raise failures.pop()
        return cluster.goroutine_profile(node)

    monkeypatch.setattr(wait_for_removed_tasks, "goroutine_profile", profile)
    recovery.release("single", kill_timeout=5)
    recovery.cluster.stopping_until["n1"] = 90
    assert first_stop(recovery) >= 90
    assert not failures


def test_the_time_counts_from_the_first_probe(recovery):
    recovery.release("single", kill_timeout=600)
    recovery.cluster.has_acls = False
    recovery.journal.write("probe", "done", obeying=["n1"])
    time.sleep(550)
    assert 603 <= first_stop(recovery) < 620


def test_a_client_that_has_finished_is_not_asked_again(recovery):
    recovery.release("single")
    offered(recovery, answer=False)
    recovery.cluster.stopping_until["n1"] = 1000
    assert first_stop(recovery) < 30


@pytest.mark.runs("always")
def test_a_client_without_a_probe_holds_its_singletons_back(recovery):
    recovery.release("single")
    assert first_stop(recovery, ("accepts", "not probed")) is None
    assert time.monotonic() < 30
    assert "n1, which got no probe" in recovery.steps[0].text


@pytest.mark.parametrize(("has_acls", "waited"), [(True, 70), (False, 33)])
def test_on_new_servers_any_client_may_have_the_newer_task(recovery, has_acls, waited):
    recovery.lose("single")
    recovery.cluster.has_acls = has_acls
    recovery.cluster.stopping_until["n1"] = 70
    assert waited <= first_stop(recovery) < waited + 15


@pytest.mark.runs("always")
def test_on_new_servers_a_client_without_a_probe_counts_until_its_restart_was_advised(recovery):
    recovery.lose("single")
    assert first_stop(recovery, ("accepts", "not probed")) is None
    recovery.journal.end("restored", "")
    recovery.check(("accepts", "not probed"))
    assert recovery.restarted == {"single"}


@pytest.mark.runs("always")
def test_without_a_safety_snapshot_a_client_without_a_probe_counts_in_each_run(recovery):
    recovery.lose("single")
    recovery.has_new_servers = False
    assert first_stop(recovery, ("accepts", "not probed")) is None
    recovery.journal.end("restored", "")
    recovery.check(("accepts", "not probed"))
    assert recovery.restarted == set()
    recovery.check(FOLLOWS)
    assert recovery.restarted == {"single"}


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("earlier_probes", [None, IGNORES])
def test_on_new_servers_a_failed_probe_holds_the_singletons_back(recovery, monkeypatch, earlier_probes):
    def fail(*_):
        raise ClusterError("No cluster leader")

    recovery.lose("single")
    first_stop(recovery, earlier_probes)
    monkeypatch.setattr(client_probe, "probe_clients", fail)
    checked = procedure.wake_clients(recovery.session, replace(recovery.checked, probes=None))
    assert procedure.repair_jobs(recovery.session, checked).repair.restarted == {}
    recovery.check(FOLLOWS)
    assert recovery.restarted == {"single"}


def test_a_rollback_waits_for_the_task_that_its_restore_is_still_stopping(recovery):
    recovery.lose("single")
    recovery.add_newer("unrelated")
    recovery.is_rollback = True
    recovery.cluster.stopping_until["n0"] = 40
    assert first_stop(recovery) >= 40


@pytest.mark.runs("always")
def test_a_system_job_waits_only_for_its_own_node(recovery):
    recovery.lose("agent", kind="system")
    recovery.cluster.stopping_until = {"n0": 30, "n1": 100}
    assert 30 <= first_stop(recovery) < 45


def test_a_job_waits_for_the_slowest_of_its_groups(recovery):
    recovery.cluster.has_acls = False
    dead = [Allocation(seconds, ("default", "web"), "service", "lost") for seconds in ("10", "90", "20")]
    tasks = NewerTasks(recovery.cluster, lambda allocation: {"n1": float(allocation.id)}, 0, print)
    assert tasks.wait(dead) == {}
    assert time.monotonic() >= 90


@pytest.mark.parametrize("group", [{"EphemeralDisk": {"Sticky": True}}, {"Volumes": {"data": {"Type": "host"}}}])
def test_replicas_with_data_wait_for_their_newer_tasks_too(recovery, group):
    recovery.release("db", ["n0", "n1"], group=group)
    recovery.cluster.stopping_until["n1"] = 50
    assert first_stop(recovery) >= 50


# -- the offer


def test_the_offer_has_only_safe_jobs_and_comes_after_their_newer_tasks(recovery):
    recovery.release("web", ["n0", "n1"], group=WITH_VOLUME)
    recovery.release("db", sticky=True)
    recovery.release("csi", group={"Volumes": {"data": {"Type": "csi"}}})
    recovery.release("report", kind="batch")
    recovery.cluster.stopping_until["n1"] = 50
    operator = offered(recovery)
    assert operator.offers == [RestartOffer((("default", "web"),), (), default=True, is_data_first=True)]
    assert operator.asked_at >= 50
    assert recovery.restarted == {"web"}
    assert [step.kind for step in recovery.steps] == ["repair"]


@pytest.mark.runs("always")
def test_each_job_that_was_stopped_has_its_own_question_and_enter_leaves_it_down(recovery):
    recovery.release("web")
    recovery.lose("deleted")
    recovery.release("scaled")
    recovery.newer[-1]["Job"]["TaskGroups"][0]["Count"] = 0
    recovery.release("stopped")
    recovery.newer[-1]["Job"]["Stop"] = True
    assert offered(recovery, answer="Enter").offers == [
        RestartOffer((), (("default", name),), default=False) for name in ("deleted", "scaled", "stopped")
    ]
    assert recovery.restarted == {"web"}


@pytest.mark.runs("always")
@pytest.mark.parametrize(("sees_exits", "asked"), [(True, ["files"]), (False, ["files", "single"])])
def test_only_a_job_with_a_volume_or_a_possible_second_copy_needs_a_question(recovery, sees_exits, asked):
    recovery.release("web", ["n0", "n1"])
    recovery.release("single")
    recovery.release("files", group=WITH_VOLUME)
    recovery.cluster.has_acls = sees_exits
    offers = offered(recovery, answer=False).offers
    assert [name for offer in offers for _, name in offer.down] == asked
    assert recovery.restarted == {"web", "single", "files"}.difference(asked)


def test_after_the_first_outcome_no_job_is_restarted_unasked(recovery):
    recovery.release("web", ["n0", "n1"])
    recovery.journal.write("upload", "begun")
    recovery.journal.end("restored", "")
    operator = offered(recovery, answer=False)
    assert (len(operator.offers), recovery.cluster.writes) == (1, [])


@pytest.mark.runs("always")
def test_a_no_writes_nothing(recovery):
    recovery.release("web", group=WITH_VOLUME)
    assert offered(recovery, answer=False).offers
    assert (recovery.cluster.writes, recovery.checked.report.ok) == ([], False)


@pytest.mark.runs("always")
def test_a_yes_writes_nothing_if_another_state_was_restored_during_the_question(recovery, monkeypatch):
    monkeypatch.setattr(procedure, "check_state", mock.Mock(side_effect=ClusterError("Checked again.")))
    recovery.release("web", group=WITH_VOLUME)
    with pytest.raises(ClusterError, match="Checked again"):
        offered(recovery, keeps_state=False)
    assert recovery.cluster.writes == []


def test_a_person_waits_for_a_slow_job_after_the_others_are_back(recovery):
    recovery.release("slow", kill_timeout=600)
    recovery.release("web")
    recovery.cluster.has_acls = False
    offered(recovery, counts_down=True)
    web, slow = recovery.cluster.stop_times
    assert web < 30 < 600 < slow < 630
    assert (recovery.restarted, recovery.checked.report.ok) == ({"web", "slow"}, True)


@pytest.mark.parametrize("counts_down", [True, False])
def test_only_for_a_person_a_repair_goes_on_past_its_limit(recovery, counts_down):
    recovery.release("slow", kill_timeout=600)
    recovery.release("db", sticky=True)
    recovery.cluster.has_acls = False
    first_stop(recovery)
    recovery.session.dialog = Operator(True, counts_down)
    recovery.session.is_already_applied = lambda: True
    repair = procedure.repair_slow_jobs(recovery.session, recovery.checked).repair
    assert [allocation.job[1] for allocation in repair.replaced] == (["db", "slow"] if counts_down else ["db"])
    assert (recovery.cluster.stop_times[-1] > 600) is counts_down


@pytest.mark.runs("always")
def test_ctrl_c_ends_the_countdown_with_the_remaining_steps(recovery, monkeypatch):
    monkeypatch.setattr(Operator, "waits", mock.Mock(side_effect=[None, KeyboardInterrupt]))
    recovery.release("slow", kill_timeout=600)
    recovery.cluster.has_acls = False
    assert offered(recovery, counts_down=True).offers == []
    assert recovery.steps[-1].command == REPAIR


@pytest.mark.runs("always")
def test_there_is_no_offer_while_a_removed_task_can_not_be_reached(recovery):
    recovery.release("web")
    assert offered(recovery, orphans=[Orphan(("default", "other"), False, "n9", "n9")]).offers == []


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("obstacle", ["new servers", "ignoring client", "silent client", "slow task"])
def test_there_is_no_offer_unless_it_is_safe(recovery, obstacle):
    recovery.release("web", node="n0")
    recovery.has_new_servers = obstacle == "new servers"
    recovery.cluster.silent = {"n1"} if obstacle == "silent client" else set()
    recovery.cluster.stopping_until["n0"] = 1000 if obstacle == "slow task" else 0
    assert offered(recovery, IGNORES if obstacle == "ignoring client" else FOLLOWS, counts_down=True).offers == []


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("check", [None, CLIENT_ASLEEP, "check.differs"], ids=["no probe", "asleep", "wrong state"])
def test_there_is_no_offer_unless_the_clients_act_on_the_right_state(recovery, check):
    recovery.release("web")
    offered(recovery, answer=False)
    checked = recovery.checked
    assert may_offer(recovery.session, checked)
    if check is None:
        checked = replace(checked, probes=None)
    else:
        finding = replace(CHECKS[CLIENT_ASLEEP].finding("", ""), check=check)
        checked = checked.with_findings([replace(finding, severity="warning" if check == CLIENT_ASLEEP else "error")])
    assert not may_offer(recovery.session, checked)


@pytest.mark.runs("always")
def test_a_job_of_which_a_part_may_run_is_not_offered(recovery):
    recovery.release("web", ["n0", "n1"])
    recovery.cluster.silent = {"n1"}
    first_stop(recovery, None)
    assert safe_to_restart(recovery.session, recovery.checked.workloads) == []


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("has_safety_snapshot", [False, True])
def test_enter_restarts_no_job_that_may_have_been_stopped_on_purpose(recovery, has_safety_snapshot):
    for number in range(MAX_QUESTIONS + 1):
        recovery.lose(f"web{number}")
    recovery.has_new_servers = False
    if has_safety_snapshot:
        recovery.add_newer("other")
    assert len(offered(recovery, answer="Enter").offers) == 1
    assert recovery.cluster.writes == []


def test_the_offer_names_the_jobs_that_a_static_port_may_keep_down(recovery):
    recovery.release("web", group=WITH_VOLUME)
    recovery.release("ingress", kind="system", port=443, group=WITH_VOLUME)
    (offer,) = offered(recovery).offers
    assert offer.with_static_ports == (("default", "ingress"),)


# -- jobs that wait for data that was saved with the commands of version 0.9.0


def test_a_script_that_restarts_a_job_without_its_data_gets_the_name_of_the_copy(recovery):
    recovery.has_tar_commands = True
    recovery.release("db", sticky=True)
    recovery.release("web")
    first_stop(recovery)
    assert recovery.restarted == {"db", "web"}
    (warning,) = recovery.findings("check.job-data").values()
    assert (warning.severity, warning.place) == ("warning", "job default/db")
    assert "newer-db.tar on n0" in warning.message


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("sticky", [True, False])
def test_the_advice_to_restart_another_job_by_name_puts_the_data_first(recovery, sticky):
    recovery.has_tar_commands = True
    recovery.release("db", sticky=sticky)
    recovery.release("report", kind="batch")
    first_stop(recovery, None)
    advice = recovery.findings("check.job-lost")["job default/report"].advice
    recovery.check(FOLLOWS, named=["report"])
    assert recovery.restarted == {"db", "report"}
    assert advice.startswith("First put the saved data of default/db back") is sticky


@pytest.mark.runs("always")
@pytest.mark.parametrize(("has_acls", "version"), [(True, "1.11.3"), (False, "1.11.3"), (True, "9.0.0")])
def test_an_exit_that_no_client_has_shown_is_called_assumed(recovery, monkeypatch, has_acls, version):
    details = {}
    monkeypatch.setattr(Dialog, "passed", lambda self, stage, detail: details.update({stage: detail}))
    recovery.release("single", kill_timeout=5)
    recovery.cluster.has_acls = has_acls
    recovery.cluster.node_stubs["n1"]["Version"] = version
    offered(recovery, answer=False)
    was_shown = has_acls and version == "1.11.3"
    assert details["stopped"].startswith("1 of 1 job")
    assert ("assumed" in details["stopped"]) != was_shown


@pytest.mark.runs("always")
def test_a_short_outage_does_not_end_the_wait_for_a_client_without_a_probe(recovery, monkeypatch):
    def wait_for_connections(client, nodes, deadline):
        return set(nodes) if time.monotonic() < 5 else set()

    monkeypatch.setattr("snapkit.restore.clients.wait_for_removed_tasks.wait_for_connections", wait_for_connections)
    recovery.release("single")
    assert first_stop(recovery, ("accepts", "not probed")) is None
