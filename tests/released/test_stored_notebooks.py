"""The notebooks that `snapkit lab` of a release copied have the cells that `test_notebooks.py` runs."""

import pytest

from .stored_files import cells_of, recorded_cells

pytestmark = pytest.mark.usefixtures("stored")

COPIED = {
    "0.11.0": ["08-why-is-it-down"],
    "0.12.0": ["02-explore-state", "04-restore", "training/05-one-job-back", "training/06-the-drill"],
    "0.13.0": ["01-open-and-verify", "03-compare-snapshots", "04-restore", "08-why-is-it-down"],
    "0.14.0": ["01-open-and-verify", "02-explore-state", "04-restore", "05-forensics", "07-who-did-it"],
    "0.15.0": ["02-explore-state", "03-compare-snapshots"],
}


@pytest.mark.slow
@pytest.mark.parametrize(("release", "name"), [(release, name) for release in COPIED for name in COPIED[release]])
def test_the_copied_notebooks_are_those_that_test_notebooks_runs(release, name):
    assert cells_of(name) == recorded_cells(release, name)
