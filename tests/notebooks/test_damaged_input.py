"""The notebooks finish on damaged input, and show what their answers lack."""

import shutil
from pathlib import Path

import pytest

from snapkit.investigate.fleet import catalog
from snapkit.investigate.fleet.store import Store
from tests._internal.raftlog.disks import PAGE, overwrite

from ..conftest import DATA
from .conftest import run

SAMPLE = DATA / "who-did-it"


def warnings_of(shell, name, parameters):
    with pytest.warns(UserWarning) as caught:  # noqa: PT030 - the callers look at the texts
        run(shell, name, parameters)
    return " ".join(str(each.message) for each in caught)


@pytest.mark.parametrize(
    ("name", "log"), [("05-forensics", "log"), ("07-who-did-it", "data_dir"), ("08-why-is-it-down", "data_dir")]
)
def test_a_damaged_backup_and_a_damaged_log_are_named(shell, name, log):
    shutil.copytree(SAMPLE / "server", "server")
    overwrite(Path("server/raft/raft.db"), 19 * PAGE, bytes(2 * PAGE))
    Path("d").mkdir()
    for day in ("monday", "friday"):
        shutil.copy(SAMPLE / f"{day}.snap", "d")
    Path("d/cut.snap").write_bytes((SAMPLE / "friday.snap").read_bytes()[:3000])
    shown = warnings_of(shell, name, {"backups": "d", log: "server"})
    assert ("d/cut.snap" in shown, "Entries 33 to 36 are lost" in shown) == (True, True)


def test_05_names_the_variables_of_an_old_cluster_that_it_has_not_searched(shell):
    assert "can't be decrypted" in warnings_of(shell, "05-forensics", {"backups": str(DATA / "v1.8.4")})


def test_06_names_the_backups_that_a_locked_store_lacks(shell, monkeypatch):
    monkeypatch.setattr(catalog, "QUERY_TIMEOUT", 0)
    monkeypatch.setattr(catalog, "TIMEOUT", 0)
    shutil.copytree(DATA / "nightly/intrusion", "d")
    Path("d/thursday.snap").write_bytes(Path("d/thursday.snap").read_bytes()[:3000])
    shutil.move("d/friday.snap", ".")
    catalog.Catalog("d", store="store").refresh()
    shutil.move("friday.snap", "d")
    with Store(Path("store"), None).writer():
        assert "d/friday.snap" in warnings_of(shell, "06-fleet", {"backups": "d", "store": "store"})


def test_02_names_the_variables_of_an_old_cluster_that_it_has_not_searched(shell):
    assert "can't be decrypted" in warnings_of(
        shell, "02-explore-state", {"snapshot": str(DATA / "v1.8.4/monday.snap")}
    )
