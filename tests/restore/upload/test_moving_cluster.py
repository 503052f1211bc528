"""Colleagues, pipelines and backup jobs go on while a restore or a rollback waits."""

from __future__ import annotations

import shutil
from pathlib import Path
from unittest import mock

import pytest

import snapkit
from snapkit.client.cluster_errors import ClusterError
from snapkit.restore import procedure
from snapkit.restore.dialog import Dialog
from snapkit.restore.journal import read
from snapkit.restore.planning import preflight
from snapkit.restore.restore import ConfirmationError, PlanChangedError
from snapkit.restore.upload.before import confirm_rollback
from snapkit.restore.upload.lost_writes import with_short_losses
from tests.cli import run
from tests.conftest import path_of
from tests.restore.restoring import CONFIRM, THURSDAY, found, late

WEDNESDAY = path_of("v2.0.5/wednesday")


def register(client, name, **fields):
    task = {"Name": "t", "Driver": "docker", "Config": {"image": "app:1"}}
    job = {"ID": name, "Name": name, "Datacenters": ["dc1"], "TaskGroups": [{"Name": "g", "Tasks": [task]}]}
    client.put("/v1/jobs", {"Job": job | fields})


def write(client, path, value="by hand"):
    client.put(f"/v1/var/{path}", {"Items": {"value": value}})


def rolled_back(runs, meanwhile):
    """Roll back as the command does: preview, let others write while the prompt waits, and confirm."""
    dialog = Dialog()
    with pytest.raises(ConfirmationError):
        runs.resume(rollback=True, dialog=dialog)
    meanwhile()
    outcome = runs.resume(rollback=True, confirm=CONFIRM, dialog=dialog)
    assert outcome.status == "rolled back"
    return outcome


def losses(outcome):
    return found(outcome.report, "check.lost-write")


# -- writes that the preview did not show


def test_a_rollback_names_only_the_writes_after_its_preview_also_when_it_is_resumed(runs):
    runs.apply()
    for path in ("shown", "repaired"):
        write(runs.client, path, "before the preview")
    outcome = rolled_back(runs, lambda: (write(runs.client, "repaired"), register(runs.client, "hotfix")))
    expected = [
        "table jobs, default/hotfix: It was written. The rollback reverted this write.",
        "table variables, default/repaired: It was written. The rollback reverted this write.",
    ]
    assert losses(outcome) == expected
    commands = [finding.command for finding in outcome.report.finding_list if finding.check == "check.lost-write"]
    assert all("j-before-rolled-back.snap" in command for command in commands)

    steps = [(entry.step, entry.event) for entry in read(runs.journal)]
    lines = runs.journal.read_bytes().splitlines(keepends=True)
    runs.journal.write_bytes(b"".join(lines[: steps.index(("rollback-upload", "done")) + 1]))  # as after a kill
    assert losses(runs.resume()) == expected


def test_a_deletion_after_the_preview_is_named(runs):
    runs.apply()
    outcome = rolled_back(runs, lambda: runs.client.delete("/v1/var/nomad/jobs/web", namespace="shop"))
    assert losses(outcome) == ["table variables, shop/nomad/jobs/web: It was deleted. The rollback recreated it."]


def test_many_writes_of_pipelines_neither_hide_one_job_nor_fill_the_screen(runs):
    def busy():
        for number in range(30):
            register(runs.client, f"ci-{number}" if number != 15 else "hotfix")
        write(runs.client, "repaired")

    runs.apply()
    outcome = rolled_back(runs, busy)
    shown = [each for each in with_short_losses(outcome.report.finding_list) if each.check == "check.lost-write"]
    assert [finding.place for finding in shown] == ["table jobs", "table variables, default/repaired"]
    assert "30 objects: default/hotfix, default/ci-0," in shown[0].message
    assert len(losses(outcome)) == 22, "programs still get the first 20 objects, and the total"


def test_unfinished_runs_that_were_dispatched_after_the_plan_share_one_finding(runs, tmp_path):
    register(runs.client, "work", Type="batch", ParameterizedJob={"Payload": "optional"})
    early = runs.client.put("/v1/job/work/dispatch", {}).value["DispatchedJobID"]
    plan = snapkit.plan_restore(runs.client, THURSDAY)
    for _ in range(25):
        runs.client.put("/v1/job/work/dispatch", {})
    [loss] = losses(runs.apply(plan=plan))
    assert loss.startswith("newly dispatched jobs: The restore purged 25 that had not finished: default/work/dispatch-")
    assert early not in loss


def test_a_rollback_saves_the_state_after_its_wait_for_sticky_tasks(runs, monkeypatch):
    runs.apply()
    monkeypatch.setattr(confirm_rollback, "wait_for_sticky_tasks", lambda *_: write(runs.client, "during-the-wait"))
    [loss] = losses(rolled_back(runs, lambda: None))
    assert "default/during-the-wait" in loss


# -- another restore during the last waits


def during_the_waits(monkeypatch, event):
    check_goal = procedure.check_goal
    monkeypatch.setattr(procedure, "check_goal", lambda *arguments: (check_goal(*arguments), event())[0])


@pytest.mark.parametrize("reports_snapshots", [True, False], ids=["server", "client"])
def test_another_restore_after_the_check_is_an_error(reports_snapshots, runs, monkeypatch):
    if not reports_snapshots:
        monkeypatch.setattr("snapkit.client.upload_result._last_snapshot_index", lambda client: None)
    during_the_waits(monkeypatch, lambda: runs.client.restore(WEDNESDAY))
    outcome = runs.apply()
    assert (outcome.state_ok, len(found(outcome.report, "check.other-restore"))) == (False, 1)


def test_a_failed_last_download_is_only_a_warning(runs, monkeypatch):
    def fail_downloads():
        monkeypatch.setattr(procedure, "may_have_newer_snapshot", lambda *_: True)
        monkeypatch.setattr(snapkit.Client, "snapshot", mock.Mock(side_effect=ClusterError("It timed out.")))

    during_the_waits(monkeypatch, fail_downloads)
    outcome = runs.apply()
    assert (outcome.status, outcome.state_ok) == ("restored", True)
    assert "unknown whether somebody has restored" in found(outcome.report, "check.server-unread")[0]


# -- a backup job replaces the file


def rename_over(path):
    Path(shutil.copy(WEDNESDAY, path.with_name("new.snap"))).replace(path)


def write_over(path):
    shutil.copyfile(WEDNESDAY, path)


@pytest.fixture
def latest(tmp_path):
    return Path(shutil.copy(THURSDAY, tmp_path / "latest.snap"))


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("replace_file", [rename_over, write_over])
def test_a_file_that_is_replaced_during_the_safety_save_is_not_uploaded(replace_file, latest, runs):
    dialog = Dialog()
    dialog.passed = lambda stage, _: stage == "saved" and replace_file(latest)
    with pytest.raises(PlanChangedError, match="The file was replaced"):
        runs.apply(latest, dialog=dialog)
    assert runs.is_friday()


def test_the_open_file_is_uploaded_whatever_becomes_of_its_name(latest, runs):
    assert runs.apply(latest, client=late(runs.client, first=lambda: rename_over(latest))).state_ok
    assert runs.is_thursday()


@pytest.mark.runs("always")
def test_a_write_into_the_open_file_aborts_the_upload(latest, runs):
    with pytest.raises(PlanChangedError, match="The file was replaced"):
        runs.apply(latest, client=late(runs.client, first=lambda: write_over(latest)))
    assert runs.is_friday()


def test_a_plan_has_the_hash_of_the_file_that_it_describes(latest, runs, monkeypatch):
    snapshot = snapkit.Client.snapshot
    with monkeypatch.context() as patch:
        patch.setattr(snapkit.Client, "snapshot", lambda *a, **k: (rename_over(latest), snapshot(*a, **k))[1])
        plan = snapkit.plan_restore(runs.client, latest)
    with pytest.raises(PlanChangedError, match="a different file"):
        runs.apply(latest, plan=plan)


# -- memory and temporary space


@pytest.fixture
def temporary_space(monkeypatch, tmp_path):
    """Let the samples count as large, and return a function that describes TMPDIR."""
    monkeypatch.setattr(preflight, "IN_MEMORY", 0)
    monkeypatch.setattr(preflight.tempfile, "gettempdir", lambda: str(tmp_path / "tmp"))
    (tmp_path / "tmp").mkdir()
    usage = shutil.disk_usage

    def describe(free, is_tmpfs):
        monkeypatch.setattr(preflight, "memory_folder", lambda _: (tmp_path / "tmp").resolve() if is_tmpfs else None)
        of_tmpdir = usage(tmp_path)._replace(free=free)
        monkeypatch.setattr(shutil, "disk_usage", lambda path: of_tmpdir if path == tmp_path / "tmp" else usage(path))

    return describe


@pytest.mark.parametrize(
    ("free", "is_tmpfs", "severities"), [(10**9, False, []), (10**9, True, ["note"]), (1000, True, ["warning"])]
)
def test_the_plan_tells_of_the_temporary_space(free, is_tmpfs, severities, temporary_space, runs):
    temporary_space(free, is_tmpfs)
    plan = snapkit.plan_restore(runs.client, THURSDAY)
    assert [each.severity for each in plan.report.finding_list if each.check == "preflight.disk"] == severities
    assert ("TMPDIR" in plan._repr_html_()) == bool(severities)


def test_a_script_hears_of_a_lack_of_temporary_space(temporary_space, runs, monkeypatch):
    temporary_space(1000, is_tmpfs=False)
    monkeypatch.setenv("NOMAD_ADDR", runs.client.address)
    monkeypatch.setenv("NOMAD_TOKEN", runs.cluster.token)
    ran = run("restore", THURSDAY, "--confirm", CONFIRM, "--journal", runs.journal, "--timeout", "0")
    assert "Before you restore, set TMPDIR" in ran.err


def test_a_lack_of_memory_after_the_upload_says_that_the_state_was_replaced(runs, monkeypatch):
    monkeypatch.setattr(procedure, "check_state", mock.Mock(side_effect=MemoryError))
    with pytest.raises(MemoryError, match=r"The state of the cluster was replaced.*j\.jsonl"):
        runs.apply()
    assert runs.is_thursday()
