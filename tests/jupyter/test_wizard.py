"""The restore wizard: its steps, its errors, and how it continues from the journal."""

from __future__ import annotations

import html
import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import snapkit
from snapkit._internal.display.html import AMBER, GREEN, RED
from snapkit.client.connection import PermissionDeniedError, ServerError
from snapkit.emulator.server import ServedCluster
from snapkit.jupyter.wizard import RestoreWizard
from snapkit.restore.clients.job_watch_result import State, Workloads
from snapkit.restore.journal import read
from snapkit.restore.restore import Outcome

from ..conftest import ORACLES, path_of
from .wizard_screen import controls, status

pytest.importorskip("ipywidgets")

THURSDAY, FRIDAY = path_of("v2.0.5/thursday"), path_of("v2.0.5/friday")


@pytest.fixture
def cluster() -> Iterator[ServedCluster]:
    with snapkit.serve(FRIDAY) as cluster:
        yield cluster


def wizard(cluster: ServedCluster, folder: Path, src: Any = THURSDAY) -> RestoreWizard:
    client = snapkit.Client(cluster.address, token=cluster.token)
    return RestoreWizard(client, src, folder / "restore.journal", timeout=5)


def test_each_step_enables_the_next_one(cluster: ServedCluster, tmp_path: Path) -> None:
    steps = wizard(cluster, tmp_path)
    assert steps.stage == "new"
    assert "Restore thursday.snap (taken 2026-11-23, " in steps.head.value
    assert "ago, from 127.0.0.1)</b> into http://127.0.0.1" in steps.head.value, "the servers in meta.json"
    assert f"This is a new restore: there is no journal {tmp_path}/restore.journal yet." in steps.head.value
    assert controls(steps) == ["plan_button"]
    steps.plan_button.click()
    assert steps.stage == "planned", steps.message.value
    assert controls(steps) == ["plan_button", "confirm", "restore_button"]
    assert steps.confirm.description == "To restore, type f806eeae:"
    assert steps.plan is not None
    assert "payments" in steps.plan_view.value
    assert '"front": 2 → 4' in html.unescape(re.sub("<[^>]*>", "", steps.plan_view.value))
    assert "Restart these jobs with “Restart jobs that are not running” after the restore" in steps.plan_view.value
    assert steps.restore_button.disabled
    steps.confirm.value = "y"
    assert steps.restore_button.disabled
    steps.restore_button.click()
    assert steps.stage == "planned", "Nothing was begun"
    steps.confirm.value = steps.plan.confirmation
    assert not steps.restore_button.disabled
    steps.restore_button.click()
    assert steps.stage == "ended", steps.message.value
    assert steps.outcome is not None
    assert steps.outcome.status == "restored"
    assert f"The journal is {tmp_path}/restore.journal. The state from before the restore" in steps.head.value
    assert Path(steps.outcome.safety).exists()
    down = "3 not running or only in part (default/node-exporter: 1 of 2, shop/web: 2 of 9)"
    outage = f"The state is correct, but 3 jobs are not running. Jobs: 0 running, {down}, 0 unknown."
    assert f'color:{RED}">Restored and checked thursday.snap. {outage}' in steps.message.value
    assert "not in the expected state" not in steps.outcome_view.value
    assert controls(steps) == ["go_on_button", "restart_button", "confirm", "back_button"]
    assert steps.go_on_button.description == "Check again"
    assert steps.confirm.description == "To roll back, type f806eeae:"
    steps.restart_button.click()
    assert "Jobs: 2 running, 1 degraded (payments/payments: 3 of 4), 0 not running" in steps.message.value
    assert f'color:{GREEN}">' in steps.message.value
    assert controls(steps) == ["go_on_button", "confirm", "back_button"]
    assert steps._rollback_view.value == ""
    steps.confirm.value = steps.plan.confirmation
    assert re.search("payments/payments.*>PURGED<.*>stops for good<", steps._rollback_view.value)
    saved = next(line.time for line in read(tmp_path / "restore.journal") if line.details.get("sha256"))
    assert f"just before the restore ({saved[:10]} " in steps._rollback_view.value


@pytest.mark.parametrize(
    ("states", "colours"),
    [
        (["running"], [GREEN]),
        (["running", "lost"], [GREEN, AMBER]),
        (["unknown"], [GREEN, AMBER]),
        (["lost", "unknown"], [RED]),
        (["starting"], [RED]),
        ([], [GREEN]),
    ],
)
def test_an_outage_is_red(
    states: list[State], colours: list[str], cluster: ServedCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    workloads = Workloads((), {("shop", str(number)): state for number, state in enumerate(states)})
    result = Outcome("restored", "Restored.", None, None, "journal", "", "", workloads)
    steps = wizard(cluster, tmp_path)
    monkeypatch.setattr(RestoreWizard, "stage", "ended")
    steps.outcome = result
    steps._update()
    assert re.findall(r"color:([^\"]*)", steps.message.value) == colours


def test_a_step_that_is_left_is_not_green(
    cluster: ServedCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    workloads = Workloads((), {("shop", "web"): "running"})
    steps = wizard(cluster, tmp_path)
    monkeypatch.setattr(RestoreWizard, "stage", "ended")
    steps.outcome = Outcome("restored", "Restored.", None, None, "journal", "", "", workloads, ok=False)
    steps._update()
    assert GREEN not in steps.message.value


def test_it_describes_what_it_is_doing(cluster: ServedCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("snapkit.jupyter.wizard.POLL", 0.01)
    steps = wizard(cluster, tmp_path)
    lines: list[str] = []
    steps.message.observe(lambda change: lines.append(change["new"]), "value")
    steps.plan_button.click()
    assert steps.plan is not None
    steps.confirm.value = steps.plan.confirmation
    steps.restore_button.click()
    assert "Checking the backup and the cluster…" in lines[0]
    assert any("Saving the current state…" in text for text in lines)
    assert any("comparing the cluster with the backup…" in text for text in lines)


def test_it_asks_for_a_token_if_the_backup_lacks_the_current_one(cluster: ServedCluster, tmp_path: Path) -> None:
    client = snapkit.Client(cluster.address, token=cluster.token)
    token = {"Name": "new", "Type": "management"}
    made = client.put("/v1/acl/token", token).value
    steps = RestoreWizard(snapkit.Client(cluster.address, token=made["SecretID"]), THURSDAY, tmp_path / "journal")
    steps.plan_button.click()
    assert steps.stage == "stopped"
    assert "Paste a management token from the backup." in steps.message.value
    assert controls(steps) == ["token", "plan_button"]
    steps.token.value = made["SecretID"]
    steps.plan_button.click()
    assert "The pasted token is not in the backup" in steps.message.value
    bootstrap = json.loads((ORACLES / "v2.0.5" / "bootstrap.json").read_text())["SecretID"]
    steps.token.value = bootstrap
    steps.plan_button.click()
    assert steps.stage == "planned", steps.message.value
    assert bootstrap not in steps.to_html() + steps.token.value


def test_a_token_can_be_pasted_after_the_restore(cluster: ServedCluster, tmp_path: Path) -> None:
    client = snapkit.Client(cluster.address, token=cluster.token)
    login = client.put("/v1/acl/token", {"Name": "login", "Type": "management"}).value
    client = client.with_token(login["SecretID"])
    steps = RestoreWizard(client, THURSDAY, tmp_path / "journal", timeout=1)
    steps.plan_button.click()
    assert steps.plan is not None
    steps.token_later.value = True
    assert steps.stage == "planned"
    steps.confirm.value = steps.plan.confirmation
    steps.restore_button.click()
    assert "token" in controls(steps)
    assert "paste a management token" in steps.outcome_view.value
    again = RestoreWizard(client, THURSDAY, tmp_path / "journal", timeout=1)  # as after a restart of the kernel
    assert "token" in controls(again)
    again.token.value = json.loads((ORACLES / "v2.0.5" / "bootstrap.json").read_text())["SecretID"]
    again.go_on_button.click()
    assert status(again) == "restored"
    assert "token" not in controls(again)


def test_it_continues_from_the_journal_and_can_roll_back(cluster: ServedCluster, tmp_path: Path) -> None:
    first = wizard(cluster, tmp_path)
    first.plan_button.click()
    assert first.plan is not None
    first.confirm.value = first.plan.confirmation
    first.restore_button.click()
    again = wizard(cluster, tmp_path)  # as after "restart and run all"
    assert again.stage == "ended"
    assert again.outcome is not None
    assert again.outcome.status == "restored"
    for steps in (first, again):
        assert steps.confirm.value == ""
        assert steps.back_button.disabled, "a rollback needs a separate confirmation"
        steps.back_button.click()
        assert status(steps) == "restored"
    again.confirm.value = first.plan.confirmation
    assert not again.back_button.disabled
    again.back_button.click()
    assert status(again) == "rolled back", again.message.value
    client = snapkit.Client(cluster.address, token=cluster.token)
    with client.snapshot() as live:
        assert ("payments", "payments") not in live.jobs.index
    assert status(wizard(cluster, tmp_path)) == "rolled back"


@pytest.mark.runs("release")
def test_after_a_restart_of_the_kernel_it_looks_at_the_cluster_again(cluster, tmp_path, monkeypatch):
    monkeypatch.setattr("snapkit.client.connection.RETRY_DELAYS", (0.001,))
    backup = tmp_path / "backup.snap"
    backup.write_bytes(THURSDAY.read_bytes())
    first = wizard(cluster, tmp_path, backup)
    first.plan_button.click()
    assert first.plan is not None
    first.confirm.value = first.plan.confirmation
    first.restore_button.click()
    assert "Jobs: 0 running, 3 not running" in wizard(cluster, tmp_path, backup).message.value
    backup.rename(tmp_path / "moved.snap")
    assert status(wizard(cluster, tmp_path, tmp_path / "moved.snap")) == "restored"
    again = wizard(cluster, tmp_path, backup)
    assert "The restore has ended, but its result can" in again.message.value
    assert controls(again) == ["go_on_button", "confirm", "back_button"]
    backup.write_bytes(THURSDAY.read_bytes())
    cluster.close()
    again.go_on_button.click()
    assert "Restored backup.snap. The state of the cluster can" in again.message.value
    assert "so the outcome is unknown." in again.message.value


def test_a_damaged_archive_stops_it(cluster: ServedCluster, tmp_path: Path) -> None:
    damaged = tmp_path / "damaged.snap"
    damaged.write_bytes(THURSDAY.read_bytes()[:-20])
    steps = wizard(cluster, tmp_path, damaged)
    steps.plan_button.click()
    assert steps.stage in ("new", "stopped")
    assert "color:" in steps.message.value
    assert steps.restore_button.disabled
    assert not (tmp_path / "restore.journal").exists()


def test_an_interrupted_restore_can_be_continued(
    cluster: ServedCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    steps = wizard(cluster, tmp_path)
    steps.plan_button.click()
    assert steps.plan is not None
    steps.confirm.value = steps.plan.confirmation

    def stop(*args: Any, **kwargs: Any) -> None:
        raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr(snapkit.Client, "restore", stop)
        steps.restore_button.click()
    assert steps.stage == "interrupted"
    assert "interrupted" in steps.message.value
    again = wizard(cluster, tmp_path)
    assert again.stage == "interrupted"
    assert controls(again) == ["go_on_button", "confirm", "back_button"]
    again.go_on_button.click()
    assert again.stage == "ended", again.message.value
    assert again.outcome is not None
    assert again.outcome.status == "restored"
    assert read(tmp_path / "restore.journal")[-1].step == "end"


def test_an_unclear_result_can_be_continued_or_rolled_back(
    cluster: ServedCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    steps = wizard(cluster, tmp_path)
    steps.plan_button.click()
    assert steps.plan is not None

    def refuse(client: snapkit.Client, *args: Any, **kwargs: Any) -> None:
        raise ServerError("A proxy refused the upload.", client.address, "Raise its limit.", 413, "<html>")

    monkeypatch.setattr(snapkit.Client, "restore", refuse)
    steps.confirm.value = steps.plan.confirmation
    steps.restore_button.click()
    assert "The cluster still has the old state." in steps.message.value
    assert "click “Continue”. To return to the previous state, click “Roll back”." in steps.message.value
    assert controls(steps) == ["go_on_button", "confirm", "back_button"]
    steps.confirm.value = steps.plan.confirmation
    steps.back_button.click()
    assert "There is nothing to undo. Nothing prevents the restore." in steps.message.value
    assert controls(steps) == ["plan_button", "confirm", "restore_button"]


def test_after_a_refusal_it_can_begin_again(
    cluster: ServedCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    steps = wizard(cluster, tmp_path)
    steps.plan_button.click()
    assert steps.plan is not None

    def refuse(client: snapkit.Client, *args: Any, **kwargs: Any) -> None:
        raise PermissionDeniedError("Permission denied.", client.address, "", 403, "Permission denied")

    with monkeypatch.context() as patch:
        patch.setattr(snapkit.Client, "restore", refuse)
        steps.confirm.value = steps.plan.confirmation
        steps.restore_button.click()
    assert "Permission denied" in steps.message.value
    assert controls(steps) == ["plan_button", "confirm", "restore_button"]
    steps.confirm.value = steps.plan.confirmation
    steps.restore_button.click()
    assert status(steps) == "restored", steps.message.value


def test_an_altered_journal_is_reported(cluster: ServedCluster, tmp_path: Path) -> None:
    steps = wizard(cluster, tmp_path)
    steps.plan_button.click()
    (tmp_path / "restore.journal").write_text("this is none\n")
    steps.plan_button.click()
    assert "altered" in steps.message.value
    assert steps.restore_button.disabled


def test_a_stored_notebook_shows_a_page(
    cluster: ServedCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    steps = wizard(cluster, tmp_path)
    steps.plan_button.click()
    shown: list[dict[str, Any]] = []
    monkeypatch.setattr("IPython.display.display", lambda bundle, raw, **_: shown.append(bundle))
    steps._ipython_display_()
    static, live = shown
    assert "application/vnd.jupyter.widget-view+json" in live
    assert "Restore plan" in static["text/html"]
    assert static["text/plain"] == "<RestoreWizard planned>"
    assert cluster.token not in static["text/html"]


def test_a_rollback_names_a_write_after_its_preview(cluster: ServedCluster, tmp_path: Path) -> None:
    steps = wizard(cluster, tmp_path)
    steps.plan_button.click()
    for button in (steps.restore_button, steps.back_button):
        steps.confirm.value = steps.plan.confirmation
        if button is steps.back_button:
            steps.client.put("/v1/var/hotfix", {"Items": {"value": "by hand"}})
        button.click()
    assert status(steps) == "rolled back"
    assert "Writes that you were not shown before were reverted" in steps.message.value
    assert "default/hotfix" in steps.outcome_view.value
