"""Plays the operator: restores the backup of the scenario, follows the printed steps, and collects the faults."""

import json
import re
import subprocess
import time

import snapkit
from tests.containers.cluster import DATA_DIR, container_cluster, until
from tests.containers.jobs import Job
from tests.containers.judge import DATA_LOST, Judge, is_named
from tests.containers.scenario import NODES, stage
from tests.containers.world import observe, tasks_on

#: `in-place` keeps the server. The others lose it, and differ in what makes the clients obey the new one.
WAYS = ("in-place", "raise-index", "restart-clients")
#: The operator copies the data of these jobs as the plan advises, and accepts the loss of the others.
COPIED = frozenset({"released-sticky", "released-sticky-db", "released-sticky-system"})
ON_NODES = f"export DATA_DIR={DATA_DIR} SAVE_DIR=/var/lib/saved; mkdir -p $SAVE_DIR"
EVIDENCE = ("jobs", "allocations", "evaluations", "deployments", "nodes")
PATIENCE = 120  # seconds in which a fault may still go away by itself
TIMEOUT = 30  # seconds for snapkit to wait for the cluster


def recover(folder, way, release, *, log, patience=PATIENCE):
    """Stage the day in a new cluster, and restore it in one of `WAYS`. Return the faults.

    `log` is called with the plan, the outcomes and the state of the nodes. `folder` gets Nomad's answers as JSON.
    """
    with container_cluster(folder, release, min_heartbeat_ttl="3s") as cluster:
        recovery = Recovery(cluster, way, log, patience)
        recovery.run()
        return recovery.faults


class Recovery:
    def __init__(self, cluster, way, log, patience):
        self.cluster = cluster
        self.way = way
        self.patience = patience
        self.faults = []
        self.journal = cluster.folder / "restore.jsonl"
        self._log = log
        self._start = time.monotonic()

    def say(self, title, text=""):
        self._log(f"[{time.monotonic() - self._start:4.0f} s] {title}\n{text}".rstrip())

    def complain(self, stage, faults):
        for fault in dict.fromkeys(faults):
            self.faults.append(f"{stage}: {fault}")
            self.say(f"FAULT {stage}: {fault}")

    def run(self):
        day = stage(self.cluster)
        self.say("At the backup", day.at_backup.table())
        self.say("At the end of the day", day.at_end.table())
        if self.way != "in-place":
            self.lose_server()

        judge, outcome = self.restore(day)
        if self.way == "restart-clients":
            self.restart(NODES)
            outcome = self.resume()
        self.look("after the run", lambda world: judge.after_run(world, outcome))
        self.start_new_job("after the run")

        self.follow(outcome)
        outcome = self.resume(PATIENCE)
        if not outcome.ok or outcome.workloads.steps:
            self.complain("after the steps", ["the check still fails, or has more steps"])
        self.look("after the steps", judge.after_steps)
        self.start_new_job("after the steps")
        self.stop_all_jobs()

    def lose_server(self):
        """Replace the server, and wait until each client has noticed, as it has when an operator is ready."""
        logs = [node.folder / "agent.log" for node in self.cluster.nodes.values()]
        self.cluster.replace_server()
        sizes = {log: log.stat().st_size for log in logs}
        until(lambda: all(b"heartbeat" in log.read_bytes()[size:] for log, size in sizes.items()), "the clients")
        self.say("The server was replaced")

    def restore(self, day):
        client = snapkit.Client(self.cluster.address, token=self.cluster.token)
        plan = snapkit.plan_restore(client, day.backup, token_after=day.token)
        self.say("The plan", plan.to_text())
        (self.cluster.folder / "plan.txt").write_text(plan.to_text(details=True))
        judge = Judge(day, plan.report.finding_list, new_servers=self.way != "in-place", copied=COPIED)
        self.complain("the plan", judge.plan())
        if self.tasks() != day.at_end.tasks:
            self.complain("the plan", ["processes have changed before the restore"])
        self.copy_data(judge)

        outcome = snapkit.apply_restore(
            client,
            plan,
            day.backup,
            journal=self.journal,
            confirm=plan.confirmation,
            accept=[DATA_LOST] if self.way == "in-place" and judge.findings(DATA_LOST) else [],
            restart_lost=True,
            raise_index=self.way == "raise-index",
            token_after=day.token,
            timeout=TIMEOUT,
            tell=self.say,
        )
        self.cluster.token = day.token
        self.show("The restore", outcome)
        return judge, outcome

    def copy_data(self, judge):
        for job in sorted(COPIED):
            newer = {task.node: task.alloc for task in judge.day.at_end.servers(job)}
            advice = " ".join(each.advice for each in judge.findings(DATA_LOST) if is_named(job, [each]))
            for node, command in re.findall(r"On (\S+): `(.*?)`", advice):
                self.say(f"{node}$ {command}")
                self.cluster.nodes[node].sh(f"{ON_NODES}; NEWER_ID={newer[node]}; {command}")

    def resume(self, timeout=TIMEOUT):
        client = snapkit.Client(self.cluster.address, token=self.cluster.token)
        outcome = snapkit.resume_restore(client, self.journal, restart_lost=True, timeout=timeout, tell=self.say)
        self.show("The resumed restore", outcome)
        return outcome

    def show(self, title, outcome):
        lines = [f"  {finding}" for finding in outcome.report.finding_list if finding.severity != "note"]
        self.say(f"{title}: ok={outcome.ok}. {outcome.message}", "\n".join(lines))
        if not outcome.state_ok:
            self.complain(title.lower(), ["it says that the state is wrong"])

    def follow(self, outcome):
        for number, step in enumerate(outcome.workloads.steps, 1):
            self.say(f"Step {number}: {step.text}")
            if step.node:
                self.say(f"{step.node}$ {step.command}")
                self.cluster.nodes[step.node].sh(f"{ON_NODES}; {step.command}")
            elif step.command:
                done = subprocess.run(
                    ["bash", "-ec", step.command],
                    stdin=subprocess.DEVNULL,
                    stdout=subprocess.PIPE,
                    stderr=subprocess.STDOUT,
                    env=self.cluster.environment,
                    cwd=self.cluster.folder,
                    text=True,
                    timeout=300,
                    check=False,
                )
                self.say(f"$ {step.command}", done.stdout[-600:])
                if done.returncode:
                    self.complain(f"step {number}", [f"its command exits with {done.returncode}"])
            self.restart(step.restart_nodes)

    def restart(self, names):
        for name in names:
            self.cluster.nodes[name].restart_agent()
            self.say(f"Restarted the agent of {name}")

    def tasks(self):
        return {task for node in self.cluster.nodes.values() for task in tasks_on(node)}

    def settle(self, find_faults):
        """Return the faults that remain after `patience`."""
        ends = time.monotonic() + self.patience
        while (faults := list(find_faults())) and time.monotonic() < ends:
            time.sleep(1)
        return faults

    def look(self, stage, find_faults):
        faults = self.settle(lambda: find_faults(observe(self.cluster)))
        self.say(f"The nodes {stage}", observe(self.cluster).table())
        evidence = {name: self.cluster.get(f"{name}?namespace=*") for name in EVIDENCE}
        (self.cluster.folder / f"{stage.replace(' ', '-')}.json").write_text(json.dumps(evidence, indent=1))
        self.complain(stage, faults)

    def start_new_job(self, stage):
        """Check that each node accepts a job with a port. This wakes the clients, so it comes after `look()`."""
        job = Job("newcomer", "raw_exec", "system", pool="all")

        def refusals():
            answering = {task.node for task in observe(self.cluster).answers(job.name)}
            return [f"{name} starts no new job" for name in NODES if name not in answering]

        self.cluster.put("jobs", job.spec())
        self.complain(stage, self.settle(refusals))
        self.cluster.delete(f"job/{job.name}")
        until(lambda: all(task.job != job.name for task in self.tasks()), "the end of the new job")
        self.cluster.delete(f"job/{job.name}?purge=true")

    def stop_all_jobs(self):
        for job in self.cluster.get("jobs?namespace=*"):
            self.cluster.delete(f"job/{job['ID']}?namespace={job['Namespace']}")
        faults = self.settle(
            lambda: [f"{task.job}: {task.alloc[:8]} can't be stopped" for task in sorted(self.tasks())]
        )
        self.complain("at the end", faults)
