"""A real cluster on loopback with sticky jobs, and an `ssh` that reaches the directories of its clients.

Each start of a task appends its release to two files, in alloc/data and in local. So a disk tells its whole history.
"""

import os
import re
import shlex
import shutil
import subprocess
import sys
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest

import snapkit
from tests.cli import run
from tests.support.agents import agent, binary, bootstrap, servers, until, wait_for_key, wait_for_leader
from tests.support.shells import pause

#: The clients collect as by default, but regardless of this machine's disk. `full` is always above its limit.
LIMITS = {"one": 100, "two": 100, "full": 0.0001}
WRITER = "echo $RELEASE | tee -a $NOMAD_ALLOC_DIR/data/rows >> $NOMAD_TASK_DIR/rows; exec sleep 900"
RESUME = ("restore", "--resume", "restore.jsonl")
needs_clients = pytest.mark.skipif(os.geteuid() != 0 or not shutil.which("jq"), reason="sticky data needs root and jq")


@contextmanager
def sticky_site(folder, monkeypatch, *names, acls=False, **settings):
    """Start a server and these clients, with further settings. `folder` becomes the current directory."""
    common = {"enable_debug": True, "acl": {"enabled": acls}}
    with ExitStack() as stack:
        # The clients notice a new server at their next heartbeat.
        (server,) = stack.enter_context(servers(folder, 1, server={"min_heartbeat_ttl": "2s"}, **common))
        token = bootstrap(server.address) if acls else ""
        wait_for_key(server.address, token)
        nodes = {}
        for name in names:
            client = {"enabled": True, "servers": [f"127.0.0.1:{server.ports['rpc']}"]}
            client |= {"gc_disk_usage_threshold": LIMITS[name], "gc_max_allocs": 50} | settings
            nodes[name] = stack.enter_context(agent(folder, name, client=client, **common))
        yield site_of(folder, monkeypatch, server, nodes, token)


def site_of(folder, monkeypatch, server, nodes, token=""):
    """Let the commands reach these agents, and wait for the clients. `nodes` has them by name."""
    tools = folder / "bin"
    tools.mkdir()
    cases = " ".join(f"{name}) cd {shlex.quote(str(node.data))};;" for name, node in nodes.items())
    (tools / "ssh").write_text(f'#!/bin/sh\ncase "${{1#root@}}" in {cases} *) exit 255;; esac\nexec sh -c "$2"\n')
    (tools / "ssh").chmod(0o755)
    (tools / "nomad").symlink_to(binary())
    monkeypatch.setenv("PATH", f"{tools}:{Path(sys.executable).parent}", prepend=":")
    monkeypatch.setenv("NOMAD_ADDR", server.address)
    if token:
        monkeypatch.setenv("NOMAD_TOKEN", token)
    monkeypatch.setenv("DATA_DIR", ".")
    monkeypatch.chdir(folder)
    site = StickySite(server, nodes, token)
    until(lambda: sum(node["Status"] == "ready" for node in site.client.nodes()) == len(nodes))
    return site


class StickySite:
    def __init__(self, server, nodes, token):
        self.server = server
        self.client = snapkit.Client(server.address, token=token or None)
        self.nodes = nodes

    def release(self, number, *, system_port=None, **jobs):
        """Run a release of each job on its node: a service, or a system job with this static port."""
        for name, node in jobs.items():
            task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "/bin/sh", "args": ["-c", WRITER]}}
            task |= {"Env": {"RELEASE": str(number)}, "Resources": {"CPU": 20, "MemoryMB": 32}}
            group = {"Name": "g", "Tasks": [task], "EphemeralDisk": {"Sticky": True}, "Update": {"MaxParallel": 0}}
            group["Constraints"] = [{"LTarget": "${node.unique.name}", "Operand": "=", "RTarget": node}]
            job = {"ID": name, "Datacenters": ["dc1"], "TaskGroups": [group]}
            if system_port:
                job["Type"] = "system"
                group["Networks"] = [{"ReservedPorts": [system_port]}]
            self.client.put("/v1/jobs", {"Job": job})
        until(lambda: all(self.rows(name).endswith(str(number)) for name in jobs))

    def start_canary(self, name, number):
        """Start a release of a job as a canary, which nobody promotes."""
        job = self.client.get(f"/v1/job/{name}").value
        (group,) = job["TaskGroups"]
        # Nomad replaces the other replicas in the version of the last deployment that has succeeded.
        group["Update"] = {"MaxParallel": 1, "HealthCheck": "task_states", "HealthyDeadline": 300 * 10**9}
        self.client.put("/v1/jobs", {"Job": job})
        until(lambda: (self.client.get(f"/v1/job/{name}/deployment").value or {}).get("Status") == "successful")
        group["Update"]["Canary"] = 1
        group["Tasks"][0]["Env"] = {"RELEASE": str(number)}
        self.client.put("/v1/jobs", {"Job": job})
        until(lambda: str(number) in self.all_rows(name))

    def all_rows(self, job):
        """Return `rows()` for each allocation that Nomad lists as running, in sorted order."""
        stubs = self.client.get(f"/v1/job/{job}/allocations").value
        running = [stub for stub in stubs if (stub["DesiredStatus"], stub["ClientStatus"]) == ("run", "running")]
        return sorted(rows_in(self.nodes[stub["NodeName"]].data / "alloc" / stub["ID"]) for stub in running)

    def live_a_day(self, **jobs):
        """Save a backup with release 1, run release 2, and have Nomad collect the allocations of the backup."""
        self.release(1, **jobs)
        self.client.save("night.snap")
        self.release(2, **jobs)

        def is_collected():
            self.client.put("/v1/system/gc", {})
            directories = [path for node in self.nodes.values() for path in node.data.glob("alloc/*")]
            return len(self.client.get("/v1/allocations").value) == len(directories) == len(jobs)

        until(is_collected)

    def current(self, job):
        """Return the allocation that Nomad lists as running, or None."""
        for stub in self.client.get(f"/v1/job/{job}/allocations").value:
            if (stub["DesiredStatus"], stub["ClientStatus"]) == ("run", "running"):
                return stub
        return None

    def rows(self, job):
        """Return the releases that have run on the disk of that allocation, such as `121`, if both files agree."""
        stub = self.current(job)
        return rows_in(self.nodes[stub["NodeName"]].data / "alloc" / stub["ID"]) if stub else ""

    def processes(self, job):
        """Count the processes of a job's tasks on this site."""
        marks = [f"NOMAD_JOB_ID={job}\0".encode(), f"NOMAD_ALLOC_DIR={self.server.config.parent}/".encode()]
        count = 0
        for process in Path("/proc").glob("[0-9]*"):
            with suppress(OSError):
                is_writer = (process / "comm").read_text() == "sleep\n"
                count += is_writer and all(mark in (process / "environ").read_bytes() for mark in marks)
        return count

    def wait_for_rows(self, **expected):
        until(lambda: {job: self.rows(job) for job in expected} == expected)

    def restart_agent(self, name, *, graceful=True):
        self.nodes[name].stop(graceful=graceful)
        self.nodes[name].start()

    def lose_server(self):
        """Replace the server with an empty one, and wait until the clients have registered with it."""
        self.server.stop()
        shutil.rmtree(self.server.data)
        self.server.start()
        wait_for_leader(self.server.address)
        wait_for_key(self.server.address, "")
        until(lambda: [node["Status"] for node in self.client.nodes()] == ["ready"] * len(self.nodes))

    @property
    def confirmation(self):
        with snapkit.open("night.snap") as backup:
            return backup.meta.cluster_id[:8]

    def plan_and_save(self, backup="night.snap"):
        plan = run("restore", backup, "--plan", "-o", "plan.json").out
        script("save", plan)
        return plan

    def apply(self, *options):
        files = "--apply", "plan.json", "--journal", "restore.jsonl"
        return run("restore", "night.snap", *files, "--confirm", self.confirmation, *options)


def rows_in(directory):
    files = [Path(directory, part, "rows") for part in ("alloc/data", "t/local")]
    contents = {file.read_text().replace("\n", "") if file.exists() else "" for file in files}
    return contents.pop() if len(contents) == 1 else ""


def script(verb, screen, status=0):
    """Run the call of the script that a screen shows, at a person's pace, and return its output."""
    command = re.search(rf"bash \S+ {verb}[\w ]*", screen)
    assert command, screen
    if verb == "put-back":  # It follows an upload.
        pause()
    done = subprocess.run(command[0].split(), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    assert done.returncode == status, done.stdout
    pause()
    return done.stdout
