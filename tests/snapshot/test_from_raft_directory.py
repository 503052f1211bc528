"""Writing an archive from a server's own snapshot in its Raft directory."""

from __future__ import annotations

import json
import stat
from datetime import timedelta
from pathlib import Path

import pytest

import snapkit
from snapkit.errors import SnapshotError, TargetExistsError
from snapkit.snapshot.from_raft_directory import peers_json, write_raft_snapshot
from tests.cli import failed, run
from tests.conftest import DATA, RAFT_DIRECTORIES, path_of

pytestmark = pytest.mark.runs("always")


@pytest.mark.runs("ci")
@pytest.mark.parametrize("name", RAFT_DIRECTORIES)
def test_the_archive_has_the_same_records_and_can_be_restored(name: str, tmp_path: Path) -> None:
    target = tmp_path / "out.snap"
    with snapkit.open(DATA / name) as copy:
        assert copy.meta.created is not None
        made = write_raft_snapshot(copy, target, now=copy.meta.created + timedelta(hours=3))
        assert made.index == copy.meta.index
        assert "3 h ago" in made.to_text()
        ids = [peer if isinstance(peer, str) else peer["id"] for peer in json.loads(made.peers)]
        assert ids == [server["ID"] for server in copy.meta.servers]
        assert len(snapkit.compare(copy, target, noise=True)) == 0
    report = snapkit.verify(target)
    assert report.ok
    assert not [f for f in report.finding_list if f.check.startswith("archive.")], "it is as a server writes one"
    assert stat.S_IMODE(target.stat().st_mode) == 0o600


def test_servers_before_nomad_1_3_get_a_list_of_addresses(tmp_path: Path) -> None:
    """They refuse the newer form: "json: cannot unmarshal object into Go value of type string"."""
    with snapkit.open(DATA / "v0.12.12" / "raft-snapshots") as copy:
        assert json.loads(write_raft_snapshot(copy, tmp_path / "old.snap").peers) == ["127.0.0.1:14641"]


def test_while_servers_are_upgraded_one_by_one_each_gets_its_id() -> None:
    """Then some still have their address as ID. Servers from Nomad 1.3 on refuse a list with both forms."""
    servers = [{"ID": "10.0.0.5:4647", "Address": "10.0.0.5:4647"}, {"ID": "7f02", "Address": "10.0.0.6:4647"}]
    assert [peer["id"] for peer in json.loads(peers_json(servers))] == ["10.0.0.5:4647", "7f02"]


@pytest.mark.runs("ci")
def test_an_embedded_cluster_restores_it(tmp_path: Path) -> None:
    target = tmp_path / "out.snap"
    with snapkit.open(DATA / "v2.0.5" / "raft-snapshots") as copy:
        write_raft_snapshot(copy, target)
    with snapkit.serve(path_of("v2.0.5/monday")) as cluster:
        client = snapkit.Client(cluster.address, token=cluster.token)
        client.restore(target)
        assert ("shop", "web") in [(job["Namespace"], job["ID"]) for job in client.jobs()]


def test_an_unsuitable_source_or_target_is_an_error(tmp_path: Path) -> None:
    target = tmp_path / "out.snap"
    target.write_bytes(b"")
    with snapkit.open(DATA / "v2.0.5" / "raft-snapshots") as copy:
        with pytest.raises(TargetExistsError):
            write_raft_snapshot(copy, target)
        bare = b"".join(bytes(chunk) for chunk in copy.chunks())
    with snapkit.open(bare) as state, pytest.raises(SnapshotError, match=r"has no meta\.json"):
        write_raft_snapshot(state, tmp_path / "other.snap")
    damaged = path_of("v2.0.5/monday").read_bytes()[:20_000]
    with snapkit.open(damaged, salvage=True) as rest, pytest.raises(SnapshotError, match="was salvaged"):
        write_raft_snapshot(rest, tmp_path / "other.snap")
    assert not (tmp_path / "other.snap").exists()


def test_the_command_writes_it_and_names_the_manual(tmp_path: Path) -> None:
    target = tmp_path / "out.snap"
    ran = run("export", DATA / "v2.0.5" / "raft-snapshots", target, "--archive")
    assert (ran.status, ran.out) == (0, f"{target}: the state at index 201\n")
    assert "broken-server.md" in ran.err
    ran = run("export", path_of("v2.0.5/monday"), tmp_path / "copy.snap", "--archive", "--json")
    assert (json.loads(ran.out)["Index"], ran.err) == (96, "")
    told = failed(run("export", path_of("v2.0.5/monday"), tmp_path / "b.snap", "--archive", "--table", "jobs"))
    assert "Remove --table" in told


def test_a_server_without_a_vote_gets_none() -> None:
    servers = [{"ID": f"id-{suffrage}", "Address": "10.0.0.5:4647", "Suffrage": suffrage} for suffrage in (0, 1)]
    assert [peer["non_voter"] for peer in json.loads(peers_json(servers))] == [False, True]
