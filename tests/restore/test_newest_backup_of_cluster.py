"""No backup of another cluster, and no older one, is chosen without a word."""

import pyrage
import pytest

from snapkit.archive.discovery.listing import ListedBackup, list_named
from snapkit.archive.io.age_encryption import IdentityMissingError
from snapkit.archive.io.file_listing import Location
from snapkit.errors import SnapshotError
from snapkit.restore.newest_backup_of_cluster import ClusterBackups, filter_by_cluster, why_uncertain
from snapkit.runbooks.engine.backup_listing import backups_to_try
from tests.restore.accidents import night
from tests.support import forge

pytestmark = pytest.mark.runs("always")

WEB = {"web": 50}


def listed(folder):
    return backups_to_try(str(folder), None)


def test_only_the_backups_of_the_live_cluster_are_left(tmp_path):
    ours = night(tmp_path, 1, WEB)
    night(tmp_path, 2, WEB, "b", "2")
    for live_id, servers in (("11111111", ""), ("22222222", "a")):
        (backup,) = filter_by_cluster(listed(tmp_path), None, live_id, frozenset(servers))
        assert backup.source == str(ours)
    with pytest.raises(SnapshotError, match="several clusters"):
        filter_by_cluster(listed(tmp_path), None, "")


def test_a_backup_of_the_empty_new_servers_does_not_count(tmp_path):
    lost = night(tmp_path, 1, WEB)
    night(tmp_path, 2, {}, "b", "2")
    (backup,) = filter_by_cluster(listed(tmp_path), None, "22222222", frozenset("b"))
    assert backup.source == str(lost)


def test_later_backups_of_a_clone_do_not_replace_those_of_the_live_servers(tmp_path):
    ours = night(tmp_path, 1, WEB)
    night(tmp_path, 2, WEB, "b")
    (backup,) = filter_by_cluster(listed(tmp_path), None, "11111111", frozenset("a"))
    assert backup.source == str(ours)


@pytest.mark.parametrize("cluster", ["2", "1"], ids=["another cluster", "a clone or successor"])
def test_a_file_that_may_be_of_another_cluster_is_in_doubt(tmp_path, cluster):
    files = [str(night(tmp_path, 2, WEB, "b", cluster)), str(night(tmp_path, 1, WEB))]
    assert "wrong cluster" in ClusterBackups(list_named(files), None, None).doubt_about(files[0])


@pytest.mark.parametrize(
    ("meta", "reason"),
    [({"ID": "2-102-1800172800000", "Index": 102}, "same snapshot ID"), ({"Index": 900}, "higher Raft index")],
)
def test_the_newest_backup_is_uncertain_beside_a_twin_or_a_higher_index(tmp_path, meta, reason):
    servers = {"Servers": [{"Suffrage": 0, "ID": "a", "Address": "127.0.0.1:4647"}]}
    rival = tmp_path / "rival.snap"
    rival.write_bytes(forge.archive(forge.LITTLE, forge.meta_json(len(forge.LITTLE), Configuration=servers, **meta)))
    backups = list_named([str(night(tmp_path, 2, WEB))]) + list_named([str(rival)])
    assert reason in why_uncertain(backups[0], backups, None)


def test_an_encrypted_backup_is_not_passed_over(tmp_path):
    night(tmp_path, 1, WEB)
    newest = night(tmp_path, 2, WEB)
    newest.write_bytes(pyrage.encrypt(newest.read_bytes(), [pyrage.x25519.Identity.generate().to_public()]))
    with pytest.raises(IdentityMissingError):
        listed(tmp_path)


def test_the_name_of_a_backup_has_no_password():
    shown = "https://example.com/a.snap"
    backup = ListedBackup(Location(shown, shown, "https://ann:hunter2@example.com/a.snap", None), None)
    assert backup.name == shown
