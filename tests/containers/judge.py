"""Compares the world after a restore with the day before it, the plan and the outcome. Each function yields faults."""

import re
from collections import Counter
from dataclasses import dataclass

from tests.containers.scenario import ADDED, CANARIES, DEPLOYING, JOBS, KEPT, Day, desired

NEW_SERVERS = "preflight.new-servers"
STOPS = "preflight.allocs-stop"
DATA_LOST = "preflight.data-lost"
NEEDS_RESTART = "preflight.needs-agent-restart"
DEPLOYMENT = "preflight.deployment"


def mentions(text, name):
    return re.search(rf"(?<![\w-]){re.escape(name)}(?![\w-])", text) is not None


def is_named(name, findings):
    return any(mentions(f"{finding.place} {finding.message}", name) for finding in findings)


@dataclass(frozen=True)
class Judge:
    day: Day
    planned: tuple  #: The findings of the plan
    new_servers: bool

    def findings(self, *checks):
        return [finding for finding in self.planned if finding.check in checks]

    def predicts(self, job, *checks):
        """Whether the plan names a job. New servers do not know what happened to it, so they only have to warn."""
        if self.new_servers and self.findings(NEW_SERVERS):
            return True
        return is_named(job, self.findings(*checks))

    def needed(self, job):
        """Return how many tasks of a job have to answer."""
        return min(len(self.day.at_backup.answers(job)), desired(JOBS[job]))

    def down(self, world):
        """Return the jobs that have fewer answers than in the backup, with both numbers."""
        counts = {job: (len(world.answers(job)), self.needed(job)) for job in JOBS}
        return {job: f"{has} of {needs} answer" for job, (has, needs) in counts.items() if has < needs}

    def plan(self):
        """Yield what the plan omits or claims wrongly, as far as the day shows it."""
        for job in JOBS:
            if is_named(job, self.findings(DEPLOYMENT)) != (job in DEPLOYING):
                yield f"{job}: {DEPLOYMENT} {'omits' if job in DEPLOYING else 'wrongly names'} it"
        if self.new_servers:
            for job in JOBS.values():
                if job.sticky and not is_named(job.name, self.findings(DATA_LOST)):
                    yield f"{job.name}: {DATA_LOST} omits this sticky group of the backup"
        else:
            for job in KEPT:
                if is_named(job.name, self.findings(STOPS, DATA_LOST, NEEDS_RESTART)):
                    yield f"{job.name}: the plan predicts harm, but the restore does not concern it"
        severity = "warning" if self.new_servers else "error"
        if {finding.severity for finding in self.findings(DATA_LOST)} != {severity}:
            yield f"{DATA_LOST} is no {severity}"

    def after_run(self, world, outcome):
        """Yield the faults when the restore has returned. A job may be down if the plan and the outcome say so."""
        yield from self._processes(world)
        yield from self._data(world)
        errors = "\n".join(re.findall(r"^error: .*(?:\n  .*)*", outcome.text, re.M))
        for job, count in self.down(world).items():
            if outcome.status != 1 or not mentions(errors, job):
                yield f"{job}: {count}, and the run does not fail with its name"
            if not self.predicts(job, NEEDS_RESTART, DEPLOYMENT):
                yield f"{job}: {count}, and the plan did not predict that"

    def after_steps(self, world):
        """Yield the faults when the operator has followed all steps."""
        yield from self._processes(world)
        yield from self._data(world)
        for job, count in self.down(world).items():
            yield f"{job}: {count}"
        with_process = {task.alloc for task in world.tasks}
        for alloc in world.allocs.values():
            if _should_run(alloc) and alloc["ID"] not in with_process:
                yield f"{alloc['JobID']}: Nomad lists {alloc['ID'][:8]} as {alloc['ClientStatus']}, without a process"
        for address in world.addresses:
            if address["AllocID"] not in with_process:
                yield f"{address['JobID']}: Nomad lists the dead address {address['Address']}:{address['Port']}"
        registered = {address["AllocID"] for address in world.addresses}
        for task in sorted(world.answering):
            if task.alloc not in registered:
                yield f"{task.job}: {task.alloc[:8]} answers, but Nomad does not list its address"
        for job in JOBS.values():
            for task in world.servers(job.name):
                if job.sidecar and sum(other.alloc == task.alloc for other in world.tasks) != 2:
                    yield f"{job.name}: {task.alloc[:8]} runs without its sidecar"

    def _processes(self, world):
        in_backup = {task.alloc for task in self.day.at_backup.tasks}
        for task in sorted(self.day.at_end.tasks - world.tasks):
            if task.alloc not in in_backup:
                if not self.predicts(task.job, STOPS):
                    yield f"{task.job}: {task.alloc[:8]} was stopped, and the plan did not predict that"
            # A printed step or Nomad may revert a deployment, which replaces the tasks of its release.
            elif task.job not in DEPLOYING or task.release == 1:
                yield f"{task.job}: the untouched task {task.name} of {task.alloc[:8]} has lost its process"

        known = {alloc["ID"] for alloc in world.allocs.values() if _should_run(alloc)}
        for task in sorted(world.tasks):
            if task.alloc not in known:
                yield f"{task.job}: {task.alloc[:8]} runs on {task.node}, but Nomad does not list it as running"
            elif task.job not in JOBS or task.release > (2 if task.job in DEPLOYING else 1):
                yield f"{task.job}: release {task.release} runs, which the backup lacks"
        for alloc in sorted(world.containers - known - {task.alloc for task in world.tasks}):
            yield f"a container of {alloc[:8]} runs, but Nomad does not list it as running"

        for job in JOBS.values():
            servers = world.servers(job.name)
            if len(servers) > desired(job) + (job.name in CANARIES):
                yield f"{job.name}: runs {len(servers)} times, in place of {desired(job)}"
            per_node = Counter(task.node for task in servers)
            if (job.distinct_hosts or job.type == "system") and max(per_node.values(), default=0) > 1:
                yield f"{job.name}: runs twice on one node"

        for node in world.nodes:
            if (node["Status"], node["SchedulingEligibility"]) != ("ready", "eligible"):
                yield f"{node['Name']} is {node['Status']} and {node['SchedulingEligibility']}"

    def _data(self, world):
        """Yield the sticky disks that lack rows. Only those of jobs that the backup lacks may be lost."""
        yield from self.day.witness.lost_rows(self.day.at_backup, world)
        for job in ADDED:
            if job.sticky and not self.predicts(job.name, DATA_LOST):
                yield f"{job.name}: its sticky data is lost, and the plan did not name it"


def _should_run(alloc):
    return alloc["DesiredStatus"] == "run" and alloc["ClientStatus"] in ("pending", "running")
