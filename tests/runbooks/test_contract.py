"""The contract of all runbooks. Here, a served snapshot at an `address` stands for a real cluster."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import nbformat
import pytest

import snapkit
from snapkit import Client, SnapshotError
from snapkit.emulator.server import ServedCluster
from snapkit.restore.journal import read
from snapkit.restore.newest_backup_of_cluster import filter_by_cluster
from snapkit.restore.planning.confirmation import confirms
from snapkit.runbooks.engine.backup_listing import backups_to_try
from snapkit.runbooks.steps.restore.restore_runbook import RestoreRunbook
from snapkit.runbooks.verdict import Code, StepFailedError, Table, Verdict
from tests.conftest import path_of
from tests.restore.restoring import CONFIRM, FRIDAY, THURSDAY
from tests.runbooks.running import RUNBOOKS, run_cells
from tests.support.ports import closed_address

pytestmark = pytest.mark.runs("always")

NOTEBOOKS = sorted(RUNBOOKS.glob("*.ipynb"))


@pytest.fixture(autouse=True)
def _environment(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    for name in [name for name in os.environ if name.startswith(("NOMAD_", "SNAPKIT_"))]:
        monkeypatch.delenv(name)


@pytest.fixture
def cluster(_environment: None, monkeypatch: pytest.MonkeyPatch) -> Iterator[ServedCluster]:
    with snapkit.serve(FRIDAY) as cluster:
        monkeypatch.setenv("NOMAD_TOKEN", cluster.token)
        yield cluster


def planned_restore(cluster: ServedCluster, **parameters: object) -> snapkit.RestoreCluster:
    run = snapkit.RestoreCluster(**{"address": cluster.address, "backup": THURSDAY, "timeout": 0} | parameters)
    run.connect(), run.choose_backup(), run.plan()
    return run


@pytest.mark.parametrize("path", NOTEBOOKS, ids=lambda path: path.stem)
def test_a_runbook_is_one_class_in_the_order_of_its_notebook(path: Path) -> None:
    code = "\n".join(cell.source for cell in nbformat.read(path, 4).cells if cell.cell_type == "code")
    runbook = getattr(snapkit, path.stem.title().replace("-", ""))
    assert runbook.__bases__ in ((snapkit.Runbook,), (RestoreRunbook,))
    called = re.findall(r"^run\.(\w+)\(", code, re.MULTILINE)
    own_steps = [name for name in called if name not in vars(snapkit.Runbook)]
    assert [name for name in vars(runbook) if name in own_steps] == own_steps


@pytest.mark.parametrize("path", NOTEBOOKS, ids=lambda path: path.stem)
def test_all_inputs_are_in_the_first_cell_and_no_cell_names_the_samples(path: Path) -> None:
    cells = nbformat.read(path, 4).cells
    first = next(cell for cell in cells if cell.cell_type == "code")
    values: dict[str, object] = {}
    exec(first.source, values)
    assert first.metadata.tags == ["parameters"]
    assert not [name for name in ("address", "backup", "confirm", "work") if values[name]]
    assert not [word for word in ("payments", "shop", "thursday", "../data") for cell in cells if word in cell.source]


@pytest.mark.runs("ci")
@pytest.mark.parametrize(
    "cluster_id", ["12345678", "01234567", "00000000", "1234e012", "12e45678", "0b010101", "a5fa5329"]
)
def test_a_confirmation_survives_papermill(cluster_id: str) -> None:
    import yaml
    from papermill.cli import _resolve_type

    for given in (cluster_id, cluster_id.upper(), _resolve_type(cluster_id), yaml.safe_load(cluster_id)):
        assert confirms(given, f"{cluster_id}-24c6")
        assert not confirms(given, "87654321-24c6")
    assert not [given for given in ("", cluster_id[:7], True, False, None) if confirms(given, cluster_id)]


@pytest.mark.parametrize("parameters", [{"confirm": CONFIRM}, {"practice": False}, {"practice": "false"}])
def test_a_run_that_is_meant_to_be_real_never_practises(parameters: dict[str, object]) -> None:
    with pytest.raises(SnapshotError, match="address"):
        run_cells("restore-cluster", backup=THURSDAY, **parameters)


def test_a_real_run_never_takes_the_sample(cluster: ServedCluster) -> None:
    with pytest.raises(StepFailedError, match="needs the parameter `backup`"):
        run_cells("restore-cluster", address=cluster.address, confirm=CONFIRM)
    assert cluster.changes == 0


@pytest.mark.runs("ci")
def test_practice_contacts_no_cluster_and_leaves_no_file(tmp_path: Path) -> None:
    backup = path_of("v1.8.4/monday")
    parameters = {"address": closed_address(), "backup": backup, "keystore": backup.parent / "keystore"}
    run = run_cells("recover-objects", times=2, practice=True, work=tmp_path / "work", **parameters)
    assert run.verdicts["Check"].text == "Selected objects that match the backup: 2 of 2."
    assert run.verdicts["Wait for the jobs"].status == "not tried"
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("confirm", ["", "f806eeaf"])
def test_nothing_is_written_without_a_confirmation(cluster: ServedCluster, confirm: str) -> None:
    run = planned_restore(cluster, confirm=confirm)
    with pytest.raises(StepFailedError, match=rf"Cluster {CONFIRM} at .*replaces its whole state.*nothing was written"):
        run.restore()
    with pytest.raises(StepFailedError, match='"Replace the state" has not passed'):
        run.restart_jobs()
    with pytest.raises(StepFailedError, match='"Replace the state", "Restart jobs" failed'):
        run.finish()
    with pytest.raises(StepFailedError, match=r"writes 1 object: jobs/payments/payments\. .*nothing was written"):
        run_cells(
            "recover-objects", address=cluster.address, backup=THURSDAY, objects="jobs/payments/*", confirm=confirm
        )
    assert cluster.changes == 0


@pytest.mark.runs("ci")
def test_a_second_run_repeats_neither_the_restore_nor_its_undo(cluster: ServedCluster, tmp_path: Path) -> None:
    client = Client(cluster.address, token=cluster.token)
    (tmp_path / "backups").mkdir()
    shutil.copy(THURSDAY, tmp_path / "backups")
    planned_restore(cluster, confirm=CONFIRM, backup="backups").restore()
    client.put("/v1/var/later", {"Path": "later", "Items": {"a": "b"}})
    client.save(tmp_path / "backups" / "newer.snap")
    again = planned_restore(cluster, confirm=CONFIRM, backup="backups")
    assert again.restore().text == "This backup has already been restored. Objects that differ from it now: 1."
    assert client.find("/v1/var/later") is not None

    undo = snapkit.UndoRestore(address=cluster.address, confirm=CONFIRM, timeout=0)
    undo.connect()
    assert "default/later" in repr(undo.plan())
    undo.roll_back(), undo.roll_back()
    uploads = [entry.step for entry in read(again.journal) if entry.step.endswith("upload") and entry.event == "done"]
    assert uploads == ["upload", "rollback-upload"]
    assert client.find("/v1/var/later") is None


@pytest.mark.runs("ci")
def test_prompts_ask_for_the_token_once_and_the_record_has_the_confirmation(
    cluster: ServedCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    secrets = [cluster.token]
    monkeypatch.delenv("NOMAD_TOKEN")
    monkeypatch.setattr("snapkit.runbooks.engine.prompts.in_notebook", lambda: True)
    monkeypatch.setattr("getpass.getpass", lambda _: secrets.pop())
    monkeypatch.setattr("builtins.input", lambda _: CONFIRM)
    parameters = {"address": cluster.address, "backup": THURSDAY}
    with pytest.raises(StepFailedError, match="`objects` is empty"):
        run_cells("recover-objects", **parameters)
    run = run_cells("recover-objects", objects=["variables/payments/*"], **parameters)
    assert "confirmed at the prompt" in repr(run.verdicts["Recover"])
    assert cluster.token not in repr(run.verdicts)


@pytest.mark.runs("ci")
def test_a_token_is_recovered_only_once(cluster: ServedCluster) -> None:
    monday = path_of("v2.0.5/monday")
    with snapkit.open(monday) as backup:
        (accessor,) = backup.find("acl_tokens", "ops dashboard")
    run_cells(
        "recover-objects",
        times=2,
        address=cluster.address,
        backup=monday,
        confirm=CONFIRM,
        objects=f"acl_tokens/{accessor}",
    )
    tokens = Client(cluster.address, token=cluster.token).get("/v1/acl/tokens").value
    assert [token["Name"] for token in tokens].count("ops dashboard") == 1


@pytest.mark.runs("ci")
def test_the_newest_backup_is_chosen_by_its_content_and_its_cluster(tmp_path: Path) -> None:
    for name, source in (("b", FRIDAY), ("c", THURSDAY), ("a", path_of("v1.8.4/monday"))):
        shutil.copy(source, tmp_path / f"{name}.snap")
    backups = backups_to_try(str(tmp_path), None)
    with snapkit.open(FRIDAY) as friday:
        ours = filter_by_cluster(backups, None, friday.meta.cluster_id)
    assert [Path(backup.name).name for backup in ours] == ["b.snap", "c.snap"]
    with pytest.raises(SnapshotError, match="several clusters"):
        filter_by_cluster(backups, None, "new-servers")


def test_the_drill_does_not_skip_a_damaged_backup_or_accept_an_old_one(tmp_path: Path) -> None:
    shutil.copy(THURSDAY, tmp_path)
    with pytest.raises(StepFailedError, match="The limit is 1 hours"):
        run_cells("restore-drill", backup=tmp_path, max_age_hours=1)
    (tmp_path / "newest.snap").write_bytes(FRIDAY.read_bytes()[:30000])
    with pytest.raises(StepFailedError, match=r"newest\.snap: archive\."):
        run_cells("restore-drill", backup=tmp_path, practice=True)


def test_text_from_a_snapshot_stays_text() -> None:
    hostile = "<img src=x>`<b>`\x1b[2J"
    verdict = Verdict("ok", hostile, (hostile, Code(hostile), Table(hostile, [hostile], [[hostile]])))
    assert "<img" not in verdict._repr_html_()
    assert "\x1b" not in verdict._repr_html_() + repr(verdict)


@pytest.mark.runs("ci")
def test_a_team_tests_its_copies_on_a_redacted_backup(tmp_path: Path) -> None:
    """As docs/runbooks.md describes it."""
    snapkit.redact_snapshot(path_of("v2.0.5/tuesday"), tmp_path / "redacted.snap")
    for name in ("restore-cluster", "recover-objects"):
        prepare = ["--prepare-only", str(RUNBOOKS / f"{name}.ipynb"), f"{name}.ipynb"]
        parameters = ["-p", "practice", "True", "-p", "backup", "redacted.snap"]
        subprocess.run([sys.executable, "-m", "papermill", *prepare, *parameters], check=True, capture_output=True)
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "--nbval-lax", "."], capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout


@pytest.mark.runs("ci")
def test_a_wrong_answer_neither_rolls_back_nor_repeats_an_upload(
    cluster: ServedCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("snapkit.runbooks.runbook.ask", lambda _: "yes")
    restore = planned_restore(cluster, confirm=CONFIRM)
    restore.restore()
    undo = snapkit.UndoRestore(address=cluster.address, timeout=0)
    undo.connect(), undo.plan()
    with pytest.raises(StepFailedError, match="does not match"):
        undo.roll_back()
    restore._confirm = ""
    monkeypatch.setattr("snapkit.runbooks.restore_cluster.state_of", lambda _: "uploading")
    with pytest.raises(SnapshotError, match="does not match"):
        restore._resume(restore.journal, {})
