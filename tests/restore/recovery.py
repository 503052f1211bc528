"""Takes the steps after an upload on a mock."""

import time
from dataclasses import replace
from types import SimpleNamespace

import snapkit
from snapkit.findings import Report
from snapkit.restore import procedure
from snapkit.restore.clients.client_probe import Probed
from snapkit.restore.clients.job_watch import JobWatch
from snapkit.restore.clients.orphaned_allocations import running_elsewhere
from snapkit.restore.clients.repair import Repairer
from snapkit.restore.clients.wait_for_removed_tasks import NewerTasks
from snapkit.restore.dialog import Dialog
from snapkit.restore.options import Options
from snapkit.restore.outcome.next_steps import next_steps
from snapkit.restore.outcome.result import Outcome
from snapkit.restore.screens.outcome_screen import outcome_screen
from snapkit.restore.screens.outcome_steps import StepList
from snapkit.restore.upload.after import clients_out_of_sync
from snapkit.restore.upload.check_result import CheckResult
from snapkit.restore.upload.session import RestoreSession
from tests.conftest import path_of
from tests.restore.mock_cluster import MockCluster
from tests.restore.node_states import alloc, job
from tests.support import samples

IGNORES = ("accepts", "ignores")
FOLLOWS = ("accepts", "accepts")
REPAIR = "snapkit restore --resume j --restart-lost"


class Recovery:
    """The steps after the upload of a backup that has the jobs of a mock."""

    def __init__(self, journal, stack):
        self.cluster = MockCluster()
        self.journal = journal
        self.stack = stack
        self.has_new_servers = True
        self.is_rollback = False
        self.has_tar_commands = False  # whether the plan is one of version 0.9.0
        self.newer = []  # the allocations of the replaced state

    def lose(self, name, nodes=("n0",), *, group=None, **options):
        """Add a job whose allocations have ended since the backup."""
        self.cluster.ended.update(self.cluster.add_job(name, nodes, **options))
        self.cluster.job_specs[name]["TaskGroups"][0].update(group or {})

    def release(self, name, nodes=("n0",), *, node="n1", kill_timeout=5, **options):
        """Add a job of which the old servers had a newer allocation on `node`."""
        self.lose(name, nodes, **options)
        self.add_newer(name, node=node, kill_timeout=kill_timeout, sticky=options.get("sticky", False))

    def add_newer(self, name, *, node="n1", kill_timeout=5, sticky=False):
        self.has_new_servers = False
        version = job(name, sticky=sticky)
        version["TaskGroups"][0]["Tasks"] = [{"Name": "t", "KillTimeout": kill_timeout * 10**9}]
        self.newer.append(alloc(f"newer-{name}", version, node=node))

    def upload(self):
        cluster = self.cluster
        self.goals = cluster.goals()
        jobs = [job(name) | {"TaskGroups": spec["TaskGroups"]} for name, spec in cluster.job_specs.items()]
        fields = ("ID", "Namespace", "JobID", "ClientStatus", "DesiredStatus", "NodeID", "Name", "TaskGroup")
        allocs = [{field: stub[field] for field in fields} for stub in cluster.allocs.values()]
        by_name = {each["ID"]: each for each in jobs}
        allocs = [each | {"Job": by_name[each["JobID"]]} for each in allocs]
        nodes = [{"ID": name, "Name": name, "Status": "ready"} for name in cluster.node_stubs]
        backup = self.stack.enter_context(
            snapkit.open(samples.archive({"jobs": jobs, "allocs": allocs, "nodes": nodes}))
        )
        archive = {"index": len(allocs), "source": "/backups/night.snap", "sha256": "0" * 64}
        live = {} if self.has_tar_commands else {"clients": list(cluster.node_stubs)}
        plan = SimpleNamespace(has_new_servers=self.has_new_servers, live=live, jobs=(), archive=archive)
        run = SimpleNamespace(
            journal=self.journal, plan=plan, options=Options(), timeout=10, find_client=lambda: cluster
        )
        run.resume_command = "snapkit restore --resume j"
        run.safety = str(path_of("v2.0.5/friday"))  # Only its checksum is read.
        run.accepts = run.accepted = ()
        run.wants_raise = False
        run.why_no_raise = ""
        run.begun = SimpleNamespace(accepted=())
        self.session = self.stack.enter_context(RestoreSession(run, None, backup, is_rollback=self.is_rollback))
        if self.newer:
            path = self.journal.path.with_name("before.snap")
            newer_jobs = [each["Job"] for each in self.newer]
            path.write_bytes(samples.archive({"jobs": newer_jobs, "allocs": self.newer, "nodes": nodes}))
            self.journal.write("rollback-save" if self.is_rollback else "safety-save", "begun", path=str(path))

    def check(self, probes=None, *, named=(), silent=(), orphans=(), awaits_data=False):
        """Return the numbered list. With `probes`, the result for each node, there is a repair first."""
        session = self.session
        watch = JobWatch(self.cluster, self.goals, elsewhere=running_elsewhere(orphans))
        clients = {name: name for name in self.cluster.node_stubs}
        checked = CheckResult(
            Report("", ()), None, watch.read(), watch, clients=clients, silent=silent, orphans=orphans
        )
        if probes is not None:
            results = [
                Probed(name, name, result, responds=name not in self.cluster.silent)
                for name, result in zip(clients, probes, strict=True)
            ]
            accepting = [probe.node for probe in results if probe.result == "accepts"]
            ignoring = [probe.node for probe in results if probe.result == "ignores"]
            others = [probe.node for probe in results if probe.result == "not probed"]
            self.journal.write("probe", "done", obeying=accepting, ignoring=ignoring, not_probed=others)
            checked = replace(checked, probes=results)
        checked = checked.with_findings(clients_out_of_sync.advice_to_restart(session))
        if session.dialog.offers_restart:
            checked = procedure.offer_repair(session, checked)
        elif probes is not None:
            checked = procedure.repair_jobs(session, checked, named, awaits_data=awaits_data)
        self.checked = procedure.check_goal(session, checked)
        return next_steps(session, self.checked)

    @property
    def restarted(self):
        return {name for _, name in self.checked.repair.restarted}

    def findings(self, check):
        return {found.place: found for found in self.checked.report.finding_list if found.check == check}


class Operator(Dialog):
    offers_restart = True

    def __init__(self, answer, counts_down):
        self.answer = answer
        self.counts_down = counts_down
        self.offers = []

    def accepts(self, offer):
        self.offers.append(offer)
        self.asked_at = time.monotonic()
        return offer.default if self.answer == "Enter" else self.answer


def offered(recovery, probes=FOLLOWS, *, answer=True, counts_down=False, keeps_state=True, **options):
    operator = Operator(answer, counts_down)
    recovery.upload()
    recovery.session.dialog = operator
    recovery.session.is_already_applied = lambda: keeps_state
    recovery.steps = recovery.check(probes, **options)
    return operator


def shown(recovery, steps, findings=()):
    """Return the lines of the screen, with single spaces, and the text of its file."""
    checked = recovery.checked.with_findings(findings)
    report = checked.report
    routine = tuple(procedure._routine_findings(recovery.session, checked))
    results = {"ok": report.ok, "state_ok": report.state_ok, "next_steps": tuple(steps), "_routine": routine}
    outcome = Outcome("restored", "", report, None, "j", "HEAD", "", checked.workloads, **results)
    step_list = StepList(recovery.session, checked, steps)
    recovery.journal.end("restored", "", first_step=step_list.first)
    screen = outcome_screen(recovery.session, checked, outcome, step_list)
    return [" ".join(line.split()) for line in screen.lines(file="FILE")], "\n".join(screen.commands)


def repairer(cluster, journal, watch):
    no_newer_tasks = NewerTasks(cluster, lambda _: {}, 0, print)
    return Repairer(cluster, journal, watch, no_newer_tasks, lambda *_: None, lambda _: None)
