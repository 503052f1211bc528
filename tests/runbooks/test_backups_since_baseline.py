"""The runbook lost-token lists what the leaked token could read in any backup since the baseline."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

import snapkit
from snapkit.runbooks.steps.lost_token import backups_since_baseline
from snapkit.snapshot import Snapshot
from tests.conftest import path_of
from tests.restore.restoring import CONFIRM, THURSDAY, client_of
from tests.runbooks.lock_out.responder import READS_VARIABLES, answer_with, new_secret, obey, put_policy, token_names

pytestmark = pytest.mark.runs("always")
NIGHTS = 7


@pytest.fixture
def cluster(operator, monkeypatch):
    """A cluster with a token that reads variables. Each variable `night-N` is only in the backup N."""
    with snapkit.serve(THURSDAY) as cluster:
        monkeypatch.setenv("NOMAD_TOKEN", cluster.token)
        client = client_of(cluster)
        put_policy(client, "reader", READS_VARIABLES)
        new_secret(client, "reader", "reader")
        Path("backups").mkdir()
        for night in range(NIGHTS):
            client.put(f"/v1/var/night-{night}", {"Items": {"a": "b"}})
            client.save(f"backups/{night}.snap")
            client.delete(f"/v1/var/night-{night}")
            if night == 0:
                new_secret(client, "intruder")
        yield cluster


def listed(cluster, leaked, **parameters):
    run = snapkit.LostToken(address=cluster.address, confirm=CONFIRM, timeout=0, **{"backup": "backups"} | parameters)
    run.regain_access()
    return run, run.list_secrets(leaked)


def nights_in(verdict):
    return [night for night in range(NIGHTS) if f"default/night-{night}" in repr(verdict)]


def truncate(file):
    Path(file).write_bytes(Path(file).read_bytes()[:-500])


@pytest.mark.runs("ci")
@pytest.mark.parametrize(("baseline", "first"), [("", 0), ("backups/2.snap", 2)])
def test_a_variable_that_only_one_backup_has_is_listed(cluster, baseline, first):
    shutil.copy(path_of("v1.8.4/tuesday"), "backups/other-cluster.snap")
    _, verdict = listed(cluster, "reader", baseline=baseline)
    assert nights_in(verdict) == list(range(first, NIGHTS))
    assert (f"{NIGHTS - first} backups from" in repr(verdict), "INCOMPLETE" in repr(verdict)) == (True, False)


@pytest.mark.runs("ci")
def test_a_token_in_a_variable_is_followed_with_the_keystore_and_named_as_unread_without(operator, monkeypatch):
    backup = Path(path_of("v1.8.4/tuesday"))
    keystore = backup.parent / "keystore"
    with snapkit.serve(backup, keystore=keystore) as cluster:
        monkeypatch.setenv("NOMAD_TOKEN", cluster.token)
        client = client_of(cluster)
        put_policy(client, "reader", READS_VARIABLES)
        new_secret(client, "reader", "reader")
        client.put("/v1/var/pasted", {"Items": {"token": new_secret(client, "automation")}})
        _, locked = listed(cluster, "reader", backup=backup)
        _, unlocked = listed(cluster, "reader", backup=backup, keystore=keystore)
    assert "Look for the secrets of tokens in the 1 variable that snapkit could not decrypt." in locked.todo
    assert "payments/psp/credentials" not in repr(locked)
    assert 'The leaked token led to 1 other token: "automation".' in unlocked.text
    assert "payments/psp/credentials" in repr(unlocked)


@pytest.mark.runs("ci")
def test_an_early_token_is_listed_although_the_earlier_states_are_compressed(cluster, monkeypatch):
    compressed = []
    compress = Snapshot._compress
    monkeypatch.setattr("snapkit.snapshot.series.MAX_WHOLE_BYTES", 0)
    monkeypatch.setattr(Snapshot, "_compress", lambda self, *shared: compressed.append(compress(self, *shared)))
    _, verdict = listed(cluster, "management")
    assert ("intruder" in repr(verdict), len(nights_in(verdict)), len(compressed)) == (True, NIGHTS, NIGHTS - 1)


def test_an_unreadable_backup_is_a_task_even_if_nothing_else_is_found(cluster):
    new_secret(client_of(cluster), "harmless", "none")
    client_of(cluster).save("backups/7.snap")
    assert "No other secret was found" in listed(cluster, "harmless", baseline="backups/6.snap")[1].text
    truncate("backups/7.snap")
    _, verdict = listed(cluster, "harmless", baseline="backups/6.snap")
    assert verdict.text.startswith("The list of what to rotate may be INCOMPLETE. `backups/7.snap` was skipped")
    assert verdict.todo == (backups_since_baseline.READ_THE_REST,)


@pytest.mark.parametrize("parameters", [{"backup": "missing"}, {"baseline": path_of("v1.8.4/tuesday")}], ids=str)
def test_a_source_that_cannot_be_used_is_no_complete_answer(cluster, parameters):
    assert "INCOMPLETE" in listed(cluster, "reader", **parameters)[1].text


def test_a_backup_whose_records_cannot_be_read_does_not_hide_the_others(cluster, monkeypatch):
    def plan(snapshots, *options):
        if any(each.meta.source.endswith("3.snap") for each in snapshots):
            raise snapkit.SnapshotError("A record is damaged.")
        return real(snapshots, *options)

    real = backups_since_baseline.plan_rotation
    monkeypatch.setattr(backups_since_baseline, "plan_rotation", plan)
    _, verdict = listed(cluster, "reader")
    assert (nights_in(verdict), "`backups/3.snap` was skipped" in verdict.text) == ([0, 1, 2, 4, 5, 6], True)


@pytest.mark.runs("ci")
def test_an_unreadable_backup_does_not_stop_the_lock_out(cluster, monkeypatch):
    truncate("backups/3.snap")
    answer_with(monkeypatch, obey)
    run, _ = listed(cluster, "management")
    run.create_token(), run.revoke_token(), run.lock_out()
    assert len(token_names(run.client)) == 1
    assert "may be INCOMPLETE. `backups/3.snap`" in run.finish().text
