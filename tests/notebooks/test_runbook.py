"""Notebook 04 with other parameters, run by papermill: it writes to a real cluster only after confirmation."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import nbformat
import pytest

import snapkit
from snapkit.restore.journal import read
from snapkit.server.server import ServedCluster

from ..conftest import ROOT, path_of

RUNBOOK = ROOT / "notebooks" / "04-restore-runbook.ipynb"
CONFIRM = "f806eeae"  # the beginning of the ClusterID
pytestmark = pytest.mark.filterwarnings(
    "ignore::DeprecationWarning", "ignore::ResourceWarning", "ignore::RuntimeWarning"
)


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Iterator[ServedCluster]:
    with snapkit.serve(path_of("v2.0.5/friday")) as cluster:
        monkeypatch.setenv("NOMAD_TOKEN", cluster.token)
        yield cluster


@pytest.fixture(scope="module")
def papermill() -> Any:
    """Import papermill late, because it takes a second."""
    return pytest.importorskip("papermill")


def run(papermill: Any, folder: Path, notebook: Path = RUNBOOK, **parameters: Any) -> str:
    """Run the notebook and return what it printed."""
    done = papermill.execute_notebook(
        str(notebook),
        str(folder / "out.ipynb"),
        parameters={"archive": str(path_of("v2.0.5/thursday")), "work": str(folder), "timeout": 0.5} | parameters,
        cwd=str(RUNBOOK.parent),
        kernel_name="python3",
        progress_bar=False,
    )
    return "".join(output.get("text", "") for cell in done.cells for output in cell.get("outputs", ()))


def has_payments(cluster: ServedCluster) -> bool:
    with snapkit.Client(cluster.address, token=cluster.token).snapshot() as live:
        return ("payments", "payments") in live.jobs.index


@pytest.mark.slow
@pytest.mark.parametrize(("confirm", "objects"), [("", ["jobs/payments/*"]), ("yes", [])])
def test_without_confirmation_it_writes_nothing_to_a_real_cluster(
    papermill: Any, cluster: ServedCluster, tmp_path: Path, confirm: str, objects: list[str]
) -> None:
    with pytest.raises(papermill.PapermillExecutionError, match="Nothing was written"):
        run(papermill, tmp_path, address=cluster.address, confirm=confirm, objects=objects)
    assert not has_payments(cluster)
    assert not (tmp_path / "restore.journal").exists()


@pytest.mark.slow
def test_without_confirmation_a_restore_waits_in_the_wizard(papermill: Any, cluster: ServedCluster, tmp_path: Path):
    assert "Nothing was restored yet." in run(papermill, tmp_path, address=cluster.address)
    assert cluster.changes == 0


@pytest.mark.slow
def test_with_confirmation_it_runs_unattended(papermill: Any, cluster: ServedCluster, tmp_path: Path) -> None:
    printed = run(papermill, tmp_path, address=cluster.address, confirm=CONFIRM)
    assert "Restore complete. The cluster matches the backup.\nJobs: 2 running, 1 degraded (" in printed
    assert "Rollback" not in printed
    assert cluster.token not in (tmp_path / "out.ipynb").read_text()
    assert has_payments(cluster), "the state stays restored"
    assert read(tmp_path / "restore.journal")[-1].about["status"] == "restored"
    assert (tmp_path / "restore-before.snap").exists()


@pytest.mark.slow
def test_it_never_uses_the_demo_backup_on_a_real_cluster(
    papermill: Any, cluster: ServedCluster, tmp_path: Path
) -> None:
    with pytest.raises(papermill.PapermillExecutionError, match="archive is empty"):
        run(papermill, tmp_path, address=cluster.address, confirm=CONFIRM, archive="")
    assert cluster.changes == 0


@pytest.mark.slow
def test_with_objects_it_restores_nothing_else(papermill: Any, cluster: ServedCluster, tmp_path: Path) -> None:
    run(papermill, tmp_path, address=cluster.address, confirm=CONFIRM, objects=["jobs/payments/*"])
    assert (has_payments(cluster), cluster.changes) == (True, 1)


@pytest.mark.slow
def test_the_undo_file_stays_in_a_folder_that_it_names_first(
    papermill: Any, cluster: ServedCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    printed = run(papermill, tmp_path, address=cluster.address, confirm=CONFIRM, work="")
    (folder,) = (tmp_path / "snapkit-restores").iterdir()
    assert f"The journal and the undo file will be in {folder}.\n" in printed.partition("Objects:")[0]
    assert {"restore.journal", "restore-before.snap"} <= {path.name for path in folder.iterdir()}


@pytest.mark.slow
def test_it_asks_for_the_token(
    papermill: Any, cluster: ServedCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("NOMAD_TOKEN")
    with pytest.raises(papermill.PapermillExecutionError, match="getpass was called"):
        run(papermill, tmp_path, address=cluster.address)


@pytest.mark.slow
def test_after_run_all_the_wizard_can_use_the_demo_cluster(papermill: Any, tmp_path: Path) -> None:
    notebook = nbformat.read(RUNBOOK, 4)
    press = "wizard.plan_button.click()\nprint('The wizard is', wizard.stage)"
    notebook.cells.append(nbformat.v4.new_code_cell(press))
    nbformat.write(notebook, tmp_path / "attended.ipynb")
    assert "The wizard is planned" in run(
        papermill, tmp_path, tmp_path / "attended.ipynb", attended=True, confirm=CONFIRM
    )
