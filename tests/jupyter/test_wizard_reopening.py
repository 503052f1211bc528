"""The restore wizard finds its restore after a restart of the kernel, and a saved notebook shows it."""

import html
import json
from datetime import timedelta

import pytest

import snapkit
from snapkit import RestoreWizard
from tests.conftest import ORACLES, path_of
from tests.jupyter.wizard_screen import controls, status
from tests.restore.restoring import CONFIRM, FRIDAY, THURSDAY, client_of

MONDAY = path_of("v2.0.5/monday")


@pytest.fixture
def client(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with snapkit.serve(FRIDAY) as cluster:
        yield client_of(cluster)


def opened(client, backup=THURSDAY, journal=None):
    return RestoreWizard(client, backup, journal, timeout=0)


def restore(wizard):
    wizard.plan_button.click()
    wizard.confirm.value = CONFIRM
    wizard.restore_button.click()
    return wizard


@pytest.fixture
def journal(client):
    """Restore Thursday's backup with the default journal, and return its path."""
    return restore(opened(client)).outcome.journal


def interrupt(*_, **__):
    raise KeyboardInterrupt


def test_the_same_call_leads_to_the_rollback_and_to_a_new_restore(client, journal):
    again = opened(client)
    assert (again.outcome.journal, "back_button" in controls(again)) == (journal, True)
    assert "This restore began at" in again.head.value
    assert "Restart jobs that are not running" in again.outcome_view.value
    assert "resume_restore" not in again.to_html()
    again.confirm.value = CONFIRM
    again.back_button.click()

    again = opened(client)
    assert status(again) == "rolled back"
    again.new_button.click()
    assert controls(again) == ["plan_button"]
    assert f"has the journal {journal}, and was rolled back." in again.head.value
    second = restore(again).outcome.journal
    assert journal != second == opened(client).outcome.journal


def test_an_interrupted_restore_is_found(client, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(snapkit.Client, "restore", interrupt)
        restore(opened(client))
    assert opened(client).stage == "interrupted"
    assert "is NOT FINISHED" in opened(client, MONDAY).head.value


def test_a_restore_that_removed_the_token_is_found(client):
    client = client.with_token(client.put("/v1/acl/token", {"Name": "login", "Type": "management"}).value["SecretID"])
    first = opened(client)
    first.token_later.value = True
    first.plan_button.click()
    first.confirm.value = CONFIRM
    first.restore_button.click()
    again = opened(client)
    again.token.value = json.loads((ORACLES / "v2.0.5" / "bootstrap.json").read_text())["SecretID"]
    again.go_on_button.click()
    assert (status(again), again.outcome.state_ok) == ("restored", True)


@pytest.mark.parametrize("case", ["another backup", "old", "replaced", "mistyped journal"])
def test_another_restore_is_only_named(client, journal, case, tmp_path, monkeypatch):
    if case == "old":
        monkeypatch.setattr("snapkit.jupyter.wizard_journal.MAX_AGE", timedelta(0))
    elif case == "replaced":
        client.restore(MONDAY)
    recorded = (tmp_path / journal).read_bytes()
    typed = "logs/typo.jsonl" if case == "mistyped journal" else None
    again = opened(client, MONDAY if case == "another backup" else THURSDAY, typed)
    assert controls(again) == ["plan_button"]
    assert f"there is no journal {tmp_path}/{typed or 'restore-'}" in again.head.value
    assert "An earlier restore of this cluster (thursday.snap, " in again.head.value
    assert f"has the journal {journal}." in again.head.value
    assert (tmp_path / journal).read_bytes() == recorded


def test_the_restore_of_another_cluster_is_ignored(journal):
    with snapkit.serve(path_of("v1.8.4/tuesday")) as other:
        again = opened(client_of(other))
        assert (controls(again), journal in again.head.value) == (["plan_button"], False)
        assert "The journal belongs to other servers" in opened(client_of(other), journal=journal).message.value


def test_the_header_follows_the_journal(client, journal):
    again = opened(client, MONDAY, journal)
    assert again.head.value.startswith("<b>Restore thursday.snap (taken 2026-11-23, ")
    assert "This journal is not for monday.snap." in again.head.value
    assert "Restored and checked thursday.snap" in again.message.value
    again.new_button.click()
    assert again.head.value.startswith("<b>Restore monday.snap")


@pytest.mark.runs("always")
def test_a_saved_notebook_shows_each_step_without_secrets(client, monkeypatch):
    client.put("/v1/var/db", {"Items": {"password": "correct-horse"}})
    saved = []
    monkeypatch.setattr("IPython.display.display", lambda *_, **__: None)
    monkeypatch.setattr(
        "IPython.display.DisplayHandle.update", lambda _, bundle, raw: saved.append(bundle["text/html"])
    )
    wizard = opened(client)
    wizard._ipython_display_()
    restore(wizard)
    planned, begun, ended = map(html.unescape, saved)
    assert "Restore plan" in planned
    assert "The restore has begun" in begun
    assert "Restored and checked thursday.snap" in ended
    assert all(f"The journal is {wizard.outcome.journal}" in page for page in (begun, ended))
    with snapkit.open(THURSDAY) as backup:
        tokens = [token["SecretID"] for token in backup.objects("acl_tokens", reveal=True)]
    assert [secret for secret in ("correct-horse", *tokens) if secret in "".join(saved)] == []
