"""The runbook server-will-not-start leads from a panic to a running server."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

import snapkit
from snapkit import Client
from tests._internal.raftlog.disks import damaged_disk, states
from tests.runbooks.running import papermill
from tests.support.agents import agent, installed, until
from tests.support.shells import paste

NO_CLIENTS = "  - These jobs do not run, or not yet"  # the task that is left to a server without clients
NAME = "server-will-not-start"


@pytest.fixture(autouse=True)
def _no_binary(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("NOMAD_BIN", str(tmp_path / "missing"))


def cluster_id(disk: Path) -> str:
    return snapkit.verify(disk).server.cluster_id


def files_of(folder: Path) -> dict[Path, bytes]:
    return {path.relative_to(folder): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


@pytest.mark.runs("ci", cases=1)
@pytest.mark.filterwarnings("ignore:.*Newer writes can't be counted")  # The test has damaged the log.
@pytest.mark.parametrize(
    ("release", "damage", "variable", "jobs"),
    [("1.11.3", "freelist", "three", 44), ("1.7.7", "newest-leaf", "two", 15)],
)
def test_the_runbook_leads_from_a_panic_to_a_running_server(
    release: str, damage: str, variable: str, jobs: int, tmp_path: Path
) -> None:
    disk, nomad = damaged_disk(release, damage, tmp_path / "disk"), installed(release)
    with snapkit.open(states(disk)[-1]) as state:
        (token,) = (each["SecretID"] for each in state.objects("acl_tokens", reveal=True))
    with agent(tmp_path, "disk", nomad=nomad, server={"enabled": True, "bootstrap_expect": 1}) as server:
        until(lambda: server.process.poll() is not None)
        before = files_of(disk / "server" / "raft")  # Nomad can write its term before it panics.
        message = re.search(r"^panic: .*", server.config.with_suffix(".log").read_text(), re.MULTILINE)[0]
        environment = {"NOMAD_BIN": nomad, "NOMAD_TOKEN": token}
        parameters = {"data_dir": disk, "address": server.address, "work": tmp_path / "work", "message": message}
        first = papermill(NAME, tmp_path, environment, **parameters, confirm=cluster_id(disk), timeout=0)
        assert "of the log's database is damaged" in first.text
        assert "unknown whether there is a leader" in first.text, first.text
        paste(re.search(r"(?ms)^ +ls .*?chown [^\n]*", first.text)[0], check=True)
        server.start()
        second = papermill(NAME, tmp_path, environment, **parameters, timeout=90)
        assert (second.status, NO_CLIENTS in second.text) == (1, True), second.text
        assert f"The cluster has a leader and {jobs} jobs. It has the rescued state." in second.text
        assert "is a voter" in second.text
        client = Client(server.address, token=token)
        assert len(client.get("/v1/jobs").value) == jobs
        assert client.get("/v1/var/app/db").value["Items"] == {"password": variable}
        parameters |= {"data_dir": damaged_disk(release, damage, tmp_path / "copy"), "confirm": cluster_id(disk)}
        on_a_copy = papermill(NAME, tmp_path, environment, **parameters, timeout=90)
        assert (on_a_copy.status, NO_CLIENTS in on_a_copy.text) == (1, True), on_a_copy.text
        assert "No directory was written, because this server is running again." in on_a_copy.text
    assert token not in first.file + second.file
    assert files_of(disk / "server.damaged" / "raft") == before
