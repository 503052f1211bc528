"""Plays the person on call for a practice cluster, who runs the runbooks through papermill."""

from __future__ import annotations

import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

from snapkit import Client
from snapkit.training.game_day.disasters import DISASTERS
from snapkit.training.game_day.workload import GREETING
from tests.runbooks.running import papermill
from tests.support.agents import until

PATIENCE = 120  # seconds that a check or a step may wait on a busy machine


class Player:
    """The person on call."""

    def __init__(self, cluster, folder):
        self.cluster = cluster
        self.folder = folder
        self.secrets = {GREETING, cluster.token}

    @property
    def api(self):
        return Client.from_env(self.cluster.environment)

    def cluster_id(self):
        with self.api.snapshot() as live:
            return live.meta.cluster_id[:8]

    def pids(self, job):
        return {process.pid for process in self.cluster.processes() if process.job == job}

    def suffer(self, disaster, problem):
        """Cause a disaster, and return the alert. The check must name this problem."""
        alert = self.cluster.cause(disaster)
        *story, links = alert.details
        assert all(Path(url).is_file() for _, url, _ in links.links)
        assert disaster not in f"{alert.text} {story}", "a surprise must not give its name away"
        assert not any(description for _, _, description in links.links)
        assert DISASTERS[disaster].runbook in alert.hints[-1]
        assert not any(hint in repr(alert) for hint in alert.hints)
        assert alert._repr_html_().count("<details>") == len(alert.hints)
        self.still_has(problem)
        return repr(alert)

    def still_has(self, problem):
        checked = self.cluster.check(timeout=0)
        assert not checked
        assert problem in " ".join(checked.problems), checked

    def follow(self, environment=None, **parameters):
        """Run the runbook of the disaster, and return its outputs."""
        cluster = self.cluster
        runbook = DISASTERS[cluster.disaster].runbook
        variables = cluster.environment | (environment or {})
        done = papermill(runbook, self.folder, variables, address=cluster.address, work=cluster.work, **parameters)
        assert done.status == 0, done.text
        secrets = self.secrets | {variables["NOMAD_TOKEN"], *(environment or {}).values()}
        assert not [secret for secret in secrets if secret and secret in done.file]
        return done.text

    def follow_with(self, ready, work_on_machines, **parameters):
        """Run the runbook, and do the manual work as soon as `ready()` is true."""
        with ThreadPoolExecutor(1) as pool:
            running = pool.submit(self.follow, timeout=PATIENCE, **parameters)
            until(lambda: ready() or running.done(), 300)
            assert not running.done(), running.result()
            work_on_machines()
            return running.result()

    def has_repaired(self):
        checked = self.cluster.check(timeout=PATIENCE)
        assert checked, checked
        assert checked.seconds > 0
        return checked.text


def processes_of(folder):
    """Return the commands of the agents, executors and tasks that have their TMPDIR in a folder."""
    found = []
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if os.fsencode(folder) in (process / "environ").read_bytes():
                found.append((process / "cmdline").read_text())
    return found
