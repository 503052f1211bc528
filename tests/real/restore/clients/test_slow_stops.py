"""On real Nomad, no job that must run once is replaced while its newer task works. The tasks keep the record.

A task that its client is still stopping does not count as running either.
"""

import os
import shutil
import subprocess
import sys
import time
from contextlib import contextmanager
from itertools import pairwise
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from snapkit import Client
from snapkit.archive.writing import write
from snapkit.client.typed_reads import list_allocation_details
from snapkit.restore.clients.job_watch_result import Allocation
from snapkit.restore.clients.wait_for_removed_tasks import NewerTasks
from snapkit.restore.journal import read
from snapkit.restore.restore import apply_restore, plan_restore, resume_restore
from snapkit.snapshot.edit import edited
from tests.restore.terminal import END_OF_INPUT, HANG_UP, at_terminal
from tests.support.agents import agent, binary, bootstrap, servers, until, wait_for_key, wait_for_leader
from tests.support.recipes import recipe
from tests.support.reports import wait_for_last_reports

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="a client needs root")

#: It appends its allocation and release to the job's log. After a signal, it goes on for as long as the gate exists.
WORK = """trap 'signalled=1' INT TERM
while [ -z "$signalled" ] || [ -e {gate} ]; do echo $NOMAD_ALLOC_ID {release} >>{log}; sleep 0.3; done"""
#: The `kill_timeout` of each job. The client stops two at a time, so two of them wait in its queue.
QUEUED = {"slow": 9, "slower": 10, "third": 8, "prompt": 1}
SLOW = {"slow": 18}


class Lab:
    """A server, a client, and singletons that were released after the backup."""

    def __init__(self, folder, server, worker, token, jobs):
        self.folder = folder
        self.server = server
        self.worker = worker
        self.token = token
        self.client = Client(server.address, token=token)
        self.jobs = jobs
        self.gate = folder / "gate"
        self.backup = folder / "backup.snap"
        self.journal = folder / "restore.jsonl"

    def deploy(self, release):
        for name, seconds in self.jobs.items():
            log = self.folder / f"{name}.work"
            log.touch()
            script = WORK.format(gate=self.gate, release=release, log=log)
            task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "/bin/sh", "args": ["-c", script]}}
            task |= {"KillTimeout": seconds * 10**9, "Resources": {"CPU": 20, "MemoryMB": 32}}
            group = {"Name": "g", "Count": 1, "Tasks": [task], "Update": {"MaxParallel": 0}}
            if name == "with-port":
                group["Networks"] = [{"ReservedPorts": [{"Label": "http", "Value": 8080, "HostNetwork": "ipv4"}]}]
            self.client.put("/v1/jobs", {"Job": {"ID": name, "Datacenters": ["dc1"], "TaskGroups": [group]}})
        self.wait_for(release)

        def listed():
            statuses = [stub["ClientStatus"] for stub in self.client.get("/v1/allocations").value]
            return [status for status in statuses if status != "complete"]

        until(lambda: listed() == ["running"] * len(self.jobs))

    def turns(self, name):
        """Return the release of each task that took over the log. Two that overlap take it over again and again."""
        lines = (self.folder / f"{name}.work").read_text().splitlines()
        return [line.split()[1] for previous, line in pairwise(["", *lines]) if line != previous]

    def wait_for(self, release):
        until(lambda: all(self.turns(name)[-1:] == [release] for name in self.jobs))

    def assert_turns(self, *releases):
        self.wait_for(releases[-1])
        assert {name: self.turns(name) for name in self.jobs} == {name: list(releases) for name in self.jobs}

    def restore(self, **options):
        planned = plan_restore(self.client, self.backup)
        options |= {"journal": self.journal, "confirm": planned.confirmation, "allow_changes": True}
        return apply_restore(self.client, planned, self.backup, **options)

    def collect_old_allocations(self):
        """Otherwise a repair collects them. Its requests then wait in the client's queue, which hides an overlap."""

        def are_collected():
            self.client.put("/v1/system/gc", {})
            return len(self.client.get("/v1/allocations").value) == len(self.jobs)

        until(are_collected)
        wait_for_last_reports(self.client, self.folder)

    def lose_server(self):
        self.server.stop()
        shutil.rmtree(self.server.data)
        self.server.start()
        wait_for_leader(self.server.address)
        line = recipe("restore-new-servers", "nomad acl bootstrap").strip().replace("night.snap", str(self.backup))
        path = os.pathsep.join([str(Path(binary()).parent), str(Path(sys.executable).parent), os.environ["PATH"]])
        variables = os.environ | {"NOMAD_ADDR": self.server.address, "PATH": path, "COLUMNS": "100"}
        done = subprocess.run(["bash", "-c", line], env=variables, capture_output=True, text=True, check=False)
        assert (done.returncode, done.stdout, done.stderr) == (0, "", "")
        wait_for_key(self.server.address, self.token)


@pytest.fixture
def folder():
    """`tmp_path` is too long for the socket of a task, which shows whether it runs."""
    with TemporaryDirectory(dir="/tmp", ignore_cleanup_errors=True) as name:
        yield Path(name)


@contextmanager
def released(folder, jobs, *, acls=True, writes=0):
    """Yield a lab whose tasks ignore signals from now on. `writes` raise the index that the client has seen."""
    with servers(folder, 1, acls=acls, server={"min_heartbeat_ttl": "2s"}) as (server,):
        token = bootstrap(server.address) if acls else ""
        wait_for_key(server.address, token)
        client = Client(server.address, token=token)
        settings = {"enabled": True, "servers": [client.leader()], "max_kill_timeout": "10m"}
        settings["host_network"] = [{"ipv4": [{"cidr": "127.0.0.1/32"}]}]  # A port could move to another address.
        with agent(folder, "client9", client=settings, acl={"enabled": acls}) as worker:
            until(lambda: [node for node in client.nodes() if node["Status"] == "ready"])
            lab = Lab(folder, server, worker, token, jobs)
            lab.deploy("old")
            client.save(lab.backup)
            for number in range(writes):
                client.put("/v1/var/noise", {"Items": {"number": str(number)}})
            lab.deploy("new")
            lab.gate.touch()
            yield lab


def test_each_release_shows_whether_its_client_is_still_stopping_tasks(folder, each_release):
    with released(folder, {"slow": 600}) as lab:
        lab.restore(timeout=0)
        (node,) = lab.client.nodes()
        dead = [Allocation("", ("default", "slow"), "service", "lost")]
        newer_tasks = NewerTasks(lab.client, lambda _: {node["ID"]: time.monotonic() + 600}, 0, print)
        (task,) = newer_tasks.running(dead).values()
        assert task.min_wait == 0, f"{each_release} does not show its collector"
        lab.gate.unlink()
        assert newer_tasks.wait(dead) == {}


@pytest.mark.runs("ci", cases=1)
@pytest.mark.parametrize("acls", [True, False], ids=["asking the client", "computed"])
def test_a_restore_in_place_waits_for_the_queue_of_the_client(folder, acls):
    with released(folder, QUEUED, acls=acls) as lab:
        lab.collect_old_allocations()
        lab.restore(restart_lost=True)
        lab.assert_turns("old", "new", "old")


@pytest.mark.runs("ci", cases=1)
@pytest.mark.parametrize("raise_index", [False, True], ids=["restart", "raise-index"])
def test_a_restore_on_new_servers_waits(folder, raise_index):
    with released(folder, SLOW, writes=100) as lab:
        lab.lose_server()
        outcome = lab.restore(restart_lost=True, raise_index=raise_index, timeout=120)
        if not raise_index:
            assert outcome.workloads.not_running == []
            lab.worker.stop()
            lab.worker.start()
            until(
                lambda: (
                    resume_restore(lab.client, lab.journal, restart_lost=True)
                    .workloads.counts["default", "slow"]
                    .running
                )
            )
        lab.assert_turns("old", "new", "old")


def test_a_job_that_was_stopped_just_before_the_restore_is_not_running(folder):
    with released(folder, {"slow": 600}) as lab:
        lab.client.save(lab.backup, overwrite=True)
        lab.client.delete("/v1/job/slow")
        until(lambda: any(each.is_stopping and each.was_interrupted for each in list_allocation_details(lab.client)))
        outcome = lab.restore(timeout=1)
        assert (outcome.ok, outcome.workloads.not_running) == (False, [("default", "slow")])
        lab.gate.unlink()
        assert resume_restore(lab.client, lab.journal, restart_lost=True).ok
        lab.assert_turns("old", "new", "new")


def test_an_allocation_that_returns_is_not_running_before_its_client_reports_it(folder):
    def delay_the_report(alloc):
        """A client reports an allocation only after the previous one has ended."""
        alloc[b"PreviousAllocation"] = alloc[b"ID"]
        return True

    with released(folder, {"slow": 600}) as lab:
        with lab.client.snapshot() as newer:
            write(folder / "newer.snap", newer.archive.meta, edited(newer, {"allocs": delay_the_report}))
        lab.restore(timeout=0)
        lab.backup, lab.journal = folder / "newer.snap", folder / "second.jsonl"
        outcome = lab.restore(timeout=1)
        assert (outcome.ok, outcome.workloads.not_running) == (False, [("default", "slow")])


def test_at_a_terminal_one_answer_and_a_restart_of_the_agent_finish_the_restore(folder):
    with released(folder, {"with-port": 1}) as lab:

        def restart_agent():
            lab.worker.stop(graceful=True)
            lab.worker.start()

        environment = {"NOMAD_ADDR": lab.server.address, "NOMAD_TOKEN": lab.token}
        cluster_id = f"{plan_restore(lab.client, lab.backup).confirmation}\n"
        restore = ["restore", lab.backup, "--journal", lab.journal]
        status, screen = at_terminal(restore, [cluster_id], environment, restart_agent)
        assert (status, "[Y/n]" in screen, "takes the last step by itself" in screen) == (0, False, True), screen
        lab.assert_turns("old", "new", "old")


@pytest.mark.runs("release")
def test_at_a_terminal_the_prompts_survive_a_second_enter_a_lost_connection_and_a_colleague(folder):
    # Without ACLs, the exit of the newer task is only assumed, so the command asks before it restarts the job.
    with released(folder, {"slow": 10}, acls=False) as lab:
        environment = {"NOMAD_ADDR": lab.server.address, "NOMAD_TOKEN": lab.token}
        cluster_id = f"{plan_restore(lab.client, lab.backup).confirmation}\n"
        restore = ["restore", lab.backup, "--journal", lab.journal]

        status, screen = at_terminal(restore, [f"{cluster_id}\n", END_OF_INPUT], environment)
        assert status == 1, screen
        lab.assert_turns("old", "new")
        status, screen = at_terminal(["restore", "--resume", lab.journal], ["\n"], environment)
        assert status == 0, screen
        lab.assert_turns("old", "new", "old")
        status, screen = at_terminal(["restore", "--rollback", lab.journal], [cluster_id, "\n"], environment)
        assert status == 0, screen
        lab.assert_turns("old", "new", "old", "new")

        def after_a_colleague():
            lab.client.restore(folder / "second-before.snap")
            return "\n"

        lab.gate.unlink()
        restore[-1] = folder / "second.jsonl"
        at_terminal(restore, [cluster_id, HANG_UP], environment)
        status, screen = at_terminal(restore, ["\n", after_a_colleague], environment)
        assert status == 2, screen
        assert "has the state from before the restore" in screen
        assert "restart-lost" not in [entry.step for entry in read(restore[-1])]
