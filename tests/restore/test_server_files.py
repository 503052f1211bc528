"""The files for a server's data directory replace nothing, are private, and name only servers of one cluster."""

import base64
import json
from dataclasses import replace

import fastcrc
import pytest

import snapkit
from snapkit._internal.display.server_status import RaftPeer, ServerStatus
from snapkit.archive.data_directory import DataDirectory
from snapkit.errors import SnapshotError, TargetExistsError
from snapkit.findings import Report
from snapkit.restore.data_directory.peers import write_peers
from snapkit.restore.data_directory.remaining_peers import remaining_peers
from snapkit.restore.data_directory.server_files import write_server_directory
from tests.conftest import path_of

pytestmark = pytest.mark.runs("always")

PEERS = (RaftPeer("a", "192.0.2.1:4647"), RaftPeer("b", "192.0.2.2:4647"))


def test_peers_json_is_private_and_replaces_no_file(tmp_path):
    path = tmp_path / "peers.json"
    text = write_peers(path, {"a": "192.0.2.1:4647"})
    with pytest.raises(TargetExistsError):
        write_peers(path, {"b": "192.0.2.2:4647"})
    assert (path.read_text(), path.stat().st_mode & 0o777) == (text, 0o600)


@pytest.mark.parametrize(
    ("servers", "expected"),
    [
        ({"a": "[FD00:0::7]:4647"}, [{"id": "a", "address": "[fd00::7]:4647", "non_voter": False}]),
        ({"10.0.0.5:4647": "10.0.0.5:4647", "[FD00::7]:4647": "[FD00::7]:4647"}, ["10.0.0.5:4647", "[fd00::7]:4647"]),
    ],
    ids=["protocol 3", "protocol 2"],
)
def test_peers_json_spells_addresses_as_raft_does(tmp_path, servers, expected):
    assert json.loads(write_peers(tmp_path / "peers.json", servers)) == expected


@pytest.mark.parametrize(
    "servers",
    [
        {},
        {"": "10.0.0.5:1"},
        {"a": ""},
        {"a": "[fd00::7]:1", "b": "[FD00::7]:1"},
        {"a": "10.0.0.5:1", "b": "localhost:4647"},
        {"localhost:4647": "localhost:4647"},
    ],
    ids=str,
)
def test_servers_that_can_elect_no_leader_get_no_peers_json(tmp_path, servers):
    with pytest.raises(SnapshotError):
        write_peers(tmp_path / "peers.json", servers)
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(
    ("change", "addresses"),
    [
        ({"node_id": ""}, {"two": "10.0.0.1:1"}),
        ({"starts": "no"}, {}),
        ({"cluster_id": "other"}, {"one": "10.0.0.1:1", "two": "10.0.0.1:2"}),
        ({}, {"typo": "x:1"}),
        ({"index": 10, "peers": (*PEERS, RaftPeer("x:1", "x:1"))}, {}),
        ({}, {"two": "no port"}),
        ({"node_id": "a"}, {}),
    ],
    ids=["no ID", "damaged", "other cluster", "unknown directory", "protocol 2", "bad address", "same server"],
)
def test_a_directory_that_cannot_be_a_peer_is_refused(change, addresses):
    first = ServerStatus("yes", index=9, term=2, node_id="a", cluster_id="c", peers=PEERS)
    second = replace(first, node_id="b")
    one = Report("one", (), server=first)
    assert remaining_peers([one, Report("two", (), server=second)], {}) == ({p.id: p.address for p in PEERS}, [])
    with pytest.raises(SnapshotError):
        remaining_peers([one, Report("two", (), server=replace(second, **change))], addresses)


@pytest.mark.parametrize(
    ("given", "written"),
    [
        ("10.0.0.5:4647", "10.0.0.5:4647"),
        ("10.0.0.5:04647", "10.0.0.5:4647"),
        ("[FD00:0:0:0:0:0:0:0005]:4647", "[fd00::5]:4647"),
        ("[::ffff:10.0.0.5]:4647", "10.0.0.5:4647"),
        *((address, None) for address in ("alder.example:4647", "localhost:4647", "1234:4647", "10.0.0.256:4647")),
        *((address, None) for address in ("fd00::5:4647", "fd00::5", "[10.0.0.5]:4647", "[fe80::5%eth0]:4647")),
        *((address, None) for address in ("0.0.0.0:4647", "[::]:4647", "10.0.0.5:0", "10.0.0.5:65536", "")),
    ],
)
def test_a_peer_has_its_address_as_nomad_spells_it(given, written):
    """With any other spelling, the new leader removes the peer, even itself."""
    status = ServerStatus("yes", index=9, term=2, node_id="a", cluster_id="c", peers=PEERS)
    in_configuration = replace(status, peers=(RaftPeer("a", given),))
    for server, addresses in ((status, {"one": given}), (in_configuration, {})):
        if written:
            assert remaining_peers([Report("one", (), server=server)], addresses)[0] == {"a": written}
        else:
            with pytest.raises(SnapshotError, match="no valid RPC address"):
                remaining_peers([Report("one", (), server=server)], addresses)


def test_a_new_server_directory_has_the_state_and_private_keys_and_replaces_none(tmp_path):
    old, new, existing = DataDirectory(tmp_path / "old/raft"), tmp_path / "new", tmp_path / "existing"
    for directory in old.raft / "wal", old.keystore, existing:
        directory.mkdir(parents=True)
    secrets = ["keystore/key.nks.json", "serf.keyring"]
    for name in secrets:
        (old.server / name).write_text(name)
    with snapkit.open(path_of("v2.0.5/monday")) as snapshot:
        write_server_directory(snapshot, new, PEERS[0], old)
        with pytest.raises(FileExistsError):
            write_server_directory(snapshot, existing, PEERS[0], old)
        crc = fastcrc.crc64.xz(b"".join(snapshot.chunks()))
    assert [(new / name).read_text() for name in secrets] == secrets
    assert [(new / name).stat().st_mode & 0o777 for name in (".", "keystore", *secrets)] == [0o700, 0o700, 0o600, 0o600]
    (meta,) = (json.loads(path.read_text()) for path in new.glob("raft/snapshots/*/meta.json"))
    assert [server["ID"] for server in meta["Configuration"]["Servers"]] == ["a"]
    assert (meta["Term"], base64.b64decode(meta["CRC"])) == (1, crc.to_bytes(8, "big"))
