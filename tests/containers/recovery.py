"""Stages the busy day, lets the operator restore its backup, and collects the faults."""

import json
import shutil

from snapkit.restore.restore import Plan
from tests.containers.cluster import container_cluster, until
from tests.containers.incident import PATIENCE, Incident
from tests.containers.jobs import Job
from tests.containers.judge import Judge
from tests.containers.scenario import NODES, WORKERS, stage
from tests.containers.world import all_tasks, observe

#: `in-place` keeps the server. The others lose it, and differ in what makes the clients follow the new one.
WAYS = ("in-place", "raise-index", "restart-clients")
EVIDENCE = ("jobs", "allocations", "evaluations", "deployments", "nodes")


def recover(folder, way, release, *, log, patience=PATIENCE):
    """Stage the day in a new cluster, and restore it in one of `WAYS`. Return the faults.

    `log` is called with each command, its output, and the state of the nodes. `folder` gets Nomad's answers as JSON.
    """
    with container_cluster(folder, release, min_heartbeat_ttl="3s") as cluster:
        recovery = Recovery(cluster, log, patience)
        recovery.run(way)
        return recovery.report()


class Recovery(Incident):
    def run(self, way):
        self.way = way
        day = stage(self.cluster)
        self.say("At the backup", day.at_backup.table())
        self.say("At the end of the day", day.at_end.table())
        operator = self.call_operator(day.witness)
        shutil.copy(day.backup, self.terminal.folder)
        if way != "in-place":
            self.lose_server()

        plan = operator.plan(day.backup.name)
        planned = Plan.load(self.terminal.folder / "plan.json")
        judge = Judge(day, planned.report.finding_list, new_servers=way != "in-place")
        self.complain("the plan", judge.plan())
        operator.save_data(plan)
        if all_tasks(self.cluster) != day.at_end.tasks:
            self.complain("the plan", ["processes have changed before the restore"])

        is_attended = way == "restart-clients"
        if is_attended:
            outcome = operator.restore_at_prompt(day.backup.name)
        else:
            outcome = operator.restore(plan, raise_index=way == "raise-index")
        outcome = self.repair(outcome)
        self.check_stage("after the run", lambda world: judge.after_run(world, outcome))
        if not is_attended:  # An attended repair blocks nodes until their agents are restarted.
            self.start_new_job("after the run")

        self.finish(outcome)
        self.check_stage("after the steps", judge.after_steps)
        self.start_new_job("after the steps")
        self.stop_all_jobs()

    def restart_agent(self, name, signal):
        """On new servers, each node gets its ingress back with its own restart."""
        super().restart_agent(name, signal)

        def outage():
            serving = {task.node for task in observe(self.cluster).answers("released-ingress")}
            return [] if name in serving else [f"{name} has no ingress"]

        if self.way == "restart-clients" and name in WORKERS:
            self.complain("after a restart", self.settle(outage))

    def check_stage(self, stage, find_faults):
        faults = self.settle(lambda: find_faults(observe(self.cluster)))
        self.say(f"The nodes {stage}", observe(self.cluster).table())
        evidence = {name: self.cluster.get(f"{name}?namespace=*") for name in EVIDENCE}
        (self.cluster.folder / f"{stage.replace(' ', '-')}.json").write_text(json.dumps(evidence, indent=1))
        self.complain(stage, faults)

    def start_new_job(self, stage):
        """Check that each node accepts a job with a port. This wakes the clients, so it comes after `check_stage()`."""
        job = Job("newcomer", "raw_exec", "system", pool="all")

        def refusals():
            answering = {task.node for task in observe(self.cluster).answers(job.name)}
            return [f"{name} starts no new job" for name in NODES if name not in answering]

        self.cluster.put("jobs", job.spec())
        self.complain(stage, self.settle(refusals))
        self.cluster.delete(f"job/{job.name}")
        until(lambda: all(task.job != job.name for task in all_tasks(self.cluster)), "the end of the new job")
        self.cluster.delete(f"job/{job.name}?purge=true")

    def stop_all_jobs(self):
        for job in self.cluster.get("jobs?namespace=*"):
            self.cluster.delete(f"job/{job['ID']}?namespace={job['Namespace']}")

        def survivors():
            return [f"{task.job}: {task.alloc[:8]} can't be stopped" for task in sorted(all_tasks(self.cluster))]

        self.complain("at the end", self.settle(survivors))
