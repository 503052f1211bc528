"""The wizard's typed confirmation accepts the errors that its status line has shown in red, and no others."""

import html
import re

import pytest

import snapkit
from snapkit import RestoreWizard
from snapkit._internal.display.html import RED
from snapkit._internal.model.allocations import Alloc
from tests.conftest import path_of
from tests.jupyter.wizard_screen import status
from tests.restore.restoring import CONFIRM, FRIDAY, THURSDAY, client_of

pytestmark = pytest.mark.runs("always")
LOCK_OUT = "UNDOES A LOCK-OUT"


@pytest.fixture
def client(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    with snapkit.serve(FRIDAY) as cluster:
        yield client_of(cluster)


def lock_out(client):
    client.put("/v1/acl/token", {"Name": "lock-out 0a1b2c3d (done)", "Type": "management"})


def warning(wizard):
    """Return the last line of the status, if it is red. The field for the confirmation follows it."""
    found = re.search(f'<br><b style="color:{re.escape(RED)}">([^<]*)</b></span>$', wizard.message.value)
    return html.unescape(found[1]) if found else ""


def checked(client, backup, **options):
    wizard = RestoreWizard(client, backup, "restore.jsonl", timeout=0, **options)
    wizard.plan_button.click()
    return wizard


def confirm(wizard, button):
    wizard.confirm.value = CONFIRM
    button.click()


@pytest.mark.runs("ci")
@pytest.mark.parametrize("words", [LOCK_OUT, "ANOTHER CLUSTER", "NOT A BACKUP"])
def test_a_restore_goes_on_after_its_warning(client, words, monkeypatch):
    backup = THURSDAY
    if words == LOCK_OUT:
        lock_out(client)
    elif words == "ANOTHER CLUSTER":
        backup = path_of("nightly/intrusion/thursday")
    else:
        backup = "redacted.snap"
        snapkit.redact_snapshot(THURSDAY, backup)
        monkeypatch.setattr("snapkit.restore.planning.deliberate_errors.is_served_snapshot", lambda _: False)
    wizard = checked(client, backup)
    wizard.token_later.value = True
    assert words in warning(wizard), wizard.message.value
    assert "Nothing prevents" not in wizard.message.value
    confirm(wizard, wizard.restore_button)
    assert status(wizard) == "restored", wizard.message.value


@pytest.mark.runs("ci")
def test_an_error_after_the_check_is_not_accepted(client):
    wizard = checked(client, THURSDAY, allow_changes=True)
    lock_out(client)
    for _ in range(2):
        confirm(wizard, wizard.restore_button)
        assert (status(wizard), "preflight.lock-out" in wizard.message.value) == ("", True)
    wizard.plan_button.click()
    assert LOCK_OUT in warning(wizard)


def test_unsaved_sticky_disks_need_the_checkbox(client, monkeypatch):
    monkeypatch.setattr(Alloc, "has_sticky_disk", property(lambda alloc: alloc.JobID == "web"))
    wizard = checked(client, THURSDAY)
    assert "shop/web" in warning(wizard)
    confirm(wizard, wizard.restore_button)
    assert (status(wizard), "preflight.data-lost" in wizard.message.value) == ("", True)
    wizard.delete_disks.value = True
    confirm(wizard, wizard.restore_button)
    assert (status(wizard), wizard.delete_disks.value) == ("restored", False)


def test_the_warning_stays_beside_another_error(client):
    lock_out(client)
    wizard = checked(client, THURSDAY)
    client.put("/v1/var/late", {"Items": {"key": "value"}})
    confirm(wizard, wizard.restore_button)
    assert "The cluster changed since the plan" in wizard.message.value
    assert LOCK_OUT in warning(wizard)


@pytest.mark.runs("always", cases=3)
@pytest.mark.parametrize("when", ["before the screen", "before the confirmation", "before the click", "interrupted"])
def test_a_rollback_undoes_a_lock_out_only_after_its_warning(client, when, monkeypatch):
    def interrupt(*_):
        raise KeyboardInterrupt

    wizard = checked(client, FRIDAY)
    with monkeypatch.context() as patch:
        if when == "interrupted":
            patch.setattr("snapkit.restore.procedure.check_state", interrupt)
        confirm(wizard, wizard.restore_button)
    if when == "before the click":
        wizard.confirm.value = CONFIRM
    lock_out(client)
    if when in ("before the screen", "interrupted"):
        wizard = RestoreWizard(client, FRIDAY, "restore.jsonl", timeout=0)
    else:
        confirm(wizard, wizard.back_button)
        assert (status(wizard), wizard.confirm.value, wizard.back_button.disabled) == ("restored", "", True)
    assert LOCK_OUT in warning(wizard)
    confirm(wizard, wizard.back_button)
    assert status(wizard) == "rolled back", wizard.message.value
