"""Uses the applications while the operator works: it writes rows to the sticky disks, and notes what runs twice."""

import os
from collections import defaultdict
from itertools import count

from tests.containers.world import all_tasks


class Witness:
    def __init__(self, cluster, jobs, *, with_canaries=()):
        self.rows = defaultdict(list)  #: By `slot()`, the rows that its tasks have accepted
        self.twice = []  #: A sentence for each time that a replica ran twice, although it must not
        self._cluster = cluster
        self._jobs = {job.name: job for job in jobs}
        self._with_canaries = with_canaries
        self._numbers = count(1)

    def slot(self, task):
        """Return what a task has in common with its replacements: its job, and its name or its node."""
        is_system = self._jobs[task.job].type == "system"
        return task.job, f"{task.job} on {task.node}" if is_system else task.replica

    def visit(self):
        """Write a row to each sticky task that runs, and look for second copies."""
        copies = defaultdict(list)
        for task in sorted(all_tasks(self._cluster)):
            if task.name == "server" and task.job in self._jobs:
                copies[self.slot(task)].append(task)
        for (name, replica), tasks in copies.items():
            job = self._jobs[name]
            is_singleton = job.sticky or (job.type == "service" and job.count == 1)
            if len(tasks) > 1 and is_singleton and name not in self._with_canaries:
                self.twice.append(f"{replica} runs twice: on {' and '.join(task.node for task in tasks)}")
            if job.sticky:
                for task in tasks:
                    self._write_row(task)

    def _write_row(self, task):
        slot = self.slot(task)
        row = f"{next(self._numbers)} {slot[1]}"
        # This is the file that the process has open, wherever it is by now.
        file = self._cluster.nodes[task.node].path(f"/proc/{task.pid}/fd/3")
        try:
            if not str(file.readlink()).removesuffix(" (deleted)").endswith("/rows"):
                return  # It is still starting.
            descriptor = os.open(file, os.O_WRONLY | os.O_APPEND)
        except OSError:  # It has just ended.
            return
        with os.fdopen(descriptor, "w") as stream:
            stream.write(f"{row}\n")
        self.rows[slot].append(row)

    def forget(self, job):
        """Expect no rows of a job whose data the scenario has deleted."""
        for slot in [slot for slot in self.rows if slot[0] == job.name]:
            del self.rows[slot]

    def lost_rows(self, at_backup, world):
        """Yield a fault for each replica of the backup that runs without exactly its own rows."""
        in_backup = {self.slot(task) for task in at_backup.tasks if task.job in self._jobs}
        for slot, rows in sorted(self.rows.items()):
            if slot not in in_backup:
                continue
            job, replica = slot
            for task in world.servers(job):
                found = world.rows.get(task.alloc, [])
                if self.slot(task) == slot and found != rows:
                    kept = len(set(found) & set(rows))
                    yield f"{replica} has {kept} of its {len(rows)} rows, and {len(found) - kept} others"
