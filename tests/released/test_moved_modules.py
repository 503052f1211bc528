"""Each released module imports by the path that it had then.

`0.9.0/modules.txt` has all public modules of that release. The earlier lists have those that moved before it.
"""

import pickle
import subprocess
import sys
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from pkgutil import resolve_name

import pytest

import snapkit
from snapkit._compat.moved_modules import current_path

LISTS = sorted(Path(__file__).parent.glob("*/modules.txt"))
OLD_PATHS = [path for file in LISTS for path in file.read_text(encoding="utf-8").split()]


def test_each_released_module_is_found():
    assert [path for path in OLD_PATHS if find_spec(path) is None] == []


def test_an_old_path_has_the_same_objects():
    for path in filter(current_path, OLD_PATHS):
        old = import_module(path)
        current = import_module(current_path(path))
        for name, value in vars(current).items():
            if callable(value) and not name.startswith("_"):
                assert getattr(old, name) is value, f"{path}.{name}"


@pytest.mark.parametrize(
    ("paths", "names"),
    [
        ("demo_lab learn", "demo:demo demo:STEPS lab:lab lab:_reset"),
        ("diff_history investigate", "diff:diff history:history"),
        ("read", "export:export inspect:inspect overview:overview search:search sizes:sizes"),
        ("recover_rebuild recovery", "recover:recover recover:ACTIONS rebuild:rebuild"),
        ("report_case pages", "report:report report:KEY case:case"),
        ("save_serve cluster", "save:save serve:serve"),
    ],
)
def test_a_split_module_has_the_names_of_both_parts(paths, names):
    for path in paths.split():
        old = import_module(f"snapkit.cli.{path}")
        for name in names.split():
            assert getattr(old, name.partition(":")[2]) is resolve_name(f"snapkit.cli.commands.{name}")


def test_an_old_pickle_finds_its_class():
    assert pickle.loads(b"csnapkit.overview.incident\nBackups\n.") is snapkit.Backups


def test_a_path_that_never_existed_is_not_found():
    with pytest.raises(ModuleNotFoundError, match=r"snapkit\.fleet\.nothing"):
        import_module("snapkit.fleet.nothing")
    assert not hasattr(import_module("snapkit.fleet"), "nothing")


@pytest.mark.slow
@pytest.mark.parametrize(
    "program",
    [
        "from snapkit.overview.health import failures; assert failures is snapkit.failures",
        "from snapkit.overview import health; assert health.failures is snapkit.failures",
        "import snapkit.report.findings; assert snapkit.report.findings.Report is snapkit.findings.Report",
        "assert snapkit.Catalog is snapkit.fleet.catalog.Catalog",
        "assert snapkit.triage is snapkit.analysis.triage.triage",
        "from snapkit.cli.save_serve import *; assert save is not serve",
        "from snapkit.runbooks import backups; assert backups is snapkit.restore.newest_backup_of_cluster",
        "snapkit.open; snapkit.archive.salvage.Salvage",
        "snapkit.Client; assert snapkit.snapshot.Snapshot is snapkit.Snapshot",
        "assert snapkit.jupyter.bar_chart is snapkit.bar_chart",
        "assert snapkit.investigate.charts.frames.bar_chart is snapkit.bar_chart",
        "from snapkit.jupyter import progress; progress.install",
        "from snapkit.analysis.why import *; assert why is snapkit.why",
    ],
)
def test_each_form_of_import_works_without_a_warning(program, tmp_path):
    """In a checkout, `git pull` leaves the old directories behind, with their bytecode."""
    for folder in ("overview", "report", "fleet"):
        (tmp_path / folder / "__pycache__").mkdir(parents=True)
    setup = f"import snapkit; snapkit.__path__.append({str(tmp_path)!r})"
    subprocess.run([sys.executable, "-W", "error", "-c", f"{setup}; {program}"], check=True)


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("analysis.health.evidence:Evidence", "ClusterState"),
        ("restore.clients.running_jobs:JobWatch", "JobWatch"),
        ("restore.node_requests:impatient", "with_short_timeout"),
        ("restore.state.after_restore:Checked", "CheckResult"),
        ("restore.state.replacement:Replacement", "RestoreSession"),
    ],
)
def test_a_renamed_object_has_its_old_name(old, new):
    with pytest.warns(DeprecationWarning, match=new):
        assert resolve_name(f"snapkit.{old}").__name__ == new
