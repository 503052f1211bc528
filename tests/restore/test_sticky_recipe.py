"""The script that keeps sticky data on new servers. A directory stands for each node."""

import json
import os
import shutil

import pytest

from snapkit.restore.sticky.disk_commands import HEADER, PASTED_FILE, NodeCommand, node_blocks, sticky_recipe, to_paste
from tests.support.shells import each_shell, paste

pytestmark = pytest.mark.skipif(not shutil.which("jq"), reason="jq is not installed")

NOW = "web 1"
THEN = "it's $(touch wrong)"
PROGRAMS = {
    "ssh": 'cd "./${1#root@}" && shift && sh -c "$*"',
    "nomad": 'if [ "$1" = operator ]; then cat "$3/state.db"; else echo run; fi',
    "snapkit": 'cat "$2"',
}


@pytest.fixture
def run(tmp_path):
    """Return a function that pastes a command on a cluster whose `db` has moved since the backup."""
    for name, script in PROGRAMS.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)
    job = {"Type": "service", "TaskGroups": [{"Name": "g", "EphemeralDisk": {"Sticky": True}}]}
    replica = {"Namespace": "default", "Name": "db.g[0]", "TaskGroup": "g", "Job": job, "CreateIndex": 1}
    old = replica | {"ID": "old; id", "NodeName": THEN, "DesiredStatus": "run", "ClientStatus": "running"}
    new = {"Alloc": replica | {"ID": "new", "NodeName": NOW}, "Tasks": {"t": {"RemoteState": {"State": "running"}}}}
    files = {
        "last night": [old],
        f"{NOW}/data/client/state.db": {"Allocations": {"new": new}},
        f"{NOW}/data/alloc/new/alloc/data/rows": 1,
        f"{NOW}/data/alloc/new/t/local/rows": 2,
        f"{THEN}/data/client/state.db": {"Allocations": {}},
        f"{THEN}/data/alloc/old; id/alloc/data/stale": 0,
    }
    for name, value in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(json.dumps(value))
    environment = os.environ | {"PATH": f"{tmp_path}:{os.environ['PATH']}", "DATA_DIR": "data"}
    paste("\n".join(to_paste(sticky_recipe("last night", "0" * 64, [NOW, THEN]))), cwd=tmp_path, check=True)
    return lambda arguments: paste(f"bash {PASTED_FILE} {arguments}", cwd=tmp_path, env=environment)


def test_a_disk_reaches_its_node_whatever_the_names_are_and_even_after_a_late_second_save(run, tmp_path):
    assert run("save").returncode == 0
    (tmp_path / NOW / "data/alloc/new").unlink()
    (tmp_path / NOW / "data/client/state.db").write_text('{"Allocations": {}}')
    assert (run("save").returncode, run("put-back").returncode) == (0, 0)
    disk = tmp_path / THEN / "data/alloc/old; id"
    assert sorted(file.read_text() for file in disk.rglob("*") if file.is_file()) == ["1", "2"]
    assert list(tmp_path.rglob("wrong")) == []


def test_a_node_that_cannot_be_read_is_an_error_and_the_others_are_saved(run, tmp_path):
    assert run("put-back").returncode == 1
    done = run("save gone")
    assert (done.returncode, "NOT READ: gone" in done.stderr) == (1, True)
    assert (tmp_path / NOW / "data/alloc/new").is_symlink()


@pytest.mark.parametrize("missing", ["last night", f"{NOW}/data/client/state.db"], ids=["backup", "node"])
def test_a_save_that_failed_does_not_look_like_one_without_disks(run, tmp_path, missing):
    (tmp_path / missing).unlink()
    saved = run("save")
    assert (saved.returncode, saved.stdout) == (1, "")
    assert "NOT FOUND" in run("put-back").stderr


@each_shell
def test_the_captions_between_the_commands_do_nothing(shell, tmp_path):
    lines = [HEADER, *node_blocks([NodeCommand(THEN, "echo done")])]
    assert paste("\n".join(lines), shell, cwd=tmp_path, check=True).stdout == "done\n"
    assert list(tmp_path.iterdir()) == []
