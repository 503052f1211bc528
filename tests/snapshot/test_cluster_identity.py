"""Only a common server proves that two states are of one cluster. Restores and pruning rely on this."""

import pytest

from snapkit.snapshot.cluster_identity import ClusterIdentity, compare, server_ids
from snapkit.snapshot.lineages import Moment, generations, lineages, proof_of_overlap

pytestmark = pytest.mark.runs("always")


@pytest.mark.parametrize(
    ("other", "expected"),
    [
        (ClusterIdentity("restored", "eu", frozenset("bc")), "same"),
        (ClusterIdentity("other", "eu", frozenset("c")), "different"),
        (ClusterIdentity("prod", "us", frozenset("c")), "different"),
        (ClusterIdentity("prod", "eu", frozenset("c")), "unknown"),
        (ClusterIdentity(), "unknown"),
    ],
)
def test_a_cluster_id_can_only_prove_a_difference(other, expected):
    assert compare(ClusterIdentity("prod", "eu", frozenset("ab")), other) == expected


def test_an_address_identifies_no_server():
    servers = [
        {"ID": "10.0.0.5:4647", "Address": "10.0.0.5:4647"},
        {"ID": ""},
        {"ID": None, "Address": "x"},
        {"ID": "a"},
    ]
    assert server_ids(servers) == {"a"}


def backups(folder, server, *times, cluster_id="id", **fields):
    return [Moment(f"/{folder}/{time}.snap", cluster_id, frozenset(server), time, time, **fields) for time in times]


def servers_by_cluster(moments):
    return sorted("".join(min(each.moments[0].servers) for each in cluster) for cluster in lineages(moments))


@pytest.mark.parametrize(
    ("others", "expected"),
    [
        (backups("prod", "b", 40), ["ab"]),
        (backups("prod", "b", 20, 40), ["a", "b"]),
        (backups("prod", "b", 40, since=20), ["a", "b"]),
        (backups("prod", "b", 40, region="us"), ["a", "b"]),
        (backups("prod", "a", 40, cluster_id="other"), ["a", "a"]),
        (backups("standby", "b", 20, 35) + backups("prod", "c", 40), ["ac", "b"]),
    ],
    ids=["successor", "clone", "pruned clone", "other region", "other ID", "successor beside a clone"],
)
def test_a_clone_is_another_cluster(others, expected):
    assert servers_by_cluster(backups("prod", "a", 10, 30, region="eu") + others) == expected


def test_numbered_directories_tell_which_cluster_has_a_successor():
    moments = backups("dc-1", "a", 10, 30) + backups("dc-2", "b", 20, 35) + backups("dc-1", "c", 40)
    assert servers_by_cluster(moments) == ["ac", "b"]


def test_the_words_of_paths_tell_which_cluster_has_a_successor():
    moments = backups("1/prod", "a", 10, 30) + backups("1/standby", "b", 20, 35) + backups("2/prod", "c", 40)
    assert servers_by_cluster(moments) == ["ac", "b"]


def test_a_store_remembers_that_replaced_servers_are_one_generation():
    assert len(generations(backups("prod", "a", 10) + backups("prod", "b", 20, founder="a"))) == 1


def test_a_frozen_state_that_was_saved_again_is_outdated():
    days = enumerate((5, 9, 5), 1)
    saves = [Moment(f"/{day}.snap", "id", frozenset("a"), day * 86_400_000, index, term=2) for day, index in days]
    [generation] = generations(saves)
    assert generation.outdated == saves[2:]


def test_the_backups_that_prove_a_clone_are_named():
    clusters = lineages(backups("prod", "a", 10, 15, 40, 50) + backups("standby", "b", 20, 30))
    assert set(proof_of_overlap(clusters)) == {"/standby/30.snap", "/prod/10.snap", "/prod/50.snap"}


def test_a_backup_whose_time_contradicts_its_index_is_misdated():
    early = Moment("/prod/5.snap", "id", frozenset("a"), 5, 99)
    [generation] = generations([early, *backups("prod", "a", 10, 20)])
    assert generation.misdated == [early]
