"""`snapkit recover --from-log` recovers versions of objects that no snapshot contains."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest

import snapkit
from snapkit.restore.objects.older_states import open_from_log
from tests._internal.raftlog.servers import data_directory
from tests.cli import failed, output_of, run
from tests.conftest import ORACLES

VARIABLE = ("variables", "payments", "psp/credentials")


@pytest.mark.parametrize("young", [False, True])
def test_a_deleted_variable_is_recovered_and_decrypted(young: bool, tmp_path: Path) -> None:
    """It was deleted on Friday. A new server has no snapshot, so its log also contains the root key."""
    server = data_directory("v2.0.5")
    if young:
        ignored = shutil.ignore_patterns("snapshots")
        server = Path(shutil.copytree(server, tmp_path / "server", ignore=ignored))
    told = output_of("recover", "--from-log", server, "--index", 174, *VARIABLE, "--to", tmp_path / "out")
    assert told.splitlines()[-1].startswith("nomad var put -in json @")
    (file,) = (tmp_path / "out").iterdir()
    known = json.loads((ORACLES / "servers" / "v2.0.5" / "variables.json").read_text())
    (truth,) = (one["Items"] for one in known if one["Path"] == "psp/credentials")
    assert json.loads(file.read_text())["Items"] == truth


def test_an_older_version_of_a_job_is_recovered() -> None:
    with snapkit.open_log(data_directory("v2.0.5")) as log:
        for index, count in ((60, 3), (106, 4), (190, 2)):
            with open_from_log(log, [("jobs", "shop", "web")], index) as snapshot:
                groups = {group["Name"]: group for group in snapshot.get("jobs", "shop", "web")["TaskGroups"]}
                assert groups["front"]["Count"] == count


def test_an_index_after_the_deletion_is_an_error_that_names_the_right_one(tmp_path: Path) -> None:
    words = ("recover", "--from-log", data_directory("v2.0.5"), *VARIABLE, "--to", tmp_path)
    assert failed(run(*words)).endswith("was already deleted (at index 175). Use --index 174.")
    assert "has no version of variables payments/psp/credentials at index 20" in failed(run(*words, "--index", 20))
