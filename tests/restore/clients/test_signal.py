"""Clients that list no secrets and collect no statistics are asked with SIGCONT. The cluster is a mock."""

import pytest

from snapkit.client.cluster_errors import ServerError
from snapkit.findings import Report
from snapkit.restore.clients.job_findings import job_findings
from snapkit.restore.clients.job_watch import JobWatch
from snapkit.restore.clients.last_reports import LastReports
from tests.restore.mock_cluster import MockCluster, simulate_clock

pytestmark = pytest.mark.runs("always")


@pytest.fixture
def cluster(monkeypatch):
    simulate_clock(monkeypatch)
    cluster = MockCluster()
    cluster.hides_secrets = True
    cluster.add_job("alive", ["n0"])
    cluster.ended.update(cluster.add_job("dead", ["n1"]))
    return cluster


def states(watch):
    return {job: state for (_, job), state in watch.read().jobs.items()}


def signalled(cluster):
    return [path.split("/")[-2].partition("-")[2] for _, path in cluster.writes if path.endswith("/signal")]


@pytest.mark.parametrize("error", ["", "QEMU driver can't signal commands"])
def test_one_signal_tells_a_running_task_from_an_ended_one(cluster, error):
    cluster.signal_error = error
    goals = cluster.goals()
    for _ in range(2):
        assert states(JobWatch(cluster, goals, may_signal=True)) == {"alive": "running", "dead": "lost"}
    assert signalled(cluster).count("alive") == 1  # Nomad keeps only ten events.


def test_nothing_is_signalled_without_an_upload(cluster):
    assert (states(JobWatch(cluster, cluster.goals())), cluster.writes) == ({"alive": "unknown", "dead": "unknown"}, [])


@pytest.mark.parametrize("signals", ["SIGHUP,SIGINT,SIGKILL", ""], ids=["Windows", "unknown"])
def test_a_node_that_may_lack_the_signal_gets_none(cluster, signals):
    cluster.signals = signals
    watch = JobWatch(cluster, cluster.goals(), may_signal=True)
    assert (states(watch), cluster.writes) == ({"alive": "unknown", "dead": "unknown"}, [])


@pytest.mark.parametrize("sign", ["socket", "check", "report"])
def test_the_signal_is_the_last_resort(cluster, sign):
    cluster.hides_secrets = sign != "socket"
    cluster.checks = {"alive": "success"} if sign == "check" else {}
    reports = LastReports(running=set(cluster.allocs) - cluster.ended if sign == "report" else ())
    assert states(JobWatch(cluster, cluster.goals(), reports, may_signal=True)) == {"alive": "running", "dead": "lost"}
    assert "alive" not in signalled(cluster)


def test_a_signal_in_the_backup_proves_nothing(cluster):
    (dead,) = cluster.ended
    cluster.allocs[dead]["TaskStates"]["t"]["Events"].append({"Type": "Signaling", "Time": 3})
    goals = cluster.goals()
    goals.last_events[dead] = 3
    assert states(JobWatch(cluster, goals, may_signal=True))["dead"] == "lost"


def test_a_task_that_is_just_restarting_is_not_lost(cluster, monkeypatch):
    answers = iter([ServerError("", status=500, body="Task not running"), None])

    def signal(*_):
        if error := next(answers):
            raise error

    monkeypatch.setattr(cluster, "_signal", signal)
    assert JobWatch(cluster, cluster.goals(), may_signal=True).read([("default", "alive")]).down == ()


@pytest.mark.parametrize("cause", ["refused", "silent"])
def test_an_unknown_job_is_no_success(cluster, cause, monkeypatch):
    def refuse(*_):
        raise ServerError("", status=403, body="Permission denied")

    monkeypatch.setattr(cluster, "_signal", refuse)
    cluster.silent = set(cluster.node_stubs) if cause == "silent" else set()
    workloads = JobWatch(cluster, cluster.goals(), may_signal=True).read()
    report = Report("", tuple(job_findings(workloads, is_final=True)), levels=("check",))
    assert [(each.check, each.severity) for each in report.finding_list] == [("check.job-unknown", "error")] * 2
    assert (report.ok, report.state_ok, workloads.to_restart()) == (False, True, [])
    assert "unknown whether" in report.verdict


@pytest.mark.parametrize(
    ("hook", "is_sidecar", "state", "works"),
    [
        ("prestart", True, "pending", False),
        ("poststart", True, "dead", False),
        ("poststart", True, "running", True),
        ("prestart", False, "dead", True),
        ("poststart", False, "dead", True),
        ("poststop", False, "pending", True),
        ("poststop", True, "pending", True),
    ],
)
def test_a_job_needs_its_sidecars_but_no_other_task_with_a_hook(cluster, hook, is_sidecar, state, works):
    (alloc,) = cluster.add_job("mesh", ["n0"], tasks={"t": "running", "proxy": state})
    cluster.allocs[alloc]["AllocatedResources"]["TaskLifecycles"] = {"proxy": {"Hook": hook, "Sidecar": is_sidecar}}
    workloads = JobWatch(cluster, cluster.goals(), may_signal=True).read([("default", "mesh")])
    findings = [(each.check, each.command) for each in job_findings(workloads, is_final=True)]
    assert findings == ([] if works else [("check.job-down", f"nomad alloc status -namespace=default {alloc}")])


def test_a_task_that_was_down_before_the_restore_needs_a_new_report(cluster):
    cluster.hides_secrets = False
    alive = next(iter(cluster.allocs))
    reports = LastReports(running={alive}, waiting={alive: 3})
    assert states(JobWatch(cluster, cluster.goals(), reports))["alive"] == "unknown"
    assert states(JobWatch(cluster, cluster.goals(), reports, may_signal=True))["alive"] == "running"


def test_what_the_operator_has_seen_never_outweighs_the_client(cluster):
    goals, seen = cluster.goals(), set(cluster.allocs)
    assert states(JobWatch(cluster, goals, seen=seen)) == {"alive": "running", "dead": "running"}
    assert states(JobWatch(cluster, goals, seen=seen, may_signal=True)) == {"alive": "running", "dead": "lost"}
    assert [each.job[1] for each in JobWatch(cluster, goals, seen=seen).read().to_restart(["dead"])] == ["dead"]
