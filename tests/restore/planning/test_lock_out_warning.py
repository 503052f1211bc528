"""A restore, a rollback and a recovery say so if they bring back access from before a lock-out."""

from __future__ import annotations

import json

import pytest

import snapkit
from snapkit.analysis.access.lock_out_tokens import tokens_of
from snapkit.jupyter.wizard import RestoreWizard
from snapkit.restore.planning.lock_out_warning import HAS_UNDONE, WOULD_UNDO, is_locked_out_again, later_lock_out
from snapkit.restore.restore import ConfirmationError, PreflightError
from tests.cli import run
from tests.investigate.triage.builders import gone, restore, snapshots, token
from tests.restore.restoring import CONFIRM, FRIDAY, THURSDAY, client_of, found

NAME = "lock-out 0a1b2c3d (done)"


@pytest.fixture(autouse=True)
def home(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))


@pytest.fixture
def client(monkeypatch):
    with snapkit.serve(FRIDAY) as cluster:
        monkeypatch.setenv("NOMAD_ADDR", cluster.address)
        monkeypatch.setenv("NOMAD_TOKEN", cluster.token)
        yield client_of(cluster)


def lock_out(client):
    client.put("/v1/acl/token", {"Name": NAME, "Type": "management"})


def record(folder, **fields):
    with snapkit.open(THURSDAY) as backup:
        content = {"cluster_id": backup.meta.cluster_id, "run": "0a1b2c3d", "finished": "", "index": 10**6}
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "lock-out.json").write_text(json.dumps(content | fields))


@pytest.mark.parametrize(
    ("fields", "warns"),
    [({}, True), ({"index": 1}, False), ({"cluster_id": "other"}, False), ({"index": "damaged"}, False)],
)
def test_a_record_in_any_default_directory_is_evidence(tmp_path, fields, warns):
    record(tmp_path / "snapkit-incidents" / "2026-01-01-old-address", **fields)
    with snapkit.open(THURSDAY) as backup:
        assert bool(later_lock_out(backup, [], tmp_path)) == warns


def test_a_later_backup_counts_only_if_it_has_the_old_tokens_again(tmp_path):
    archives = snapshots([], [token("lock", Name=NAME), gone(token("root")), gone(token("ci"))], restore(0))
    before, locked, undone = map(snapkit.open, archives)
    with before, locked, undone:
        live = tokens_of(locked)
        assert [bool(later_lock_out(each, live, tmp_path)) for each in (before, locked, undone)] == [True, False, True]
        assert is_locked_out_again(before, live)
        assert not is_locked_out_again(before, [*live, *tokens_of(before)])


def test_an_accepted_restore_warns_in_its_outcome_but_its_rollback_does_not(client):
    assert not found(snapkit.preflight(client, THURSDAY), WOULD_UNDO)
    lock_out(client)
    planned = snapkit.plan_restore(client, THURSDAY)
    assert found(planned.report, WOULD_UNDO)
    assert planned.to_text().count(NAME + '".') == 1
    accept = [error.check for error in planned.errors()]
    assert accept == [WOULD_UNDO]
    options = {"confirm": CONFIRM, "timeout": 0}
    outcome = snapkit.apply_restore(client, planned, THURSDAY, journal="j.jsonl", accept=accept, **options)
    assert [each.severity for each in outcome.report.finding_list if each.check == HAS_UNDONE] == ["warning"]
    assert not found(snapkit.rollback_restore(client, "j.jsonl", **options).report, HAS_UNDONE)


def test_a_rollback_to_before_a_lock_out_has_to_be_accepted(client):
    planned = snapkit.plan_restore(client, FRIDAY)
    snapkit.apply_restore(client, planned, FRIDAY, journal="j.jsonl", confirm=CONFIRM, timeout=0)
    lock_out(client)
    with pytest.raises(ConfirmationError, match="UNDOES A LOCK-OUT"):
        snapkit.rollback_restore(client, "j.jsonl", timeout=0)
    options = {"rollback": True, "confirm": CONFIRM, "timeout": 0}
    with pytest.raises(PreflightError, match=WOULD_UNDO):
        snapkit.resume_restore(client, "j.jsonl", **options)
    assert found(snapkit.resume_restore(client, "j.jsonl", accept=[WOULD_UNDO], **options).report, HAS_UNDONE)


def test_the_runbook_leaves_the_lock_out_as_an_open_task(client, tmp_path):
    record(tmp_path / "work")
    book = snapkit.RestoreCluster(address=client.address, backup=FRIDAY, confirm=CONFIRM, work="work", timeout=0)
    book.connect()
    book.choose_backup()
    assert "UNDOES A LOCK-OUT" in repr(book.plan([WOULD_UNDO]))
    assert "UNDOES A LOCK-OUT" in book._change()
    assert book.restore().status == "warning"
    assert "Lock out again" in repr(book.finish())


def test_the_runbook_that_undoes_a_restore_warns_in_its_plan_and_its_outcome(client):
    planned = snapkit.plan_restore(client, FRIDAY)
    snapkit.apply_restore(client, planned, FRIDAY, journal="j.jsonl", confirm=CONFIRM, timeout=0)
    lock_out(client)
    options = {"journal": "j.jsonl", "confirm": CONFIRM, "accept": [WOULD_UNDO], "work": "work", "timeout": 0}
    book = snapkit.UndoRestore(address=client.address, **options)
    book.connect()
    assert "UNDOES A LOCK-OUT" in repr(book.plan())
    assert "UNDOES A LOCK-OUT" in book._change
    assert book.roll_back().status == "warning"
    assert "Lock out again" in repr(book.finish())


def test_the_wizard_warns_beside_its_confirmation_and_in_its_outcome(client, tmp_path):
    lock_out(client)
    wizard = RestoreWizard(client, FRIDAY, tmp_path / "j.jsonl", timeout=0)
    wizard.plan_button.click()
    assert "UNDOES A LOCK-OUT" in wizard.message.value
    wizard.confirm.value = wizard.plan.confirmation
    wizard.restore_button.click()
    assert "Lock out again" in wizard.message.value + wizard.outcome_view.value


def test_a_recovery_warns_only_about_access_and_old_secrets(client):
    with snapkit.open(FRIDAY) as backup:
        [policy], *_ = backup.records("acl_policies")
        (namespace, path), *_ = backup.records("variables")
        lasting = [each for each in backup.objects("acl_tokens") if not each.get("ExpirationTime")]
    accessor = next(each["AccessorID"] for each in lasting if each["Type"] == "client" and not each.get("Roles"))
    client.delete(f"/v1/acl/policy/{policy}")
    client.delete(f"/v1/acl/token/{accessor}")

    def warns(*key, **options):
        return "LOCK-OUT" in snapkit.recover(client, FRIDAY, [key], dry_run=True, **options).warning

    assert not warns("acl_policies", policy)
    lock_out(client)
    assert warns("acl_policies", policy)
    written = run("recover", FRIDAY, f"acl_policies/{policy}", "--confirm", CONFIRM)
    assert (written.status, written.err.count("LOCK-OUT")) == (0, 1)
    assert not warns("acl_tokens", accessor)
    assert warns("acl_tokens", accessor, same_secrets=True)
    assert not warns("variables", namespace, path, overwrite=True)
    client.put(f"/v1/var/{path}", {"Items": {"password": "rotated"}}, namespace=namespace)
    assert warns("variables", namespace, path, overwrite=True)
