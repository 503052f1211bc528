"""Nomad starts on a data directory, or fails, as `verify DIR` predicts."""

from __future__ import annotations

import shutil
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest
import requests

import snapkit
from tests._internal.raftlog.disks import damaged_disk, unpacked
from tests.checks.data_directory_verdicts import EXPECTED
from tests.cli import output_of
from tests.support.agents import agent, installed, new_ports, until, wait_for_leader


def nomad_starts(disk: Path, release: str) -> bool:
    """Whether a real server on this directory becomes the leader and accepts a write, or else ends."""
    settings = {"acl": {"enabled": False}, "server": {"enabled": True, "bootstrap_expect": 1, "num_schedulers": 0}}
    with agent(disk.parent, disk.name, nomad=installed(release), **settings) as server:

        def outcome() -> str:
            with suppress(requests.RequestException):
                if requests.put(f"{server.address}/v1/namespace/new", json={"Name": "new"}, timeout=10).ok:
                    return "runs"
            return "" if server.process.poll() is None else "ended"

        return until(outcome) == "runs"


@pytest.mark.parametrize(("disk", "damage"), [case for case, (starts, *_) in EXPECTED.items() if starts != "unknown"])
def test_real_nomad_does_what_verify_predicts(disk: str, damage: str, tmp_path: Path) -> None:
    folder, release = damaged_disk(disk, damage, tmp_path / "disk"), disk.partition("-")[0]
    predicted = snapkit.verify(folder, release).server.starts
    assert predicted == ("yes" if nomad_starts(folder, release) else "no")


@pytest.mark.parametrize(("release", "starts"), [("1.4.9", "no"), ("1.7.7", "yes")])
def test_real_nomad_panics_on_an_entry_of_a_newer_release(release: str, starts: str, tmp_path: Path) -> None:
    folder = unpacked("1.4.9-then-1.6.3", tmp_path / "disk")
    assert snapkit.verify(folder, release).server.starts == starts
    assert nomad_starts(folder, release) == (starts == "yes")


@pytest.fixture
def three(tmp_path: Path) -> list[Path]:
    return [unpacked("three-moved", tmp_path) / f"data{number}" for number in range(3)]


def test_real_servers_elect_a_leader_with_the_written_peers_json(three: list[Path], tmp_path: Path) -> None:
    ports = [new_ports() for _ in three]
    addresses = [f"--address={disk}=127.0.0.1:{each['rpc']}" for disk, each in zip(three, ports, strict=True)]
    output_of("verify", *three, *addresses, "--peers", tmp_path / "peers.json")
    join = {"retry_join": [f"127.0.0.1:{each['serf']}" for each in ports], "retry_interval": "1s"}
    settings = {"acl": {"enabled": False}, "server": {"enabled": True, "server_join": join}}
    with ExitStack() as stack:
        for disk, each in zip(three, ports, strict=True):
            shutil.copy(tmp_path / "peers.json", disk / "server/raft")
            shutil.rmtree(disk / "server/serf")  # it has the ports of the recording
            server = stack.enter_context(agent(tmp_path, disk.name, nomad=installed("1.11.3"), ports=each, **settings))
        wait_for_leader(server.address)
        jobs = until(lambda: (answer := requests.get(f"{server.address}/v1/jobs", timeout=30)).ok and answer.json())
    assert {job["ID"] for job in jobs} == {"one", "three", "four"}
