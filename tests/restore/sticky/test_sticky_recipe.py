"""The script that keeps sticky data. A directory stands for each node."""

import fcntl
import json
import os
import re
import shutil
import subprocess
import sys
import uuid
from contextlib import ExitStack
from dataclasses import replace

import pytest

from snapkit.restore.sticky.disk_commands import HEADER, PASTED_FILE, NodeCommand, node_blocks, to_paste
from snapkit.restore.sticky.script import StickyScript
from tests.support.shells import each_shell, paste

pytestmark = [
    pytest.mark.skipif(sys.platform != "linux", reason="the commands for the nodes need GNU coreutils"),
    pytest.mark.skipif(not shutil.which("jq"), reason="jq is not installed"),
]

NOW = "web 1"
THEN = "it's $(touch wrong)"
OLD = "old; id"
PROGRAMS = {
    "ssh": 'echo "${1%%@*} ${2%% *}" >>logins; cd "./${1#*@}" && exec sh -c "${2#sudo -n }"',
    "nomad": 'if [ "$2" = api ]; then cat listed; else cat "$3/state.db"; fi',
    "snapkit": 'cat "$2"',
}
JOB = {"Type": "service", "TaskGroups": [{"Name": "g", "EphemeralDisk": {"Sticky": True}}]}
REPLICA = {"Namespace": "default", "Name": "db.g[0]", "TaskGroup": "g", "Job": JOB}
REPLICA |= {"DesiredStatus": "run", "ClientStatus": "running"}


class Site:
    """A cluster whose `db` has moved since the backup."""

    def __init__(self, folder, then=THEN):
        self.folder = folder
        for name, program in PROGRAMS.items():
            self.install(name, program)
        self.clients = {NOW: {}, then: {}}
        self.without_agent = set()
        self.old = self.add(then, OLD, "dead", 1)
        self.listed = [self.add(NOW, "new", "running", 5)]
        self.write("last night", [self.old])
        self.script = StickyScript("last night", "0" * 64, [NOW, then], False, folder / "restore.jsonl")

    def install(self, name, program):
        (self.folder / name).write_text(f"#!/bin/sh\n{program}\n")
        (self.folder / name).chmod(0o755)

    def set_free_space(self, kib):
        self.install("df", f"echo Filesystem 1024-blocks Used Available Capacity; echo my disk 9999 1 {kib} 63% /")

    def write(self, name, value):
        (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
        (self.folder / name).write_text(json.dumps(value))

    def add(self, node, name, state, created, **fields):
        """Add an allocation whose files have its name."""
        alloc = REPLICA | {"ID": name, "NodeName": node, "CreateTime": created} | fields
        self.clients[node][name] = {"Alloc": alloc, "Tasks": {"t": {"RemoteState": state and {"State": state}}}}
        for part in "alloc/data", "my task/local":
            self.write(f"{node}/data/alloc/{name}/{part}/rows", name)
        return alloc

    def path(self, node, name):
        return self.folder / node / "data/alloc" / name

    def move_allocations(self, node):
        """Give a client an `alloc_dir`, and return it."""
        return self.path(node, "").rename(self.folder / "big disk")

    def note_path(self, node, name, path):
        self.clients[node][name]["Tasks"]["t"]["LocalState"] = {"TaskHandle": {"Config": {"AllocDir": str(path)}}}

    def rows(self, node, pattern):
        return [json.loads(file.read_text()) for file in self.path(node, "").glob(f"{pattern}/*/*/rows")]

    def restore(self):
        self.listed = [self.old]
        self.path(NOW, "new").unlink()
        del self.clients[NOW]["new"]

    def run(self, *arguments, status=0, **variables):
        self.write("listed", self.listed)
        for node, allocations in self.clients.items():
            self.write(f"{node}/data/client/state.db", {"Allocations": allocations})
        environment = os.environ | {"PATH": f"{self.folder}:{os.environ['PATH']}", "DATA_DIR": "data"} | variables
        command = ["bash", self.script.write(), *arguments]
        with ExitStack() as stack:
            for node in self.clients.keys() - self.without_agent:
                database = stack.enter_context((self.folder / node / "data/client/state.db").open())
                fcntl.flock(database, fcntl.LOCK_EX)
            done = subprocess.run(
                command, cwd=self.folder, env=environment, capture_output=True, text=True, check=False
            )
        assert done.returncode == status, done
        return done.stdout + done.stderr

    @property
    def targets(self):
        return {disk.source: disk.target for disk in self.script.listed()}


@pytest.fixture
def site(tmp_path):
    return Site(tmp_path)


@pytest.mark.essential
def test_a_disk_reaches_its_node_whatever_the_names_are_and_nothing_is_deleted(site):
    site.run("save", SSH_USER="admin")
    site.restore()
    site.run("save")
    assert f"{OLD}.old." in site.run("put-back")
    site.run("put-back")
    assert site.rows(THEN, OLD) == site.rows(NOW, "new.keep") == ["new", "new"]
    assert site.rows(THEN, "*.old.*") == [OLD, OLD]
    assert set((site.folder / "logins").read_text().splitlines()) == {"admin sudo"}
    assert list(site.folder.rglob("wrong")) == []


@pytest.mark.essential
def test_the_disk_that_runs_wins_over_a_canary_and_over_a_task_without_state(site):
    site.add(THEN, "collected", None, 2)
    site.add(THEN, "canary", "running", 9)
    site.run("save")
    assert site.targets == {"new": OLD, "collected": "", "canary": ""}


def test_a_second_save_follows_a_reschedule(site):
    site.run("save")
    site.add(NOW, "new", "dead", 5)
    site.add(THEN, "newer", "running", 6)
    site.run("save")
    assert site.targets == {"newer": OLD, "new": ""}


def test_nothing_of_an_earlier_restore_passes_for_this_save(site):
    marker = site.path(THEN, f"{OLD}/alloc/data/.snapkit_new_{OLD}")
    marker.touch()
    site.write(f"{NOW}/data/alloc/new.keep/alloc/data/rows", "stale")
    site.run("save")
    assert (site.rows(NOW, "new.keep"), site.rows(NOW, "new.old.*")) == (["new", "new"], ["stale"])
    assert not marker.exists()


@pytest.mark.essential
def test_no_data_is_put_back_before_the_restore_or_under_a_running_task(site):
    site.run("save")
    assert "not restored yet" in site.run("put-back", status=1)
    site.restore()
    site.add(THEN, OLD, "running", 1)
    assert "already runs" in site.run("put-back", status=1)
    assert site.rows(THEN, "*") == [OLD, OLD]


def test_a_failed_transfer_leaves_the_target_as_it_was(site):
    site.run("save")
    site.restore()
    shutil.rmtree(site.path(NOW, "new.keep/alloc/data"))
    assert "has no alloc/data" in site.run("put-back", status=1)
    assert [path.name for path in site.path(THEN, "").iterdir()] == [OLD]


@pytest.mark.slow
def test_a_copy_within_one_node_stays_there_and_shares_no_file_with_the_saved_disk(tmp_path):
    site = Site(tmp_path, then=NOW)
    site.path(NOW, "new/my task").chmod(0o751)
    site.run("save")
    site.restore()
    site.install("ssh", f"({PROGRAMS['ssh']}) >sent; status=$?; tee -a all-sent <sent; exit $status")
    site.install("tar", "exit 1")
    shutil.rmtree(site.path(NOW, OLD))
    site.run("put-back")
    assert "rows" not in (site.folder / "all-sent").read_text()
    assert (site.rows(NOW, OLD), site.path(NOW, f"{OLD}/my task").stat().st_mode & 0o777) == (["new", "new"], 0o751)
    site.write(f"{NOW}/data/alloc/{OLD}/alloc/data/rows", "written later")
    assert site.rows(NOW, "new.keep") == ["new", "new"]


@pytest.mark.essential(cases=1)
@pytest.mark.parametrize("then", [NOW, THEN], ids=["one node", "two nodes"])
def test_a_copy_that_lacks_an_unreadable_file_is_not_put_in_place(tmp_path, then):
    site = Site(tmp_path, then)
    site.run("save")
    site.restore()
    tar, cp = shutil.which("tar"), shutil.which("cp")
    site.install("tar", f'case "$*" in *-cf*) {tar} --exclude=rows "$@"; exit 2;; esac; exec {tar} "$@"')
    site.install("cp", f'{cp} "$@" && case "$*" in *.new) rm ../*.new/alloc/data/rows; exit 1;; esac')
    assert "NOT COPIED" in site.run("put-back", status=1)
    assert (site.rows(then, OLD), site.rows(NOW, "new.keep")) == ([OLD, OLD], ["new", "new"])
    assert [*site.folder.rglob(".snapkit_*"), *site.folder.rglob("*.new")] == []


@pytest.mark.essential
def test_a_save_keeps_all_disks_and_then_fails_if_their_target_lacks_room_for_their_sum(site):
    second = {"Name": "db.g[1]"}
    site.write("last night", [site.old, site.add(THEN, "old 2", "dead", 1, **second)])
    site.add(NOW, "new 2", "running", 5, **second)
    site.add(NOW, "no target", "running", 5, Name="db.g[2]")
    site.install("du", r"printf '1\tpart\n3072\ttotal\n'")
    site.set_free_space(5120)
    output = site.run("save", status=1)
    assert re.findall(r"NOT ENOUGH ROOM on (.*): needs (\d+) MiB, has (\d+) MiB", output) == [(THEN, "6", "5")]
    assert site.targets == {"new": OLD, "new 2": "old 2", "no target": ""}
    assert site.script.has_finished_save(), "lack of room blocks no upload"
    assert all(site.path(NOW, source).is_symlink() for source in site.targets)
    site.set_free_space(6144)
    site.run("save")


@pytest.mark.parametrize("program", ["du", "df"])
def test_a_failed_measurement_is_only_a_note(site, program):
    site.set_free_space(0)
    site.install(program, "exit 1")
    assert "could not be measured" in site.run("save")
    assert site.path(NOW, "new").is_symlink()


@pytest.mark.essential
def test_a_cancel_undoes_the_save_but_not_after_an_upload(site):
    site.run("save")
    before_upload = site.listed
    site.listed = [site.old]
    site.run("cancel", status=1)
    assert site.path(NOW, "new").is_symlink()
    site.listed = before_upload
    site.run("cancel")
    assert (site.rows(NOW, "*"), site.path(NOW, "new").is_symlink(), site.targets) == (["new", "new"], False, {})


def test_what_the_script_of_version_0_9_0_has_saved_holds_nothing_back_and_can_be_put_back(site):
    site.path(NOW, "new").rename(site.path(NOW, "new.keep"))
    (site.folder / "sticky-disks-00000000.tsv").write_text(f"default\tdb.g[0]\t{NOW}\tnew\t{THEN}\t{OLD}\n")
    site.listed = [site.old]
    assert site.targets == {}
    site.run("put-back")
    assert site.rows(THEN, OLD) == ["new", "new"]


def test_a_list_left_by_an_earlier_restore_gives_no_disk_to_an_allocation_that_runs(site):
    (site.folder / "sticky-disks-00000000.tsv").write_text(f"default\tdb.g[0]\t{NOW}\tnew\t{THEN}\t{OLD}\n")
    del site.clients[NOW]["new"]
    site.add(THEN, OLD, "running", 1)
    site.run("save")
    assert site.targets == {"new": ""}


def test_a_node_that_cannot_be_read_is_an_error_and_the_others_are_saved(site):
    assert "NOT READ: gone" in site.run("save", "gone", status=1)
    assert site.path(NOW, "new").is_symlink()


@pytest.mark.essential
def test_a_save_is_finished_only_while_its_last_run_has_reached_each_node(site):
    def is_finished_after(*arguments, status=0):
        site.run(*arguments, status=status)
        return site.script.has_finished_save()

    assert not is_finished_after("save", "gone", status=1)
    assert is_finished_after("save")
    site.without_agent = {THEN}
    assert not is_finished_after("save")
    site.without_agent = set()
    assert is_finished_after("save")
    assert not is_finished_after("cancel")


def test_a_cancel_that_fails_halfway_leaves_no_finished_save(site):
    site.listed.append(site.add(THEN, "other", "running", 5, Name="db.g[1]"))
    site.run("save")
    site.install("ssh", f'[ "${{1#*@}}" != "{NOW}" ] && {{ {PROGRAMS["ssh"]}; }}')
    site.run("cancel", status=1)
    assert (site.path(THEN, "other").is_symlink(), site.script.has_finished_save()) == (False, False)


@pytest.mark.parametrize("missing", ["last night", f"{NOW}/data/alloc"], ids=["backup", "node"])
def test_a_save_that_failed_does_not_look_like_one_without_disks(site, missing):
    (site.folder / missing).rename(site.folder / "elsewhere")
    site.run("save", status=1)
    assert "NOT FOUND" in site.run("put-back", status=1)


@pytest.mark.slow
@pytest.mark.parametrize("has_new_servers", [False, True])
def test_a_running_allocation_without_a_directory_is_an_error_until_a_link_leads_to_it(site, has_new_servers):
    site.script = replace(site.script, has_new_servers=has_new_servers)
    alloc_dir = site.move_allocations(NOW)
    assert "alloc_dir" in site.run("save", status=1)
    site.path(NOW, "").mkdir()
    output = site.run("save", status=1)
    assert (f"NOT FOUND: db.g[0] on {NOW}" in output, "no further" in output) == (True, False)

    site.path(NOW, "").rmdir()
    site.path(NOW, "").symlink_to(alloc_dir)
    site.run("save")
    assert (alloc_dir / "new").is_symlink()
    site.restore()
    site.run("put-back")
    assert site.rows(THEN, OLD) == ["new", "new"]


@pytest.mark.parametrize("state", ["running", "dead"])
def test_a_stale_copy_does_not_pass_for_the_directory_that_the_client_has_noted(site, state):
    site.add(NOW, "new", state, 5)
    alloc_dir = site.move_allocations(NOW)
    shutil.copytree(alloc_dir, site.path(NOW, ""))
    site.note_path(NOW, "new", alloc_dir / "new")
    assert str(alloc_dir / "new") in site.run("save", status=1)
    assert list(site.folder.rglob("*.keep")) == []


@pytest.mark.parametrize("state", [None, "dead"], ids=["collected", "deleted by hand"])
def test_an_allocation_that_has_ended_needs_no_directory(site, state):
    site.add(THEN, OLD, state, 1)
    if state:
        site.note_path(THEN, OLD, site.path(THEN, OLD))
    shutil.rmtree(site.path(THEN, OLD))
    site.run("save")
    assert site.targets == {"new": OLD}


def test_without_the_state_of_a_client_only_an_open_log_shows_that_a_listed_allocation_runs(site):
    name = str(uuid.uuid4())  # All processes of this machine are searched for it.
    site.script = replace(site.script, nodes=[NOW])
    site.listed = [site.add(NOW, name, "running", 5)]
    site.install("nomad", '[ "$2" = api ] && cat listed')
    site.write(f"{NOW}/data/client/client-id", "id")
    alloc_dir = site.move_allocations(NOW)
    site.path(NOW, "").mkdir()
    (alloc_dir / name / "alloc/logs").mkdir()
    with (alloc_dir / name / "alloc/logs/t.stdout.0").open("w"):
        assert "NOT FOUND" in site.run("save", status=1)
    assert "no further" in site.run("save")


def test_a_database_that_no_agent_uses_does_not_show_that_there_is_nothing_to_save(site):
    site.clients[NOW] = {}
    site.without_agent = {NOW}
    output = site.run("save")
    assert (re.findall(r"WARNING: .* on (.*?)\.", output), "no further" in output) == ([NOW], False)


@pytest.mark.parametrize("name", ["raft.db", "wal/wal-meta.db"])
def test_a_save_beside_a_disabled_client_is_finished_only_while_the_server_runs(site, name):
    site.without_agent = {NOW}
    log = site.folder / NOW / "data/server/raft" / name
    log.parent.mkdir(parents=True)
    with log.open("w") as file:
        assert ("WARNING" in site.run("save"), site.script.has_finished_save()) == (True, False)
        fcntl.flock(file, fcntl.LOCK_EX)
        assert ("WARNING" in site.run("save"), site.script.has_finished_save()) == (False, True)


@each_shell
def test_a_paste_writes_the_script(shell, site):
    paste("\n".join(to_paste(site.script.lines())), shell, cwd=site.folder, check=True)
    assert (site.folder / PASTED_FILE).read_text().splitlines() == site.script.lines()


@each_shell
def test_the_captions_between_the_commands_do_nothing(shell, tmp_path):
    lines = [HEADER, *node_blocks([NodeCommand(THEN, "echo done")])]
    assert paste("\n".join(lines), shell, cwd=tmp_path, check=True).stdout == "done\n"
    assert list(tmp_path.iterdir()) == []


def test_an_error_of_nomad_has_a_line_of_its_own(site):
    site.run("save")
    site.install("nomad", "printf 'Permission denied'")
    assert "  Permission denied" in site.run("put-back", status=1).splitlines()
