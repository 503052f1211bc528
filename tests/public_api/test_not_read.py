"""An answer has read all that it was given, or ends with "Not read:", and following that note reads the rest.

The exception is a command for one snapshot, which says in one line that it has read the newest backup of a directory.

A new command, function or form of input is one line in `COMMANDS`, `FUNCTIONS` or `FORMS`. What was read is observed
where a state or a Raft log is parsed, so the law does not trust the output.
"""

import ast
import html
import os
import re
import shlex
import shutil
import tarfile
import uuid
import warnings
import zipfile
from functools import partial
from pathlib import Path

import fsspec
import pytest
from fsspec.implementations.memory import MemoryFileSystem

import snapkit
from snapkit.analysis.log import server_log
from snapkit.archive import reading
from snapkit.archive.discovery import backups_in_subdirectories
from snapkit.archive.model import Archive
from snapkit.errors import IncompleteError
from snapkit.snapshot.series_arguments import SeriesWarning
from tests.cli import run
from tests.conftest import DATA

DAYS = [DATA / "nightly/intrusion" / f"{day}.snap" for day in ("monday", "wednesday", "friday")]
MONDAY, WEDNESDAY, FRIDAY = DAYS
LOG = "the Raft log"


@pytest.fixture(autouse=True)
def _in_empty_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    yield
    MemoryFileSystem.store.clear()
    MemoryFileSystem.pseudo_dirs[:] = [""]


def index_of(file):
    with file.open("rb") as stream:
        return reading.read_meta(stream)["Index"]


def days(*paths):
    """Store the first days under these paths, and return their Raft indexes. A final slash means unpacked."""
    for day, path in zip(DAYS, paths, strict=False):
        if "://" in path:
            fsspec.filesystem("memory").pipe(path, day.read_bytes())
            continue
        Path(path).parent.mkdir(parents=True, exist_ok=True)
        store = snapkit.unpack if path.endswith("/") else shutil.copy
        store(day, path)
    return set(map(index_of, DAYS[: len(paths)]))


def bundles():
    with tarfile.open("all.tar", "w") as tar, zipfile.ZipFile("all.zip", "w") as zipped:
        for day in DAYS:
            tar.add(day, day.name)
            zipped.write(day, day.name)
    Path("all.snap").write_bytes(b"".join(day.read_bytes() for day in DAYS))
    return set(map(index_of, DAYS))


def server(path):
    shutil.copytree(DATA / "who-did-it/server", path)
    return {48, LOG}


def server_and_backups(path):
    backups = [DATA / "who-did-it" / name for name in ("monday.snap", "friday.snap")]
    parts = server(path)
    for backup in backups:
        shutil.copy(backup, "d")
    return parts | set(map(index_of, backups))


#: A form -> its arguments, and a function that writes it and returns its parts.
FORMS = {
    "subdirectory": ("d", lambda: days("d/1.snap", "d/old/2.snap", "d/3.snap")),
    "file": ("1.snap", lambda: days("1.snap")),
    "files": ("1.snap 2.snap 3.snap", lambda: days("1.snap", "2.snap", "3.snap")),
    "pattern": ("d/*.snap", lambda: days("d/1.snap", "d/2.snap", "d/3.snap")),
    "directory": ("d", lambda: days("d/1.snap", "d/2.snap", "d/3.snap")),
    "odd name": ('''"Bob's [old]"''', lambda: days("Bob's [old]/1.snap", "Bob's [old]/2.SNAP", "Bob's [old]/a/3.snap")),
    "deep, with other suffixes": ("d", lambda: days("d/2026/11/09/state", "d/nomad-2.tgz", "d/nomad-3.snap.20261113")),
    "directory and subdirectory": ("d d/old", lambda: days("d/1.snap", "d/old/2.snap", "d/3.snap")),
    "pattern of directories": ("d/*", lambda: days("d/a/1.snap", "d/b/2.snap", "d/b/3.snap")),
    "unpacked": ("d", lambda: days("d/monday/", "d/wednesday/", "d/friday/")),
    "unpacked beside backups": ("d", lambda: days("d/1.snap", "d/2/", "d/3.snap")),
    "bucket": ("memory://b/p/", lambda: days("memory://b/p/1.snap", "memory://b/p/old/2.snap", "memory://b/p/3.snap")),
    "tar": ("all.tar", bundles),
    "zip": ("all.zip", bundles),
    "concatenated": ("all.snap", bundles),
    "data directory": ("d", lambda: server("d/server")),
    "backups in a data directory": ("d", lambda: server_and_backups("d/server")),
    "data directory below backups": ("d", lambda: server_and_backups("d/host-1/server")),
}
#: A command, with FORM for the form and OUT for a new name -> whether a Raft log belongs to its answer.
COMMANDS = {
    "search FORM stratum": True,
    "history acl_policies/anonymous FORM": True,
    "timeline FORM": True,
    "triage FORM": True,
    "why FORM": True,
    "diff FORM": True,
    "report FORM --json": True,
    "overview FORM": False,
    "inspect FORM": False,
    "show FORM acl_tokens": False,
    "who FORM --can management": False,
    "sizes FORM": False,
    "export FORM OUT.csv --table namespaces": False,
    "case OUT.jsonl FORM namespaces default": False,
    "redact FORM OUT.snap": False,
}
FUNCTIONS = {
    "history": partial(snapkit.history, "acl_policies/anonymous"),
    "actions": snapkit.actions,
    "timeline": snapkit.timeline,
    "triage": snapkit.triage,
    "why": partial(snapkit.why, None),
    "rotation_list": snapkit.rotation_list,
    "handout": snapkit.handout,
}


@pytest.fixture
def parsed(monkeypatch):
    """Collect the Raft index of each state that gets parsed, and `LOG`."""
    seen = set()
    init, read_entries = Archive.__init__, server_log.read_entries

    def observed_init(archive, *args, **options):
        init(archive, *args, **options)
        seen.add(archive.meta.get("Index"))

    def observed_read(*args, **options):
        seen.add(LOG)
        return read_entries(*args, **options)

    monkeypatch.setattr(Archive, "__init__", observed_init)
    monkeypatch.setattr(server_log, "read_entries", observed_read)
    return seen


def notes_of_command(template, form, log=None):
    """Run a command, and return its notes. None if it refuses the form."""
    words = shlex.split(template.replace("OUT", uuid.uuid4().hex).replace("FORM", shlex.join(form)))
    ran = run(*words, *(["--log", log] if log else []))
    return None if ran.status == 2 else re.findall("^snapkit: note: (.*)", ran.err, re.MULTILINE)


def notes_of_function(function, form, **log):
    """Call a function, and return what it says of unread files: in warnings, in its error, or in its report."""
    with warnings.catch_warnings(record=True, action="always", category=SeriesWarning) as caught:
        try:
            result = function(form, **log)
            said = repr(result).replace("Not examined: ", "Not read: ") if function is snapkit.handout else ""
        except IncompleteError as error:
            said = str(error)
    return [str(warning.message) for warning in caught] + re.findall("Not read: .*", said)


def unread(notes):
    return [note for note in notes if note.startswith("Not read: ")]


def chosen_from(notes):
    """Return the number of backups in each note on the newest one."""
    return [int(found[1]) for note in notes if (found := re.match(r"Using the newest of (\d+) backups: ", note))]


def follow(note, call, form):
    """Do what a note says, and return the new notes."""
    if found := re.search(r"`(?:--log |log=)(.*)`", note):
        return call(form, log=shlex.split(found[1])[0])
    if found := re.search(r"pass (\[.*\]) instead", note):
        return call(ast.literal_eval(found[1]))
    if found := re.search(r"pass (.*) instead", note):
        return call(shlex.split(found[1]))
    if found := re.search(r"`snapkit (.*)`", note):
        return notes_of_command("FORM", shlex.split(found[1]))
    if "extract or split the file" in note:
        return notes_of_command("timeline FORM", map(str, DAYS))
    return call([re.match(r"Not read: (\S+)\. .* specify its path", note)[1]])


def check_law(call, form_name, parsed, uses_log):
    arguments, write = FORMS[form_name]
    form, parts = shlex.split(arguments), write()
    if not uses_log:
        parts.discard(LOG)
    parsed.clear()
    notes = call(form)
    older = sum(count - 1 for count in chosen_from(notes or ()))  # the backups that these notes account for
    if notes is None:  # A refusal claims nothing, but every call takes a plain directory.
        assert form_name not in ("directory", "subdirectory", "unpacked", "bucket")
    elif parts <= parsed:
        assert unread(notes) == chosen_from(notes) == []
    elif chosen_from(notes) and not unread(notes):
        assert chosen_from(notes[-1:])
        assert len(parts - parsed) == older
        assert max(parts) in parsed
    else:
        assert unread(notes[-1:])
        for note in unread(notes):
            assert note not in follow(note, call, form)
        assert len(parts - parsed) <= older


@pytest.mark.runs("ci", cases=3 * len(COMMANDS))
@pytest.mark.parametrize("command", COMMANDS)
@pytest.mark.parametrize("form", FORMS)
def test_a_command_reads_all_or_says_how(command, form, parsed):
    check_law(partial(notes_of_command, command), form, parsed, COMMANDS[command])


@pytest.mark.runs("ci", cases=3 * len(FUNCTIONS))
@pytest.mark.parametrize("function", FUNCTIONS)
@pytest.mark.parametrize("form", FORMS)
def test_a_function_reads_all_or_says_how(function, form, parsed):
    check_law(partial(notes_of_function, FUNCTIONS[function]), form, parsed, uses_log=True)


@pytest.mark.parametrize("form", ["file", "subdirectory", "bucket", "tar"])
def test_the_law_holds_for_unpack_which_takes_only_archives(form, parsed):
    check_law(partial(notes_of_command, "unpack FORM OUT"), form, parsed, uses_log=False)


def test_a_served_bundle_is_not_taken_for_all_its_backups():
    bundles()
    with pytest.warns(SeriesWarning, match="^Not read: the other backups in all.tar"):
        snapkit.serve("all.tar").close()


def test_backups_name_what_they_skip_and_their_report_names_the_older_ones():
    days("d/1.snap", "d/2/", "d/3.snap")
    with pytest.warns(SeriesWarning, match=r"^Not read: d/2/\. "), snapkit.Backups("d", newest=1) as backups:
        assert "Not read: d/1.snap." in backups.handout().to_html().partition("</header>")[0]


@pytest.mark.parametrize("form", FORMS)
def test_the_law_holds_for_one_quick_command(form, parsed):
    check_law(partial(notes_of_command, "search FORM no-such-text"), form, parsed, uses_log=True)


@pytest.mark.parametrize("form", ["unpacked", "tar"])
@pytest.mark.parametrize("function", [snapkit.leaks, snapkit.health, lambda name: snapkit.open(name).close()])
def test_a_function_for_one_snapshot_reads_the_newest_and_warns(function, form, parsed):
    argument, write = FORMS[form]
    write()
    parsed.clear()
    assert len(unread(notes_of_function(function, argument))) == 1
    assert parsed == {index_of(FRIDAY)}


@pytest.mark.parametrize("names", ["abc", "cba", "acb", "391"])
def test_of_several_unpacked_snapshots_the_newest_is_read(names):
    days(*(f"d/{name}/" for name in names))
    assert f'"Index": {index_of(FRIDAY)}' in run("inspect", "d", "--json").out
    assert snapkit.verify("d").snapshot_id == snapkit.verify(FRIDAY).snapshot_id


def test_an_unpacked_snapshot_of_unknown_age_is_not_passed_over():
    days("d/a/", "d/b/")
    Path("d/b/meta.json").write_text("{", encoding="utf-8")
    ran = run("inspect", "d")
    assert (ran.status, "d/b: The time" in ran.err) == (2, True)


@pytest.mark.parametrize("form", ["subdirectory", "data directory", "tar"])
def test_the_first_screen_of_the_report_has_the_note(form):
    argument, write = FORMS[form]
    write()
    ran = run("report", argument)
    header = html.unescape(re.sub("<[^>]+>", "", ran.out.partition("<header>")[2].partition("</header>")[0]))
    note = ran.err.splitlines()[-1].removeprefix("snapkit: note: ")
    assert note.startswith("Not read: ")
    assert note.replace("`", "") in header


def test_a_healthy_folder_gets_no_note():
    days("d/1.snap", "d/2.snap", "d/2026/3.snap")
    Path("d/latest.snap").symlink_to("2026/3.snap")
    Path("d/2026/loop").symlink_to("../..")
    for other in ("README", "logs/save.log", "@eaDir/1.snap@SynoEAStream", "consul/consul.snap", ".zfs/1.snap"):
        Path("d", other).parent.mkdir(exist_ok=True)
        Path("d", other).write_text("text", encoding="utf-8")
    assert notes_of_command("timeline FORM", ["d"]) == []


def test_a_file_that_another_argument_names_was_read():
    days("d/1.snap", "d/2.snap")
    assert notes_of_command("diff FORM", ["./d/1.snap", "d"]) == []


def test_the_log_of_another_server_is_still_named():
    server("a/server")
    server("b/server")
    [note] = unread(notes_of_command("timeline FORM", ["a", "b"], log="a"))
    assert "the Raft log in b/server/raft" in note


def test_a_backup_in_a_data_directory_below_the_backups_is_named():
    server_and_backups("d/host/server")
    shutil.move("d/monday.snap", "d/host")
    assert notes_of_command("timeline FORM", ["d"], log="d/host")[-1].startswith("Not read: d/host/monday.snap. ")


def test_a_broken_link_to_a_backup_is_named():
    days("d/1.snap")
    Path("d/old").mkdir()
    Path("d/old/2.snap").symlink_to("not-mounted/2.snap")
    ran = run("inspect", "d")
    assert (ran.status, "Not read: d/old/2.snap. It may be newer" in ran.err) == (2, True)


def test_an_open_log_counts_as_read():
    server("d/server")
    with snapkit.open_log("d") as log:
        assert notes_of_function(snapkit.actions, "d", log=log) == []


def test_the_note_precedes_an_error_that_rests_on_a_part():
    days("d/1.snap", "d/2.snap", "d/3.snap")
    *_, note, error = run("show", "d", "jobs", "default/metrics-agent").err.splitlines()
    assert note == "snapkit: note: Using the newest of 3 backups: d/3.snap"
    assert "metrics-agent" in error


def test_a_subdirectory_that_is_too_large_is_named(monkeypatch):
    days("d/old/1.snap", "d/old/2.snap", "d/3.snap")
    monkeypatch.setattr(backups_in_subdirectories, "MAX_ENTRIES", 1)
    assert notes_of_command("inspect FORM", ["d"])[-1].startswith("Not read: d/old. ")


def test_a_subdirectory_that_cannot_be_listed_is_named(monkeypatch):
    days("d/1.snap", "d/old/2.snap")
    scandir = os.scandir

    def denying(path):
        if Path(path).name == "old":
            raise PermissionError(13, "Permission denied", path)
        return scandir(path)

    monkeypatch.setattr(os, "scandir", denying)
    ran = run("inspect", "d")
    assert (ran.status, "Not read: d/old. " in ran.err) == (0, True)


def test_a_failed_walk_clears_no_subdirectory():
    days("u/", "u/old/2.snap")
    Path("u/loop").symlink_to("loop")
    ran = run("verify", "u", "--level", "archive", "--json")
    assert "u/old" in ran.out + ran.err
    assert "u/old" in "".join(notes_of_command("inspect FORM", ["u"]))


def test_exported_tables_beside_an_unpacked_snapshot_cause_no_warning():
    days("u/")
    assert run("export", "u", "u/tables", "--format", "csv", "--table", "jobs", "--table", "nodes").status == 0
    ran = run("verify", "u", "--level", "archive", "--fail-on", "warning")
    assert (ran.status, ran.err) == (0, "")


@pytest.mark.parametrize("paths", [("d/1.snap", "d/a/b/2/"), ("d/", "d/a/b/2/")])
def test_verify_ends_with_the_unpacked_snapshots_that_lie_deeper(paths):
    days(*paths)
    assert notes_of_command("verify FORM", ["d"])[-1].startswith("Not read: d/a")


@pytest.mark.parametrize("backup", ["d/1.snap", "d/", "memory://b/d/1.snap"])
def test_copies_of_the_keystore_get_no_note(backup):
    days(backup)
    folder = backup.rpartition("/")[0]
    keys = [f"{folder}/keystore/{night}/root.nks.json" for night in range(backups_in_subdirectories.MAX_ENTRIES)]
    for key in (*keys, f"{folder}/keystore-2026-11-09/root.nks.json"):
        with fsspec.open(key, "wb") as file:
            file.write(b"{}")
    assert notes_of_command("inspect FORM", [f"{folder}/"]) == []


def test_the_subdirectories_of_a_bucket_are_named():
    days("memory://b/old/1.snap", "memory://b/2.snap", "memory://b/.trash/3.snap")
    fsspec.filesystem("memory").pipe("/b/consul/consul.snap", b"x")
    for other in ("memory://b/old/", "memory://b/old/*.snap"):
        assert notes_of_command("timeline FORM", ["memory://b/", other]) == []
    [note] = notes_of_command("inspect FORM", ["memory://b/"])
    assert note.startswith("Not read: memory://b/old/. ")


@pytest.mark.parametrize("paths", [("d/1/", "d/2.snap"), ("d/",), ("d/", "d/2.snap"), ("d/1/",), ("d/1.snap",)])
def test_few_of_the_other_files_are_opened_and_each_once_for_the_note(paths, monkeypatch):
    days(*paths)
    for number in range(40):
        Path(f"d/other-{number % 4}").mkdir(exist_ok=True)
        Path(f"d/other-{number % 4}/{number}.other").touch()
    opened, open_ = [], os.open
    monkeypatch.setattr(backups_in_subdirectories, "MAX_ENTRIES", 25)
    monkeypatch.setattr(os, "open", lambda path, *args, **options: opened.append(path) or open_(path, *args, **options))
    assert "d/other-" in "".join(notes_of_command("inspect FORM", ["d"]))
    others = [str(path) for path in opened if str(path).endswith(".other")]
    walks = 2 if paths == ("d/1/",) else 1  # There, deeper backups would make the directory a series.
    assert len(set(others)) <= 25
    assert len(others) == walks * len(set(others))
