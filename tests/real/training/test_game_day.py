"""Each disaster of the practice cluster is repaired with its runbook, through papermill, on real Nomad."""

from __future__ import annotations

import os
import re
import signal
import threading
from pathlib import Path

import nbformat
import pytest
from nbclient import NotebookClient

import snapkit
from snapkit import PracticeCluster, SnapshotError
from snapkit.training.game_day.history import ON_CALL
from snapkit.training.game_day.instructions import NO_FIREWALL
from snapkit.training.game_day.runbook_copies import CHOICES
from tests.runbooks.lock_out.responder import answer_with, obey, token_names
from tests.runbooks.running import run_cells
from tests.support.agents import RELEASES, installed, until
from tests.support.shells import paste
from tests.training.player import PATIENCE, Player, assert_fits_the_practice_cluster, processes_of
from tests.training.record_round import NOTEBOOK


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


@pytest.mark.runs("release")
def test_the_clients_have_no_room_for_the_jobs_of_another_cluster(player):
    def is_placed(cpu, **placement):
        task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "true"}, "Resources": {"CPU": cpu}}
        job = {"ID": "other", "TaskGroups": [{"Name": "g", "Tasks": [task]}], **placement}
        return not player.api.put("/v1/job/other/plan", {"Job": job}).value["FailedTGAllocs"]

    assert is_placed(1, Datacenters=["practice"], NodePool="practice")
    assert not is_placed(1, Datacenters=["*"])
    assert not is_placed(1, Datacenters=["dc1"], NodePool="all")
    assert not is_placed(20, Datacenters=["*"], NodePool="all")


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


@pytest.mark.parametrize("path", ["orders/today", "orders/latest"])
def test_the_check_needs_all_orders(player, path):
    items = player.api.get(f"/v1/var/{path}").value["Items"]
    player.api.delete(f"/v1/var/{path}")
    player.still_has(f"{path} is missing")
    player.api.put(f"/v1/var/{path}", {"Items": items})


def test_bad_restore(player):
    before = player.pids("logs")
    player.suffer("bad-restore", "orders/today is missing")
    until(lambda: not player.pids("promo"))
    with pytest.raises(SnapshotError, match="not repaired"):
        player.cluster.cause()
    with player.keeping_evidence():
        player.follow(confirm=player.cluster_id(), timeout=PATIENCE)
        player.has_repaired()
        assert player.pids("logs") == before


@pytest.mark.runs("release")
def test_deleted_namespace(player):
    before = player.pids("promo")
    player.suffer("deleted-namespace", "The job web is missing")
    player.follow(confirm=player.cluster_id(), backup=player.cluster.backups, objects="*/shop/*", timeout=PATIENCE)
    assert player.has_repaired().endswith("no backup had: today's release of `web`.")
    assert player.pids("promo") == before
    player.cluster._scene.workload.run_web(player.api, "v2")  # as the runbook advises
    assert "lost" not in player.has_repaired()


@pytest.mark.runs("release")
def test_the_shop_goes_down_on_a_client_that_is_between_two_queries():
    """Such a client misses a purge, because the index of its remaining allocations stays the same."""
    with PracticeCluster(installed(RELEASES[0]), servers=1, clients=1) as cluster:
        client = cluster.agents["client-1"].process
        client.send_signal(signal.SIGSTOP)
        snapkit.Client.from_env(cluster.environment).delete("/v1/job/promo", purge="true")  # answers its open query
        threading.Timer(3, client.send_signal, [signal.SIGCONT]).start()
        cluster.cause("deleted-namespace")
        assert "web" not in {process.job for process in cluster.processes()}


def test_lost_token(player, monkeypatch):
    cluster_id = player.cluster_id()
    alert = player.suffer("lost-token", "The thief can still")
    assert "`promo` and `web` are theirs" in alert, "the runbook says to undo the changes that nobody explains"
    assert player.cluster.token == ""
    text = player.follow(stops=True, confirm=cluster_id, backup=player.cluster.backups, leaked=ON_CALL)
    assert 'Run the step "Lock out" in JupyterLab' in text
    for way_in in ("`backup-agent`", "`Bootstrap Token`", "without a token"):
        player.still_has(way_in)
    assert player.cluster.token not in (player.folder / "out.ipynb").read_text()
    prompts = []
    answer_with(monkeypatch, lambda prompt: prompts.append(prompt) or obey(prompt))
    for name, value in player.cluster.environment.items():
        monkeypatch.setenv(name, value)
    run = run_cells("lost-token", of=player.copies, leaked=ON_CALL)
    assert NO_FIREWALL in prompts[0]
    assert_fits_the_practice_cluster("\n".join([*prompts, *map(repr, run.verdicts.values()), repr(run.finish())]))
    reset_file = player.cluster.agents["server-2"].data / "server" / "acl-bootstrap-reset"
    reset_file.write_text("1")
    player.still_has("acl-bootstrap-reset")
    reset_file.unlink()
    player.has_repaired()
    assert len(token_names(player.api)) == 1


def test_damaged_raft_db(player):
    alert = player.suffer("damaged-raft-db", "server-3 is not running")
    assert "invalid database" in alert
    assert player.api.self_token()["Name"] == ON_CALL, "also after a lock-out, because the backups have this one"
    text, calls = player.follow_calls(message="invalid database")
    assert "meta pages" in text
    assert calls == ["replace_data_directory"]
    player.has_repaired()


@pytest.mark.runs("release")
def test_the_commands_of_the_original_runbook_let_a_server_rejoin(player):
    cluster = player.cluster
    player.suffer("damaged-raft-db", "server-3 is not running")

    def printed_commands():
        return re.search(r"(?m)^ +ls (.* &&\n)+.*", player.screen())

    def move_aside():
        paste(until(printed_commands)[0], check=True)
        cluster.restart_agent("server-3")

    text = player.follow_with(printed_commands, move_aside, original=True, data_dir=cluster.agents["server-3"].data)
    assert "systemctl stop nomad" in text
    assert "game-day" not in text
    player.has_repaired()


@pytest.mark.runs("release")
def test_the_only_server_is_rescued(tmp_path):
    with PracticeCluster(installed(RELEASES[0]), servers=1, clients=1) as cluster:
        player = Player(cluster, tmp_path)
        cluster_id = player.cluster_id()
        player.suffer("damaged-raft-db", "server-1 is not running")
        text, calls = player.follow_calls(confirm=cluster_id, stops=True)
        assert calls == ["replace_data_directory"]
        assert "It has the rescued state." in text
        assert "  - A client that saw the lost entries may ignore the scheduler" in text
        cluster.restart_clients()
        player.follow(timeout=PATIENCE)


def test_lost_quorum(player):
    cluster, cluster_id = player.cluster, player.cluster_id()
    player.suffer("lost-quorum", "There is no leader")
    cluster.start_new_servers()
    assert "There is no leader." in cluster.check(timeout=8).problems, "new servers alone must not repair it"
    text = player.follow_with((cluster.work / "peers.json").exists, cluster.install_peers, confirm=cluster_id)
    assert snapkit.LostQuorum._goal.reached in text
    player.has_repaired()


@pytest.mark.runs("release")
def test_lost_quorum_from_the_screens(player):
    cluster_id = player.cluster_id()
    player.suffer("lost-quorum", "There is no leader")
    _, calls = player.follow_calls(confirm=cluster_id)
    assert calls == ["install_peers", "start_new_servers"]
    player.has_repaired()


def test_the_notebook_plays_and_a_killed_kernel_leaves_nothing(tmp_path):
    notebook = nbformat.read(NOTEBOOK, 4)
    parameters, *_ = (cell for cell in notebook.cells if cell.cell_type == "code")
    parameters.source += f"\ndisaster = 'damaged-raft-db'\nnomad = {installed(RELEASES[0])!r}"
    added = ['cluster.replace_data_directory("server-3")', "import os; print(os.getpid(), cluster.backups.parent)"]
    notebook.cells += map(nbformat.v4.new_code_cell, added)
    client = NotebookClient(notebook, timeout=400)
    with client.setup_kernel(cwd=str(tmp_path)):
        for number, cell in enumerate(notebook.cells):
            client.execute_cell(cell, number)
        outputs = [output for cell in notebook.cells for output in cell.get("outputs", ())]
        results = [output.data["text/plain"] for output in outputs if output.output_type == "execute_result"]
        assert [result.partition(":")[0] for result in results] == ["READY", "ALERT", "NOT REPAIRED", "DONE"]
        kernel, folder = notebook.cells[-1].outputs[0].text.split()
        assert snapkit.verify(Path(folder, "server-3", "server-damaged", "raft")).server.starts == "no"
        assert Path(folder, "server-3", "server", "serf.keyring").exists()
        assert len(list(tmp_path.glob("game-day-*/incident/*.ipynb"))) == len(CHOICES)
        allocations = [path.name for path in Path(folder).glob("client-*/alloc/*")]
        commands = " ".join(processes_of(folder))
        assert all(word in commands for word in ("agent", "executor", "task.py"))
        os.killpg(os.getpgid(int(kernel)), signal.SIGKILL)
        until(lambda: not Path(folder).exists())  # The guard deletes this last.
    assert processes_of(folder) == []
    assert list(tmp_path.iterdir()) == []
    assert not [path for name in allocations for path in Path("/sys/fs/cgroup").glob(f"*/*/{name}*")]
    assert folder not in Path("/proc/mounts").read_text()
