"""A notebook refuses a parameter from papermill that it would ignore."""

import nbformat
import pytest

from snapkit.errors import SnapshotError

from ..conftest import ROOT

FOLDER = ROOT / "notebooks"
NOTEBOOKS = [*sorted(path.stem for path in FOLDER.glob("0*.ipynb")), "training/game-day"]


def check(shell, name, parameters, *, has_tag=True):
    """Run the notebook's parameters and its check, in the order that papermill gives them."""
    cells = [cell.source for cell in nbformat.read(FOLDER / f"{name}.ipynb", 4).cells if cell.cell_type == "code"]
    injected = "# Parameters\n" + "".join(f"{key} = {value!r}\n" for key, value in parameters.items())
    [call] = [line for line in cells[1].splitlines() if line.startswith("training.check_parameters(")]
    for cell in [cells[0], injected] if has_tag else [injected, cells[0]]:
        shell.run_cell(cell, store_history=True).raise_error()
    shell.run_cell(f"from snapkit import training\n{call}", store_history=True).raise_error()


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("name", NOTEBOOKS)
def test_an_unknown_parameter_does_not_leave_the_sample_in_place(shell, name):
    with pytest.raises(SnapshotError, match="has no parameter archive"):
        check(shell, name, {"archive": "latest"})


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    ("name", "parameters", "refused"),
    [
        ("02-explore-state", {"snapshots": "a.snap"}, "snapshots"),
        ("03-compare-snapshots", {"earlier": "a.snap", "after": "b"}, "after"),
        ("08-why-is-it-down", {"backups": "/backups", "jobs": "web"}, "jobs"),
        ("08-why-is-it-down", {"backups": "/backups", "log": "/opt/nomad"}, "log"),
        ("01-open-and-verify", {"snapshot": "a.snap", "cluster": "https://nomad.example.com"}, "cluster"),
    ],
)
def test_a_parameter_that_was_meant_to_count_is_refused(shell, name, parameters, refused):
    with pytest.raises(SnapshotError, match=f"has no parameter {refused},"):
        check(shell, name, parameters)


@pytest.mark.parametrize(
    ("name", "parameters"),
    [
        ("02-explore-state", {"snapshot": "a.snap", "run_id": 7}),
        ("02-explore-state", {"PAPERMILL_OUTPUT_PATH": "/reports/out.ipynb"}),
        ("01-open-and-verify", {"address": "https://nomad.example.com", "ticket": "OPS-7"}),
    ],
)
def test_a_value_for_the_callers_records_is_accepted(shell, name, parameters):
    check(shell, name, parameters)
    assert shell.user_ns.items() >= parameters.items()


@pytest.mark.runs("always")
def test_parameters_that_the_defaults_have_replaced_are_refused(shell):
    with pytest.raises(SnapshotError, match="tag `parameters`"):
        check(shell, "02-explore-state", {"snapshot": "a.snap"}, has_tag=False)
