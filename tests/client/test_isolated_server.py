"""The private Nomad server connects to no other system, and no other user can connect to it."""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from unittest import mock

import psutil
import pytest

import snapkit
from snapkit._internal.files import temporary_folder
from snapkit.client import guard as guard_module
from snapkit.client.agents import GUARD, INHERITED, MARK, Agents, gossip_key
from snapkit.client.isolated_server import IsolatedServer, find_nomad
from tests.support.agents import until

pytestmark = pytest.mark.runs("always")


@pytest.mark.runs("ci")
def test_a_missing_binary_is_explained(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.delenv("NOMAD_BIN", raising=False)
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(snapkit.SnapshotError) as error:
        find_nomad()
    assert str(error.value) == (
        "No Nomad binary was found in PATH. Set NOMAD_BIN to its path, such as /usr/local/bin/nomad."
    )
    with pytest.raises(snapkit.SnapshotError, match=r"The Nomad binary .*/nomad does not exist"):
        IsolatedServer(tmp_path / "nomad")


@pytest.fixture
def fake(tmp_path: Path) -> Path:
    """Write a program that replaces Nomad and prints its arguments and environment."""
    path = tmp_path / "nomad"
    path.write_text("#!/bin/sh\necho $@\nenv\necho I am no server\nexit 3\n")
    path.chmod(0o700)
    return path


def test_the_output_of_a_binary_that_ends_is_quoted(fake: Path) -> None:
    with (
        pytest.raises(snapkit.SnapshotError, match=r"did not start \(I am no server\)"),
        IsolatedServer(fake) as server,
    ):
        server.wait_for_leader()


@pytest.mark.runs("ci")
def test_the_server_inherits_no_addresses_or_credentials(fake: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("CONSUL_HTTP_TOKEN", "VAULT_TOKEN", "NOMAD_TOKEN", "NOMAD_ADDR", "HTTPS_PROXY", "AWS_PROFILE"):
        monkeypatch.setenv(name, "production")
    with IsolatedServer(fake) as server:
        server.process.wait(10)
        names = set(re.findall(r"^(\w+)=", server.log, re.MULTILINE))
        assert "production" not in server.log
    assert "PATH" in names
    from_shell = {"PWD", "OLDPWD", "SHLVL", "_"}
    assert names <= {*INHERITED, MARK, "TMPDIR", "DOCKER_HOST", *from_shell}


@pytest.mark.runs("ci")
def test_an_enterprise_server_gets_its_license(fake: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("NOMAD_LICENSE", "02MV4UU43BK5")
    monkeypatch.setenv("NOMAD_LICENSE_PATH", "/etc/nomad.hclic")
    with IsolatedServer(fake) as server:
        server.process.wait(10)
        assert {"NOMAD_LICENSE=02MV4UU43BK5", "NOMAD_LICENSE_PATH=/etc/nomad.hclic"} <= set(server.log.splitlines())


@pytest.mark.runs("ci")
def test_the_server_is_configured_to_reach_nobody_and_to_admit_nobody(fake: Path) -> None:
    with IsolatedServer(fake) as server:
        config = json.loads((server.folder / "server.json").read_text())
        assert server.folder.stat().st_mode & 0o777 == 0o700
        assert Path(config["tls"]["key_file"]).parent == server.data_dir.parent == server.folder
        server.process.wait(10)
        assert f"TMPDIR={server.folder}" in server.log.splitlines()
        assert f"DOCKER_HOST=tcp://{config['consul']['address']}" in server.log.splitlines()
    assert not server.folder.exists()
    assert {config["bind_addr"], *config["advertise"].values()} == {"127.0.0.1"}
    assert [config["tls"][name] for name in ("rpc", "http", "verify_https_client")] == [True] * 3
    assert config["server"]["encrypt"] not in ("", gossip_key())
    assert config["disable_update_check"]
    nowhere = config["consul"].pop("address")
    assert nowhere.startswith("127.0.0.1:")
    assert config["consul"] == {"auto_advertise": False, "server_auto_join": False, "client_auto_join": False}
    assert config["vault"] == {"enabled": False, "address": f"http://{nowhere}"}
    assert config["client"]["network_interface"] in ("lo", "lo0")
    assert config["client"]["options"]["driver.allowlist"] == "raw_exec"
    denied = set(config["client"]["options"]["fingerprint.denylist"].split(","))
    assert denied >= {"env_aws", "env_gce", "env_azure", "env_digitalocean", "consul", "vault"}


@pytest.mark.runs("ci")
@pytest.mark.skipif(sys.platform != "linux", reason="/proc tells of processes")
def test_the_end_of_the_block_ends_all_tasks_and_keeps_a_given_data_directory(fake: Path, tmp_path: Path) -> None:
    fake.write_text("#!/bin/sh\nsleep 60 &\necho $!\n")
    (tmp_path / "data").mkdir()
    with IsolatedServer(fake, data_dir=tmp_path / "data") as server:
        server.process.wait(10)
        task = int(server.log)
        (guard,) = [it for it in psutil.process_iter(["cmdline"]) if str(server.folder) in (it.info["cmdline"] or ())]
        assert guard.cmdline()[-2:] == [str(server.folder), str(server.data_dir)], "what it deletes after a kill"
        assert os.getsid(guard.pid) != os.getsid(0), "a signal to this process group would end it"
    assert server.data_dir.exists()
    with suppress(FileNotFoundError, ProcessLookupError):
        assert Path(f"/proc/{task}/cmdline").read_bytes() == b""


def test_the_guard_can_delete_at_the_end_of_the_block(tmp_path: Path) -> None:
    (tmp_path / "data").mkdir()
    with Agents(tmp_path, "nomad", delete=[tmp_path / "data"], always_delete=True):
        pass
    assert list(tmp_path.iterdir()) == []


def test_the_guard_finds_only_processes_with_its_own_mark() -> None:
    with subprocess.Popen(
        [sys.executable, "-ISc", "print(flush=True); input()"],
        env=os.environ | {MARK: f"{os.getpid()}x"},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
    ) as marked:
        marked.stdout.readline()
        found = [guard_module.marked_processes(f"{MARK}={os.getpid()}{end}") for end in ("x", "")]
        marked.communicate(b"\n")
    assert found == [[marked.pid], []]


def test_the_guard_unmounts_only_its_own_mounts_and_before_it_deletes() -> None:
    """A task's directory has mounts of the host's directories."""
    mounts = "a /agents/alloc/dev b\na /agents-2/dev b\na /home b\n"
    calls = mock.Mock()
    with (
        mock.patch.multiple(
            guard_module, subprocess=calls, shutil=calls, kill_marked=lambda _: [], Path=mock.DEFAULT
        ) as made,
        mock.patch("os.read", return_value=b""),
        mock.patch("signal.signal") as handle,
    ):
        made["Path"].return_value.read_text.return_value = mounts
        guard_module.main("mark", "/agents", "/agents")
    assert [call.args[0] for call in calls.mock_calls] == [["umount", "--lazy", "/agents/alloc/dev"], "/agents"]
    handle.assert_called_once_with(signal.SIGTERM, signal.SIG_IGN)


@pytest.mark.runs("ci")
def test_each_group_of_agents_has_its_own_mark(tmp_path: Path) -> None:
    with Agents(tmp_path, "nomad") as one, Agents(tmp_path, "nomad") as other:
        agent = one.add("a", {})
        assert agent.environment[MARK] != other.add("b", {}).environment[MARK]
        assert agent.environment[MARK] not in repr(agent), "the environment can have a license"


def test_the_guard_removes_only_the_cgroups_of_its_own_allocations(tmp_path: Path) -> None:
    for name in ("client/alloc/11111111-a", "nomad.slice/11111111-a.task", "nomad.slice/22222222-b.task"):
        (tmp_path / name).mkdir(parents=True)
    with mock.patch.object(guard_module, "Path", return_value=tmp_path):
        guard_module.remove_cgroups(str(tmp_path))
    assert [path.name for path in (tmp_path / "nomad.slice").iterdir()] == ["22222222-b.task"]


def test_the_server_s_files_are_in_the_given_parent(fake: Path, tmp_path: Path) -> None:
    """For a decrypted snapshot, that is in memory."""
    with IsolatedServer(fake, parent=tmp_path) as server:
        assert server.folder.parent == tmp_path


def test_windows_starts_no_server(fake: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("snapkit._internal.files.WINDOWS", True)
    with pytest.raises(snapkit.SnapshotError, match="WSL"):
        IsolatedServer(fake)


@pytest.fixture
def owner(tmp_path):
    """Yield a process that runs a server, with the directories `data` and `temporary`."""
    endless = tmp_path / "nomad"
    endless.write_text("#!/bin/sh\necho $$ > $TMPDIR/started\nexec sleep 600\n")
    endless.chmod(0o700)
    code = """if True:
        import sys, time
        from snapkit.client.isolated_server import IsolatedServer
        with IsolatedServer(sys.argv[1], data_dir=sys.argv[2]):
            time.sleep(600)
    """
    (tmp_path / "data").mkdir()
    (tmp_path / "temporary").mkdir()
    environment = os.environ | {"TMPDIR": str(tmp_path / "temporary")}
    with subprocess.Popen([sys.executable, "-c", code, endless, tmp_path / "data"], env=environment) as process:
        yield process
        process.kill()


@pytest.mark.runs("ci")
def test_a_kill_leaves_no_server_and_no_files(owner, tmp_path):
    """Until then, the folder has the cluster's whole state."""
    temporary = tmp_path / "temporary"
    pid = int(until(lambda: "".join(path.read_text() for path in temporary.glob("*/started"))))
    os.kill(pid, 0)
    owner.kill()
    until(lambda: not (tmp_path / "data").exists() and not any(temporary.iterdir()))
    with suppress(FileNotFoundError, ProcessLookupError):
        assert Path(f"/proc/{pid}/cmdline").read_bytes() == b""  # a zombie, until init reaps it


@pytest.mark.runs("ci")
def test_after_a_kill_no_other_process_deletes_the_folder_before_the_guard(owner, tmp_path):
    """The agents still use the folder, and the guard finds their cgroups by the names in it."""
    temporary = tmp_path / "temporary"
    (started,) = until(lambda: list(temporary.glob("*/started")))
    (guard,) = [child for child in psutil.Process(owner.pid).children() if str(GUARD) in child.cmdline()]
    guard.suspend()
    try:
        owner.kill()
        owner.wait()
        with temporary_folder(temporary):
            assert started.exists()
    finally:
        guard.resume()
    until(lambda: not any(temporary.iterdir()))
