"""One machine that is server and client suffers one loss after another. They share it, because its start is slow."""

import re
import shutil
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest import mock

import pytest

import snapkit
from snapkit.restore import procedure
from snapkit.runbooks.steps.servers import lost_jobs
from snapkit.runbooks.verdict import StepFailedError
from tests._internal.raftlog.disks import raft_db
from tests.cli import run
from tests.restore.restoring import found
from tests.restore.sticky_site import needs_clients, rows_in, script, site_of
from tests.support.agents import installed, servers, until, wait_for_key, wait_for_leader
from tests.support.machines import configure
from tests.support.shells import paste

pytestmark = needs_clients

NAME = "server0"


@pytest.fixture
def site(monkeypatch):
    monkeypatch.setenv("NOMAD_BIN", installed("1.9.7"))  # Later clients register with an empty server late.
    settings = {"client": {"enabled": True}, "server": {"min_heartbeat_ttl": "2s"}, "enable_debug": True}
    with (
        TemporaryDirectory(dir="/tmp", ignore_cleanup_errors=True) as folder,  # A task's socket needs a short path.
        servers(Path(folder), 1, acls=False, **settings) as (machine,),
    ):
        wait_for_key(machine.address, "")
        yield site_of(Path(folder), monkeypatch, machine, {NAME: machine})


def restart(site, *, client, ttl="5m", without=()):
    machine = site.server
    machine.stop(graceful=True)
    for name in without:
        shutil.rmtree(machine.data / name)
    configure(machine, client={"enabled": client}, server={"failover_heartbeat_ttl": ttl})
    machine.start()
    wait_for_leader(machine.address)
    wait_for_key(machine.address, "")


def wait_for_node(site, status):
    until(lambda: [node["Status"] for node in site.client.nodes()] == [status])


def rescue(site, data_dir, work):
    confirm = snapkit.verify(data_dir).server.cluster_id
    runbook = snapkit.ServerWillNotStart(data_dir=data_dir, address=site.server.address, work=work, confirm=confirm)
    runbook.check_directory(), runbook.check_others(), runbook.rescue(), runbook.prepare_directory()
    return runbook


def upload(site, backup, work):
    """Save the sticky data and restore a backup with restore-cluster, and return the run."""
    confirm = snapkit.plan_restore(site.client, backup).confirmation
    runbook = snapkit.RestoreCluster(address=site.server.address, backup=backup, work=work, confirm=confirm, timeout=1)
    runbook.connect(), runbook.choose_backup()
    assert "WARNING" not in script("save", repr(runbook.plan()))
    runbook.restore(allow_changes=True)
    return runbook


def lose_log_entries(site):
    site.release(1, db=NAME, queue=NAME)
    site.client.save("night.snap")  # The server keeps this state as its Raft snapshot.
    site.release(2, db=NAME)
    newer = site.current("db")["ID"]
    site.server.stop(graceful=True)
    raft_db(site.server.data).write_bytes(bytes(2**16))
    with pytest.raises(StepFailedError, match=f"would delete `[^`]*/alloc/{newer}`\\."):
        rescue(site, site.server.data, "rescue")

    restart(site, client=False, ttl="1h", without=["server"])
    runbook = upload(site, "rescue/rescued.snap", "first")
    with (
        mock.patch.object(procedure, "wake_clients", wraps=procedure.wake_clients) as wake,
        pytest.raises(StepFailedError, match="clients on the servers") as stop,
    ):
        runbook.wait_for_clients()
    assert wake.call_args.args[-1] == 0, "the seconds to wait for the disabled client"
    screen = repr(stop.value.verdict)
    assert "1. Done: the script has saved 1 sticky disk." in screen
    restart(site, client=True)
    script("put-back", screen)
    runbook.timeout = 60
    screen = repr(runbook.wait_for_clients()) + repr(runbook.restart_jobs())
    assert re.findall("does not respond|purge|Put the saved", screen) == [], screen
    site.wait_for_rows(db="121", queue="1")


def enable_the_client_too_late(site):
    site.client.save("late.snap")
    restart(site, client=False, ttl="2s", without=["server"])
    upload(site, "late.snap", "late")
    wait_for_node(site, "down")
    # The scheduler marks the allocations as lost a moment later. If the node is back first, a job keeps its disk.
    until(lambda: not site.current("db") and not site.current("queue"))
    restart(site, client=True)
    site.wait_for_rows(db="1", queue="1")
    resume = ("restore", "--resume", "late/restore.jsonl")
    for options, status in ((), 1), (["--restart-lost"], 1), (["--restart-lost"], 0):
        result = run(*resume, *options)
        directories = re.findall(r"\$DATA_DIR/(alloc/[\w-]+)", result.out)
        disks = sorted(rows_in(site.server.data / directory) for directory in directories)
        assert (result.status, disks) == (status, ["1", "121"]), result.out


def copy_an_old_directory_back(site):
    machine = site.server
    machine.stop(graceful=True)
    shutil.copytree(machine.data / "server", "copy/server")
    machine.start()
    runbook = rescue(site, "copy", "copied")
    verdict = runbook.check()
    assert (verdict.status, "Jobs: 2 running, 0 not running" in verdict.text) == ("ok", True), verdict
    site.release(3, db=NAME)
    machine.stop(graceful=True)
    shutil.rmtree(machine.data / "server")
    shutil.copytree("copy/server", machine.data / "server")
    machine.start()
    with pytest.raises(StepFailedError, match=r"of default/db as running.*on EMPTY servers"):
        runbook.check()


def reinstall(site):
    restart(site, client=True, without=["server", "client"])
    wait_for_node(site, "ready")
    runbook = upload(site, "night.snap", "reinstalled")
    until(lambda: [node["Status"] for node in site.client.nodes()] == ["ready"] * 2)
    with pytest.raises(StepFailedError, match=f"still waits for the old {NAME}"):
        runbook.wait_for_clients()
    (purge,) = (step.command for step in runbook.outcome.next_steps if "/purge" in step.command)
    assert not any(step.restart_nodes for step in runbook.outcome.next_steps)
    paste(purge, check=True)
    wait_for_node(site, "ready")
    site.wait_for_rows(db="1", queue="1")
    assert runbook.wait_for_clients().todo == ()
    assert not found(runbook.outcome.report, "check.node-ghost")


def test_each_loss_ends_with_the_data_or_names_what_is_missing(site, monkeypatch):
    monkeypatch.setattr(lost_jobs, "REPORT_TIME", 3)
    lose_log_entries(site)
    enable_the_client_too_late(site)
    copy_an_old_directory_back(site)
    reinstall(site)
