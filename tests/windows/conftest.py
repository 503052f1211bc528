import shutil
import sys

import pytest

from tests.conftest import DATA

collect_ignore_glob = [] if sys.platform == "win32" else ["test_*.py"]


@pytest.fixture
def folder(tmp_path, monkeypatch):
    """A working directory with a name that is not ASCII, and the sample week in `backups`."""
    folder = tmp_path / "José's files [1]"
    shutil.copytree(DATA / "nightly" / "outage", folder / "backups")
    monkeypatch.chdir(folder)
    return folder
