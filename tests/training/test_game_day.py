"""Each disaster of the practice cluster is repaired with its runbook, through papermill, on real Nomad."""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import nbformat
import pyrage
import pytest
from nbclient import NotebookClient

from snapkit import Client, PracticeCluster, SnapshotError
from snapkit.training.game_day.disasters import DISASTERS
from snapkit.training.game_day.scene import ON_CALL
from snapkit.training.game_day.workload import GREETING
from tests.agents import RELEASES, installed, until
from tests.conftest import ROOT
from tests.runbooks.running import papermill

NOTEBOOK = ROOT / "notebooks" / "training" / "game-day.ipynb"
PATIENCE = 120  # seconds that a check or a step may wait on a busy machine


def test_without_a_binary_the_error_says_how_to_get_one(tmp_path, monkeypatch):
    monkeypatch.delenv("NOMAD_BIN", raising=False)
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(SnapshotError, match=r"No Nomad binary.*developer\.hashicorp\.com/nomad/install"):
        PracticeCluster().start()


@pytest.mark.parametrize(
    ("version", "error"),
    [("Nomad v1.3.16", "1.4 or later"), ("Consul v1.20.0", "no Nomad release"), ("Nomad v1.9.7", r"start \(no disk\)")],
)
def test_a_binary_that_does_not_work_leaves_no_files(version, error, tmp_path, monkeypatch):
    fake = tmp_path / "nomad"
    fake.write_text(f'#!/bin/sh\n[ $1 = version ] && echo "{version}" || echo no disk\n')
    fake.chmod(0o700)
    cluster = PracticeCluster(fake, servers=1)
    made, mkdtemp = [], tempfile.mkdtemp
    monkeypatch.setattr(tempfile, "mkdtemp", lambda **options: made.append(mkdtemp(**options)) or made[-1])
    with pytest.raises(SnapshotError, match=error):
        cluster.start()
    (folder,) = map(Path, made)
    assert list(folder.parent.glob(f"{folder.name}*")) == []
    with pytest.raises(SnapshotError, match="not running"):
        cluster.check()


@pytest.mark.parametrize("size", [{"servers": 0}, {"clients": 6}, {"servers": "3"}, {"clients": True}])
def test_a_wrong_size_is_refused(size):
    with pytest.raises(SnapshotError, match="from 1 to 5"):
        PracticeCluster(**size)


def test_the_notebook_names_each_disaster_and_links_to_its_runbook():
    text = "\n".join(cell.source for cell in nbformat.read(NOTEBOOK, 4).cells)
    for name, disaster in DISASTERS.items():
        assert f'`"{name}"`' in text
        assert f"(../runbooks/{disaster.runbook}.ipynb)" in text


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
        assert disaster not in repr(alert), "a surprise must not give its name away"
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


@pytest.fixture(scope="module")
def shared_cluster():
    with PracticeCluster(installed(RELEASES[0]), tls=True) as cluster:
        yield cluster


@pytest.fixture
def player(shared_cluster, tmp_path):
    """The tests share a cluster, which so gets a past. After a failed test, the next one starts a new cluster."""
    if not shared_cluster.check(timeout=30):
        shared_cluster.start()
    return Player(shared_cluster, tmp_path)


@pytest.mark.nomad
def test_the_clients_have_no_room_for_the_jobs_of_another_cluster(player):
    def is_placed(cpu, **placement):
        task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "true"}, "Resources": {"CPU": cpu}}
        job = {"ID": "other", "TaskGroups": [{"Name": "g", "Tasks": [task]}], **placement}
        return not player.api.put("/v1/job/other/plan", {"Job": job}).value["FailedTGAllocs"]

    assert is_placed(1, Datacenters=["practice"], NodePool="practice")
    assert not is_placed(1, Datacenters=["*"])
    assert not is_placed(1, Datacenters=["dc1"], NodePool="all")
    assert not is_placed(20, Datacenters=["*"], NodePool="all")


@pytest.mark.nomad
def test_wrong_calls_change_nothing(player, tmp_path):
    cluster = player.cluster
    for call, error in [
        (lambda: cluster.cause("total_loss"), "Did you mean total-loss"),
        (cluster.start_new_servers, "No server has lost its disk"),
        (cluster.install_peers, "no such file"),
        (lambda: cluster.restart_agent("server-9"), "is not one of server-1"),
        (lambda: cluster.replace_data_directory("client-1"), "is not one of server-1"),
        (lambda: cluster.replace_data_directory("server-1", tmp_path), "not a `server` directory"),
    ]:
        with pytest.raises(SnapshotError, match=error):
            call()
    assert all(agent.is_running for agent in cluster.agents.values())


@pytest.mark.nomad
def test_bad_restore(player):
    before = player.pids("logs")
    player.suffer("bad-restore", "orders/today is missing")
    until(lambda: not player.pids("promo"))
    with pytest.raises(SnapshotError, match="not repaired"):
        player.cluster.cause()
    player.follow(confirm=player.cluster_id(), timeout=PATIENCE)
    player.has_repaired()
    assert player.pids("logs") == before


@pytest.mark.nomad
def test_deleted_namespace(player):
    before = player.pids("promo")
    player.suffer("deleted-namespace", "The job web is missing")
    player.follow(confirm=player.cluster_id(), backup=player.cluster.backups, objects="*/shop/*", timeout=PATIENCE)
    player.has_repaired()
    assert player.pids("promo") == before


@pytest.mark.nomad
def test_lost_token(player):
    cluster_id = player.cluster_id()
    player.suffer("lost-token", "The thief can still")
    assert player.cluster.token == ""
    player.follow(confirm=cluster_id, backup=player.cluster.backups, leaked=ON_CALL)
    player.has_repaired()
    assert player.api.self_token()["Name"] == "on-call"
    assert player.cluster.token not in (player.folder / "out.ipynb").read_text()


@pytest.mark.nomad
def test_damaged_raft_db(player):
    cluster = player.cluster
    alert = player.suffer("damaged-raft-db", "server-3 is not running")
    assert "invalid database" in alert
    executed = player.folder / "out.ipynb"

    def printed_commands():
        with suppress(OSError, ValueError):  # papermill saves the notebook after each cell
            cells = json.loads(executed.read_text())["cells"]
            texts = [
                "".join(each.get("data", {}).get("text/plain", ""))
                for cell in cells
                for each in cell.get("outputs", ())
            ]
            return re.search(r"mv -T (.* &&\n)+.*", "\n".join(texts))

    def move_aside():
        subprocess.run(until(printed_commands)[0], shell=True, check=True)
        cluster.restart_agent("server-3")

    text = player.follow_with(
        printed_commands, move_aside, data_dir=cluster.agents["server-3"].data, message="invalid database"
    )
    assert "meta pages" in text
    player.has_repaired()


@pytest.mark.nomad
def test_lost_quorum(player):
    cluster, cluster_id = player.cluster, player.cluster_id()
    player.suffer("lost-quorum", "There is no leader")
    player.follow_with((cluster.work / "peers.json").exists, cluster.install_peers, confirm=cluster_id)
    player.still_has("server-2 is not running")
    cluster.start_new_servers()
    player.has_repaired()


@pytest.mark.nomad
@pytest.mark.parametrize(("release", "servers"), [(RELEASES[0], 3), ("1.7.7", 1)])
def test_total_loss(release, servers, tmp_path):
    key = pyrage.x25519.Identity.generate()
    with PracticeCluster(installed(release), servers=servers) as cluster:
        player = Player(cluster, tmp_path)
        old_id, before = player.cluster_id(), player.pids("logs")
        night = cluster.backups / "last-night.snap"
        encrypted = pyrage.encrypt(night.read_bytes(), [key.to_public()])
        night.with_suffix(".snap.age").write_bytes(encrypted)
        night.unlink()
        (cluster.backups / "truncated.snap.age").write_bytes(encrypted[:-100])

        player.suffer("total-loss", "There is no leader")
        cluster.start_new_servers()
        player.still_has("The job web is missing")
        addresses = ",".join(agent.address for name, agent in cluster.agents.items() if name.startswith("server"))
        text = player.follow(
            {"SNAPKIT_IDENTITY": str(key)},
            confirm=player.cluster_id(),
            backup=cluster.backups,
            servers=addresses,
            raise_index=True,
            timeout=PATIENCE,
            **({"keystore": cluster.keystore} if cluster.keystore else {}),
        )
        player.has_repaired()
        assert "truncated.snap.age" in text
        assert player.cluster_id() == old_id
        assert player.pids("logs") == before, "the job has not changed since the backup"
        assert {path.suffix for path in cluster.work.glob("after-restore*")} == {".age"}
        folder = cluster.backups.parent
    assert (processes_of(folder), folder.exists()) == ([], False)


def processes_of(folder):
    """Return the commands of the agents, executors and tasks that have their TMPDIR in a folder."""
    found = []
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if os.fsencode(folder) in (process / "environ").read_bytes():
                found.append((process / "cmdline").read_text())
    return found


@pytest.mark.nomad
def test_the_notebook_plays_and_a_killed_kernel_leaves_nothing(tmp_path):
    notebook = nbformat.read(NOTEBOOK, 4)
    parameters, *_ = (cell for cell in notebook.cells if cell.cell_type == "code")
    parameters.source += f"\ndisaster = 'damaged-raft-db'\nnomad = {installed(RELEASES[0])!r}"
    repair = ['cluster.replace_data_directory("server-3")', f"cluster.check(timeout={PATIENCE})"]
    notebook.cells += map(nbformat.v4.new_code_cell, [*repair, "import os; print(os.getpid(), cluster.backups.parent)"])
    client = NotebookClient(notebook, timeout=400)
    with client.setup_kernel(cwd=str(tmp_path)):
        for number, cell in enumerate(notebook.cells):
            client.execute_cell(cell, number)
        outputs = [output for cell in notebook.cells for output in cell.get("outputs", ())]
        results = [output.data["text/plain"] for output in outputs if output.output_type == "execute_result"]
        assert [result.partition(":")[0] for result in results] == [
            "READY",
            "ALERT",
            "NOT REPAIRED",
            "DONE",
            "REPAIRED",
        ]
        kernel, folder = notebook.cells[-1].outputs[0].text.split()
        allocations = [path.name for path in Path(folder).glob("client-*/alloc/*")]
        commands = " ".join(processes_of(folder))
        assert all(word in commands for word in ("agent", "executor", "task.py"))
        os.killpg(os.getpgid(int(kernel)), signal.SIGKILL)
        until(lambda: not Path(folder).exists())
    assert processes_of(folder) == []
    assert not [path for name in allocations for path in Path("/sys/fs/cgroup").glob(f"*/*/{name}*")]
    assert folder not in Path("/proc/mounts").read_text()
