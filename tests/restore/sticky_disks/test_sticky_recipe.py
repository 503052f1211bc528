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

from snapkit.restore.sticky_disks.disk_commands import HEADER, PASTED_FILE, NodeCommand, node_blocks, to_paste
from snapkit.restore.sticky_disks.disk_list import SavedDisk, read_list
from snapkit.restore.sticky_disks.script import StickyScript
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
    "nomad": 'case $2$3 in api/v1/allocation/*) cat restored;; api*) cat listed;; *) cat "$3/state.db";; esac',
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
        self.set_restored_tasks({"Name": "my task"})
        self.script = StickyScript("last night", "0" * 64, [NOW, then], False, folder / "restore.jsonl")

    def install(self, name, program):
        (self.folder / name).write_text(f"#!/bin/sh\n{program}\n")
        (self.folder / name).chmod(0o755)

    def set_restored_tasks(self, *tasks):
        self.write("restored", {"TaskGroup": "g", "Job": {"TaskGroups": [{"Name": "g", "Tasks": tasks}]}})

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

    def call(self, node, *arguments, status=0, stdin=b"", data_dir="data"):
        """Call one of the functions for the nodes. That is much quicker than a whole command."""
        functions = "\n".join(self.script.lines()).split("END_OF_FUNCTIONS")[1].removeprefix("'")
        self.write(f"{node}/data/client/state.db", {})
        command = ["sh", "-c", functions, "sh", data_dir, *arguments]
        done = subprocess.run(command, cwd=self.folder / node, input=stdin, capture_output=True, check=False)
        assert done.returncode == status, done
        return done.stdout

    def save_quickly(self, then=THEN, target=OLD):
        """Leave what `save` would. A `put-back` then waits for no task."""
        self.call(NOW, "keep", "new")
        self.script.assign([SavedDisk("default", "db.g[0]", NOW, "new", then, target)])
        path = self.script.write()
        path.write_text(path.read_text().replace("stop_timeout=300", "stop_timeout=0"))

    @property
    def targets(self):
        return {disk.source: disk.target for disk in self.script.listed()}


@pytest.fixture
def site(tmp_path):
    return Site(tmp_path)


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


@pytest.mark.runs("always")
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


def test_no_data_is_put_back_before_the_restore_or_under_a_running_task(site):
    site.run("save")
    assert "not restored yet" in site.run("put-back", status=1)
    site.restore()
    site.add(THEN, OLD, "running", 1)
    assert "already runs" in site.run("put-back", status=1)
    assert site.rows(THEN, "*") == [OLD, OLD]


def test_a_renamed_task_gets_its_files_back_and_no_task_is_guessed(site):
    site.write(f"{NOW}/data/alloc/new/sidecar/local/rows", "sidecar")
    site.path(NOW, "new/without files/local").mkdir(parents=True)
    site.set_restored_tasks({"Name": THEN}, {"Name": "cleanup", "Lifecycle": {"Hook": "poststop"}})
    site.save_quickly()
    site.restore()
    assert f"restored tasks ({THEN}) get the files of my task, sidecar" in site.run("put-back", status=1)
    assert site.rows(THEN, OLD) == [OLD, OLD]

    site.set_restored_tasks({"Name": THEN}, {"Name": "sidecar"}, {"Name": "cleanup", "Lifecycle": {"Hook": "poststop"}})
    site.run("put-back")
    assert site.path(THEN, f"{OLD}/{THEN}/local/rows").read_text() == '"new"'
    assert site.path(NOW, "new.keep/my task/local/rows").exists()


def test_the_files_of_a_task_that_is_newer_than_the_backup_are_named(site):
    site.write(f"{NOW}/data/alloc/new/sidecar/local/rows", "sidecar")
    site.save_quickly()
    site.restore()
    assert "WARNING: no restored task is named sidecar" in site.run("put-back")


def test_a_failed_transfer_leaves_the_target_as_it_was(site):
    site.run("save")
    site.restore()
    shutil.rmtree(site.path(NOW, "new.keep/alloc/data"))
    assert "has no alloc/data" in site.run("put-back", status=1)
    assert [path.name for path in site.path(THEN, "").iterdir()] == [OLD]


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


def test_a_cancel_undoes_the_save_but_not_after_an_upload(site):
    site.run("save")
    before_upload = site.listed
    site.listed = [site.old]
    site.run("cancel", status=1)
    assert site.path(NOW, "new").is_symlink()
    site.listed = before_upload
    site.run("cancel")
    assert (site.rows(NOW, "*"), site.path(NOW, "new").is_symlink(), site.targets) == (["new", "new"], False, {})


def test_put_back_names_a_link_that_the_client_has_left(site):
    site.run("save")
    site.add(NOW, "new", "dead", 5)
    site.listed.append(site.old)
    assert f"alloc/new on {NOW} is still a link" in site.run("put-back")
    site.restore()
    assert "still a link" not in site.run("put-back")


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


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("missing", ["last night", f"{NOW}/data/alloc"], ids=["backup", "node"])
def test_a_save_that_failed_does_not_look_like_one_without_disks(site, missing):
    (site.folder / missing).rename(site.folder / "elsewhere")
    site.run("save", status=1)
    assert "NOT FOUND" in site.run("put-back", status=1)


@pytest.mark.runs("ci", cases=1)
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


@pytest.mark.runs("always", cases=1)
@each_shell
def test_a_paste_writes_the_script(shell, site):
    paste("\n".join(to_paste(site.script.lines())), shell, cwd=site.folder, check=True)
    assert (site.folder / PASTED_FILE).read_text().splitlines() == site.script.lines()


@pytest.mark.runs("always", cases=1)
@each_shell
def test_the_captions_between_the_commands_do_nothing(shell, tmp_path):
    lines = [HEADER, *node_blocks([NodeCommand(THEN, "echo done")])]
    assert paste("\n".join(lines), shell, cwd=tmp_path, check=True).stdout == "done\n"
    assert list(tmp_path.iterdir()) == []


def test_an_error_of_nomad_has_a_line_of_its_own(site):
    site.run("save")
    site.install("nomad", "printf 'Permission denied'")
    assert "  Permission denied" in site.run("put-back", status=1).splitlines()


# -- single steps


@pytest.mark.runs("always")
def test_a_node_keeps_each_earlier_copy_and_calls_no_deleted_disk_saved(site):
    site.write(f"{NOW}/data/alloc/new.keep/alloc/data/rows", "earlier")
    site.call(NOW, "keep", "new")
    site.call(NOW, "keep", "new")
    assert (site.rows(NOW, "new"), site.rows(NOW, "new.old.*")) == (["new", "new"], ["earlier"])
    assert site.path(NOW, "new/snapkit-saved").exists()
    site.call(NOW, "keep", "deleted", status=9)
    site.write(f"{NOW}/data/alloc/moved.keep/t/local/rows", "without alloc/data")
    site.call(NOW, "pack", "moved", status=9)
    site.call(NOW, "unkeep", "moved")
    assert b"moved" not in site.call(NOW, "disks")
    shutil.rmtree(site.path(NOW, "moved.keep"))
    site.call(NOW, "unkeep", "new")
    assert (site.rows(NOW, "new"), site.path(NOW, "new/snapkit-saved").exists()) == (["new", "new"], False)


@pytest.mark.runs("always")
def test_a_marker_follows_no_link_and_counts_only_in_each_part(site):
    site.call(NOW, "mark", "new", ".snapkit_earlier")
    site.call(NOW, "mark", "new", ".snapkit_a")
    site.call(NOW, "is_marked", "new", ".snapkit_a")
    site.call(NOW, "is_marked", "new", ".snapkit_earlier", status=1)
    local = site.path(NOW, "new/my task/local")
    shutil.rmtree(local)
    site.call(NOW, "is_marked", "new", ".snapkit_a", status=1)
    local.symlink_to(site.folder)
    site.call(NOW, "mark", "new", ".snapkit_a", status=9)
    assert list(site.folder.glob(".snapkit_*")) == []


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("node", [NOW, THEN], ids=["one node", "two nodes"])
def test_a_copy_keeps_its_permissions_and_has_nothing_in_common_with_another(site, node):
    site.path(NOW, "new/my task").chmod(0o750)
    site.path(NOW, "new/alloc/data/rows").chmod(0o666)
    site.call(NOW, "keep", "new")
    site.write(f"{node}/data/alloc/target.new/unfinished/local/rows", "stale")
    if node == NOW:
        site.call(node, "copy_here", "new", "target")
    else:
        site.call(node, "unpack", "target", stdin=site.call(NOW, "pack", "new"))
        assert site.path(node, "target.new").stat().st_mode & 0o777 == 0o700
    site.call(node, "swap_in", "target", ".snapkit_a")
    modes = [site.path(node, f"target/{name}").stat().st_mode & 0o777 for name in ("my task", "alloc/data/rows")]
    assert (site.rows(node, "target*"), modes) == (["new", "new"], [0o750, 0o666])
    site.write(f"{node}/data/alloc/target/alloc/data/rows", "written later")
    assert site.rows(NOW, "new.keep") == ["new", "new"]


@pytest.mark.runs("always")
def test_a_node_reports_a_directory_that_is_elsewhere_and_a_state_that_nobody_uses(site):
    name = str(uuid.uuid4())  # All processes of this machine are searched for it.
    (site.folder / name / "alloc/logs").mkdir(parents=True)
    lines = f"new\tended\t{site.folder}\ngone\trunning\n{name}\tlisted\ncollected\tended\n"
    with (site.folder / name / "alloc/logs/t.stdout.0").open("w"):
        reported = site.call(NOW, "misplaced", stdin=lines.encode()).decode()
    assert re.findall(r"(.*)\t", reported) == ["new", "gone", name]
    site.write(f"{NOW}/data/server/raft/raft.db", "")
    assert site.call(NOW, "unused_state")


@pytest.mark.runs("always")
def test_a_node_stops_at_its_first_error_and_in_a_directory_without_a_client(site, monkeypatch):
    site.call(NOW, "disks", data_dir="data/alloc/new", status=9)
    site.write(f"{NOW}/data/alloc/new.new/alloc/data/rows", "copy")
    site.install("mv", "exit 1")
    monkeypatch.setenv("PATH", str(site.folder), prepend=":")
    site.call(NOW, "swap_in", "new", ".snapkit_a", status=1)
    assert site.rows(NOW, "new.new") == ["copy"]


@pytest.mark.runs("always")
def test_a_node_leaves_no_copy_of_its_state(site, monkeypatch):
    (site.folder / "tmp").mkdir()
    monkeypatch.setenv("TMPDIR", str(site.folder / "tmp"))
    monkeypatch.setenv("PATH", str(site.folder), prepend=":")
    assert (site.call(NOW, "client_state"), list((site.folder / "tmp").iterdir())) == (b"{}", [])


@pytest.mark.parametrize(
    "obstacle",
    ["source runs", "source is unlisted", "target starts", "target is replaced", "target is stopped", "read fails"],
)
def test_no_copy_is_put_in_place_unless_it_is_final_and_its_target_still_waits(site, obstacle):
    site.save_quickly()
    site.listed.append(site.old)
    if obstacle == "source is unlisted":  # Its client has no state for it, but has not deleted the link yet.
        site.listed, site.clients[NOW] = [site.old], {}
    elif obstacle != "source runs":
        site.restore()
    site.write("started", {"Allocations": {OLD: {"Tasks": {"t": {"RemoteState": {"State": "running"}}}}}})
    site.write("replaced", [site.old | {"NextAllocation": "next"}])
    site.write("stopped", [site.old | {"DesiredStatus": "stop"}])
    after_tar = {
        "target starts": "*-xpf*) cp ../../../started ../client/state.db",
        "target is replaced": "*-xpf*) cp ../../../replaced ../../../listed",
        "target is stopped": "*-xpf*) cp ../../../stopped ../../../listed",
        "read fails": "*-cf*) exit 2",
    }
    site.install("tar", f'{shutil.which("tar")} "$@" && case "$*" in {after_tar.get(obstacle, "*)")};; esac')
    site.run("put-back", status=1)
    assert site.rows(THEN, "*") == [OLD, OLD]


def test_a_disk_that_its_client_never_removed_is_not_copied_onto_itself(site):
    site.save_quickly(NOW, "new")
    site.listed, restored = [], site.listed
    site.run("put-back", status=1)
    site.listed = restored
    site.run("put-back")
    assert site.path(NOW, "new.keep/alloc/data/.snapkit_new_new").exists()


@pytest.mark.parametrize("case", ["old servers", "new servers", "no response", "restored target"])
def test_a_cancel_keeps_the_link_unless_the_servers_list_its_allocation(site, case):
    site.script = replace(site.script, has_new_servers=case != "old servers")
    site.save_quickly(*((THEN, OLD) if case == "restored target" else ("", "")))
    listings = {"no response": "Permission denied", "new servers": [site.old | {"NodeName": NOW}]}
    site.listed = listings.get(case, [site.old])
    site.run("cancel", status=1)
    assert (site.path(NOW, "new").is_symlink(), list(site.targets)) == (True, ["new"])


def test_a_cancel_that_cannot_reach_a_node_keeps_the_list_but_not_as_finished(site):
    site.save_quickly()
    site.install("ssh", "exit 255")
    site.run("cancel", status=1)
    assert (site.targets, site.script.has_finished_save()) == ({"new": OLD}, False)


def test_a_user_name_is_no_option_of_ssh_and_no_list_of_allocations_is_left(site):
    site.save_quickly()
    (site.folder / "tmp").mkdir()
    site.run("cancel", status=1, SSH_USER="-v", TMPDIR=str(site.folder / "tmp"))
    assert [*site.folder.glob("logins"), *site.folder.glob("tmp/*")] == []


def test_a_save_removes_old_markers_and_fails_for_a_disk_that_it_cannot_keep(site):
    marker = site.path(THEN, f"{OLD}/alloc/data/.snapkit_new_{OLD}")
    marker.touch()
    site.install("mv", "exit 1")
    site.run("save", status=1)
    assert (marker.exists(), site.script.has_finished_save()) == (False, False)


def test_a_later_save_gives_each_replica_its_own_newest_disk_and_forgets_no_copy(site):
    group = {"Name": "g", "EphemeralDisk": {"Migrate": True}}
    system = {"Name": "logs.g[0]", "Job": {"Type": "system", "TaskGroups": [group]}}
    backup = [site.old, site.add(THEN, "runs", "running", 1, Name="db.g[1]")]
    for number, node in enumerate((NOW, THEN)):
        backup.append(REPLICA | system | {"ID": f"old {number}", "NodeID": node, "NodeName": node})
        site.add(node, f"logs {number}", "running", 5, NodeID=node, **system)
    site.write("last night", backup)
    site.add(NOW, "ended", "dead", 3)
    shutil.rmtree(site.path(NOW, "ended"))
    earlier = {"forgotten": OLD, "stale": "runs", "ended": ""}
    site.script.assign([SavedDisk("default", "db", NOW, old, new and THEN, new) for old, new in earlier.items()])
    site.add(NOW, "no target", "dead", 2, Name="gone.g[0]")
    site.without_agent = {THEN}
    site.run("save")
    without_target = dict.fromkeys(["forgotten", "stale", "ended", "no target"], "")
    targets = {disk.source: disk.target for disk in read_list(site.script.lists()[0])}
    assert targets == {"new": OLD, "logs 0": "old 0", "logs 1": "old 1"} | without_target
    assert not site.script.has_finished_save(), "no agent uses one of the directories"


def test_new_servers_do_not_stand_in_for_a_client_whose_state_is_unreadable(site):
    site.script = replace(site.script, nodes=[NOW], has_new_servers=True)
    site.install("nomad", '[ "$2" = api ] && echo []')
    site.write(f"{NOW}/data/client/client-id", "id")
    site.run("save", status=1)
    assert not site.script.has_finished_save()


def test_without_the_state_of_its_client_an_open_log_holds_the_copy_back(site):
    name = str(uuid.uuid4())
    site.old = site.add(THEN, name, "running", 1)
    site.save_quickly(THEN, name)
    site.restore()
    site.install("nomad", '[ "$2" = api ] && cat listed')
    site.path(THEN, f"{name}/alloc/logs").mkdir()
    with site.path(THEN, f"{name}/alloc/logs/t.stdout.0").open("w"):
        site.run("put-back", status=1)
    assert site.rows(THEN, name) == [name, name]


def test_the_copy_on_another_node_of_a_system_job_does_not_count(site):
    site.save_quickly()
    site.restore()
    site.listed = [each | {"JobType": "system"} for each in (site.add(NOW, "other", "running", 1), site.old)]
    site.call(NOW, "mark", "other", f".snapkit_new_{OLD}")
    site.run("put-back")
    assert site.rows(THEN, OLD) == ["new", "new"]


@pytest.mark.runs("always")
@pytest.mark.parametrize("suffix", ["", ".done"])
def test_the_list_of_an_earlier_version_replaces_no_newer_one(site, suffix):
    (site.folder / "sticky-disks-00000000.tsv").write_text(f"default\tdb.g[0]\t{NOW}\tnew\t{THEN}\t{OLD}\n")
    (site.folder / f"sticky-disks-00000000.v2.tsv{suffix}").touch()
    site.run("put-back")
    assert site.targets == {}


def test_no_disk_is_renamed_if_the_list_cannot_name_it(site):
    site.script = replace(site.script, nodes=[NOW])
    site.install("cp", f'case "$2" in *.tsv) exit 1;; esac; exec {shutil.which("cp")} "$@"')
    site.run("save", status=1)
    assert not site.path(NOW, "new").is_symlink()


@pytest.mark.parametrize("response", ["", "{}", "Permission denied"])
def test_an_http_error_is_not_a_node_without_allocations(response, tmp_path):
    """Old releases ask the servers for a node's allocations. `nomad operator api` exits with 0 after any status."""
    site = Site(tmp_path)
    site.script = replace(site.script, has_new_servers=False)
    for node in site.clients:
        site.write(f"{node}/data/client/client-id", "id")
    site.install(
        "nomad", f'case "$2 $3" in "api /v1/node/"*) printf %s "{response}";; api*) cat listed;; *) false;; esac'
    )
    assert "READ" in site.run("save", status=1)
