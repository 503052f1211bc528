"""The manual's backup job works on Nomad."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import subprocess
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

import snapkit
from tests.cli import environment
from tests.conftest import DATA
from tests.support.agents import binary, bootstrap, real_client, servers, until
from tests.support.backup_keys import write_backup_keys
from tests.support.recipes import below, install_snapkit, read_page, recipe
from tests.support.snippets import blocks


@pytest.fixture
def place(tmp_path: Path) -> Path:
    """Return a folder with two backups, and `snapkit` in `bin`."""
    (tmp_path / "backups").mkdir()
    for day in ("monday", "tuesday"):
        copy = Path(shutil.copyfile(DATA / "v2.0.5" / f"{day}.snap", tmp_path / "backups" / f"{day}.snap"))
        copy.chmod(0o600)
    install_snapkit(tmp_path)
    return tmp_path


@pytest.mark.skipif(os.geteuid() != 0, reason="a client needs root")
def test_the_backup_job_saves_a_snapshot(place: Path) -> None:
    found = blocks(read_page("backup-scheduling") + read_page("storage"))
    job, template = [text for language, text in found if language == "hcl"]
    (place / "backup.policy.hcl").write_text(recipe("nightly-backups", "snapshot-save"), encoding="utf-8")
    job = below(place, job)
    write_backup_keys(place / "etc/snapkit")
    (place / "backup.nomad.hcl").write_text(job.replace("identity {", f"{template}identity {{"), encoding="utf-8")
    lines = [line.removeprefix("$ ") for language, text in found if language == "text" for line in text.splitlines()]
    commands = [shlex.split(line)[1:] for line in lines if line.startswith("nomad ")]
    commands.remove(next(words for words in commands if words[:2] == ["alloc", "logs"]))  # It has the page's ID.
    # A short path, because the path of a Unix socket can have 107 characters.
    with TemporaryDirectory() as folder, servers(place, 1) as (server,):
        token = bootstrap(server.address)
        client = snapkit.Client(server.address, token=token)
        with real_client(Path(folder), client.leader()):
            until(lambda: [node for node in client.nodes() if node["Status"] == "ready"])
            login = environment(NOMAD_ADDR=server.address, NOMAD_TOKEN=token)

            def nomad(*words: str) -> str:
                return subprocess.check_output([binary(), *words], cwd=place, env=login, text=True)

            printed = "".join(nomad(*words) for words in commands)
            saved = until(lambda: list(place.glob("srv/backups/prod/*.snap.age")), 90)
            allocation = re.findall(r'Allocation "(\w+)" created', printed)[0]
            until(lambda: f"{saved[0].name}: saved and verified" in nomad("alloc", "logs", allocation))
    assert saved[0].stat().st_mode & 0o777 == 0o640
