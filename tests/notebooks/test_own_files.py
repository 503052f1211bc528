"""The notebooks run on other clusters than their samples, from another working directory.

`empty-cluster.snap` is from a new server of Nomad 1.11.3, saved right after `nomad acl bootstrap`.
"""

import shutil
import sys
from pathlib import Path

import nbformat
import pytest
from IPython.core.interactiveshell import InteractiveShell
from IPython.utils.capture import capture_output
from traitlets.config import Config

from ..conftest import DATA, ROOT

CLUSTERS = {
    "oldest release": [DATA / "v0.12.12/monday.snap", DATA / "v0.12.12/tuesday.snap"],
    "no ACLs": [ROOT / "tests/analysis/health/drained.snap"],
    "empty": [Path(__file__).with_name("empty-cluster.snap")],
}
#: Each notebook's parameters for some backups.
PARAMETERS = {
    "01-open-and-verify": lambda files: {"snapshot": files[-1]},
    "02-explore-state": lambda files: {"snapshot": files[-1]},
    "03-compare-snapshots": lambda files: {"earlier": files[0], "later": files[-1]},
    "05-forensics": lambda files: {"backups": "backups"},
    "06-fleet": lambda files: {"backups": "backups/*.snap"},
}
#: What the outputs must contain.
EXPECTED = {
    ("01-open-and-verify", "no ACLs"): "ACLs are disabled",
    ("02-explore-state", "oldest release"): "Allocations of default/payments",
    ("02-explore-state", "empty"): "The cluster has no nodes.",
    ("03-compare-snapshots", "oldest release"): "shop-deploy",
    ("03-compare-snapshots", "empty"): "no differences",
    ("05-forensics", "oldest release"): "Bootstrap Token",
}


@pytest.fixture
def shell(tmp_path, monkeypatch):
    """IPython in this process, which saves the two seconds that a kernel needs to start and to import pandas."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("IPYTHONDIR", str(tmp_path / "ipython"))
    monkeypatch.setenv("MPLBACKEND", "agg")
    monkeypatch.setattr(InteractiveShell, "init_sys_modules", lambda _: None)  # it would replace __main__
    shell = InteractiveShell.instance(config=Config({"HistoryManager": {"enabled": False}}))
    shell.display_formatter.active_types = ["text/plain", "text/html", "image/svg+xml"]
    yield shell
    InteractiveShell.clear_instance()


def run(shell, name, parameters):
    """Run a notebook with parameters, as papermill does. Return its outputs as text."""
    cells = [cell for cell in nbformat.read(ROOT / "notebooks" / f"{name}.ipynb", 4).cells if cell.cell_type == "code"]
    assert cells[0].metadata["tags"] == ["parameters"]
    with capture_output() as captured:
        shell.display_trap.hook = sys.displayhook  # also capture the value of a cell
        shell.run_cell(cells[0].source).raise_error()
        assert parameters.keys() <= shell.user_ns.keys()
        shell.user_ns.update(parameters)
        for cell in cells[1:]:
            shell.run_cell(cell.source).raise_error()
    text = captured.stdout + captured.stderr + "".join(str(output.data) for output in captured.outputs)
    assert "Traceback" not in text  # IPython only prints an error in a _repr_ method
    return text


@pytest.mark.filterwarnings("ignore:.*virtualenv")
@pytest.mark.parametrize("cluster", CLUSTERS)
@pytest.mark.parametrize("name", PARAMETERS)
def test_a_notebook_runs_on_another_cluster(shell, name, cluster):
    Path("backups").mkdir()
    files = [shutil.copy(path, "backups") for path in CLUSTERS[cluster]]
    text = run(shell, name, PARAMETERS[name](files))
    assert EXPECTED.get((name, cluster), "<table") in text
    assert "../data" not in text
    assert all(map(Path.exists, map(Path, files)))
