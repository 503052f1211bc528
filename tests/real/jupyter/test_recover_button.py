"""On real Nomad, a button acts on what its row shows, and a second click does nothing."""

import pytest

import snapkit
from tests.jupyter.recover_rows import check_series, stage
from tests.support import agents

pytest.importorskip("ipywidgets")


@pytest.fixture(autouse=True)
def _in_a_new_directory(tmp_path, monkeypatch):
    (tmp_path / "work").mkdir()
    monkeypatch.chdir(tmp_path / "work")


def test_the_same_holds_on_real_nomad(tmp_path):
    with agents.servers(tmp_path, 1) as (server,):
        token = agents.bootstrap(server.address)
        agents.wait_for_key(server.address, token)
        files = stage(snapkit.Client(server.address, token=token), tmp_path / "backups")
    check_series(files)
