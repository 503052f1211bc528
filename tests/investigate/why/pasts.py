"""Outages with a past, for a real cluster. Each is a generator: it yields when its job works, and when it is down."""

from __future__ import annotations

import os
import signal
from collections import Counter
from contextlib import suppress
from pathlib import Path

import requests

from tests.support import agents

SECOND = 10**9
PATIENCE = 240  # seconds for any one condition, on a busy machine
NAMESPACE = "shop"
#: The application. It works, as one `sleep`, unless a file says that its release or its dependency is broken.
APP = """
[ -e "$WORLD/$NOMAD_JOB_ID.$RELEASE" ] && exit 1
[ -e "$WORLD/$NOMAD_JOB_ID.dependency" ] && exit 1
[ "$PASSWORD" = wrong ] && exit 1
exec sleep 3600
"""


class World:
    """A cluster, and the files that decide whether a release works."""

    def __init__(self, address, token, folder):
        self.address, self.token, self.folder = address, token, folder

    def request(self, method, path, body=None, **query):
        url = f"{self.address}/v1/{path}"
        headers = {"X-Nomad-Token": self.token}
        parameters = {"namespace": NAMESPACE, **query}
        response = requests.request(method, url, json=body, params=parameters, headers=headers, timeout=PATIENCE)
        assert response.ok, (path, response.text)
        return response

    def variable(self, path, password):
        self.request("PUT", f"var/{path}", {"Namespace": NAMESPACE, "Items": {"password": password}})

    def processes(self):
        """Return the job and the release of each process of the application that works, by its PID."""
        found = {}
        for folder in Path("/proc").glob("[0-9]*"):
            with suppress(OSError):
                if (folder / "cmdline").read_bytes() != b"sleep\x003600\x00":
                    continue
                lines = (folder / "environ").read_text().split("\0")
                variables = dict(line.split("=", 1) for line in lines if "=" in line)
                if variables.get("WORLD") == str(self.folder):
                    found[int(folder.name)] = variables["NOMAD_JOB_ID"], int(variables["RELEASE"])
        return found


class Job:
    """A service, and what its owner does with it. Each method waits for its effect."""

    def __init__(self, world, name):
        self.world, self.name = world, name
        self.number, self.count, self.env, self.update, self.templates = 0, 1, {}, {}, []

    def running(self):
        """Return the number of processes of each release."""
        return dict(Counter(release for job, release in self.world.processes().values() if job == self.name))

    def wait_for(self, releases):
        agents.until(lambda: self.running() == releases, PATIENCE)

    def get(self, path=""):
        return self.world.request("GET", f"job/{self.name}{path}").json()

    def reads(self, path):
        text = f'{{{{ with nomadVar "{path}" }}}}PASSWORD={{{{ .password }}}}{{{{ end }}}}'
        self.templates = [{"EmbeddedTmpl": text, "DestPath": "local/env", "Envvars": True, "Splay": 1}]

    def register(self, **env):
        self.number += 1
        self.env |= env
        task = {
            "Name": "main", "Driver": "raw_exec", "Config": {"command": "/bin/sh", "args": ["-c", APP]},
            "Env": {"WORLD": str(self.world.folder), "RELEASE": str(self.number), **self.env},
            "Resources": {"CPU": 10, "MemoryMB": 32}, "Templates": self.templates,
            "LogConfig": {"Disabled": self.name != "automatic_revert_fails_too"},  # only that step reads logs
        }  # fmt: skip
        # Without a progress deadline, the first unhealthy allocation fails a deployment.
        update = {"MaxParallel": 9, "MinHealthyTime": 4 * SECOND, "ProgressDeadline": 0, **self.update}
        group = {
            "Name": "app", "Count": self.count, "Tasks": [task], "Update": update,
            "RestartPolicy": {"Attempts": 0, "Mode": "fail"},
            "ReschedulePolicy": {"Unlimited": True, "Delay": 3600 * SECOND, "DelayFunction": "constant"},
        }  # fmt: skip
        job = {"ID": self.name, "Namespace": NAMESPACE, "Datacenters": ["dc1"], "TaskGroups": [group]}
        self.world.request("PUT", "jobs", {"Job": job})

    def wait_for_deployment(self, status):
        def has_ended():
            job, deployment = self.get(), self.get("/deployment") or {}
            is_current = deployment.get("JobVersion") == job["Version"]
            is_current &= deployment.get("JobCreateIndex") == job["CreateIndex"]
            return is_current and deployment["Status"] in ("successful", "failed") and deployment["Status"]

        assert agents.until(has_ended, PATIENCE) == status

    def wait_for_allocations(self, *statuses):
        """Wait until the servers know that every allocation is in one of these states."""
        agents.until(lambda: {alloc["ClientStatus"] for alloc in self.get("/allocations")} <= {*statuses}, PATIENCE)

    def release(self, **env):
        self.register(**env)
        self.wait_for_deployment("successful")

    def bad_release(self, **env):
        (self.world.folder / f"{self.name}.{self.number + 1}").touch()
        self.register(**env)
        self.wait_for_deployment("failed")

    def crash(self):
        """From now on, the release that runs does not work."""
        (self.world.folder / f"{self.name}.{self.number}").touch()
        for pid, (job, _) in self.world.processes().items():
            if job == self.name:
                os.kill(pid, signal.SIGKILL)
        self.wait_for_allocations("failed", "complete")

    def scale(self, count):
        self.count = count
        self.world.request("POST", f"job/{self.name}/scale", {"Count": count, "Target": {"Group": "app"}})

    def stop(self):
        self.world.request("DELETE", f"job/{self.name}")
        self.wait_for_allocations("failed", "complete")

    def purge(self):
        self.world.request("DELETE", f"job/{self.name}", purge="true")
        self.wait_for({})


#: Each outage -> the processes by release that its next step must bring back. None: the step may only look.
OUTAGES = {}


def outage(repaired):
    def add(scenario):
        OUTAGES[scenario] = repaired
        return scenario

    return add


@outage({1: 1})
def stop_then_bad_release(job):
    job.release()
    yield
    job.stop()
    job.bad_release()


@outage({1: 1})
def two_bad_releases(job):
    job.release()
    yield
    job.bad_release(CACHE="off")
    job.bad_release(LOG_LEVEL="debug")


@outage(None)
def bad_release_then_scaled_up(job):
    job.release()
    yield
    job.bad_release()
    job.scale(2)
    job.wait_for_deployment("failed")


@outage({1: 1})
def bad_release_then_stopped(job):
    job.release()
    yield
    job.bad_release()
    job.stop()


@outage({1: 1})
def late_crash_then_stopped(job):
    job.release()
    yield
    job.release(CACHE="off")
    job.crash()
    job.stop()


@outage({2: 1})
def scaled_to_zero_then_release(job):
    job.release()
    yield
    job.scale(0)
    job.wait_for_allocations("complete")
    job.register()


@outage({1: 1})
def purged(job):
    job.release()
    yield
    job.purge()


@outage({1: 1})
def purged_then_bad_release(job):
    job.release()
    yield
    job.purge()
    job.bad_release()


@outage({1: 1})
def variable_deleted(job):
    path = f"nomad/jobs/{job.name}"
    job.world.variable(path, "right")
    job.reads(path)
    job.release()
    yield
    job.world.request("DELETE", f"var/{path}")
    [alloc] = job.get("/allocations")
    job.world.request("POST", f"allocation/{alloc['ID']}/stop")
    agents.until(lambda: "Missing: nomad.var" in str(job.get("/allocations")), PATIENCE)


@outage(None)
def variable_changed(job):
    path = f"nomad/jobs/{job.name}"
    job.world.variable(path, "right")
    job.reads(path)
    job.release()
    yield
    job.world.variable(path, "wrong")
    job.wait_for_allocations("failed")


@outage(None)
def automatic_revert_fails_too(job):
    job.update = {"AutoRevert": True}
    job.release()
    yield
    (job.world.folder / f"{job.name}.dependency").touch()
    job.register()
    agents.until(lambda: job.get()["Version"] == 2, PATIENCE)
    job.wait_for_deployment("failed")
