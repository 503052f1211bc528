"""What else a folder of backups has stops nobody, and each advice in the notes works."""

import os
import re
import shlex
import shutil
import warnings
from datetime import UTC, datetime, timedelta
from pathlib import Path

import fsspec
import pytest

import snapkit
from snapkit.archive.discovery import backups_in_subdirectories
from tests.cli import run
from tests.support import nights

NOW = datetime.now(UTC)
STAGING = {"servers": "z", "cluster": "22222222-2222-4222-8222-222222222222"}
CLONE = {"servers": "z"}


@pytest.fixture(autouse=True)
def _own_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture(params=["disk", "bucket"])
def top(request, tmp_path):
    if request.param == "disk":
        yield "d"
        return
    yield f"memory://{tmp_path.name}"
    fsspec.filesystem("memory").rm(tmp_path.name, recursive=True)


def save(folder, *days_ago, hours=0, **options):
    """Save a backup for each of these nights, and return the name of the last."""
    for days in days_ago:
        taken = NOW - timedelta(days=days, hours=5 - hours)
        number = 20 - days
        nights.write_night(Path("new"), nights.night(number, taken=taken, index=100 * number + hours, **options))
        name = f"{folder}/nomad-{taken:%Y%m%dT%H%M%SZ}.snap"
        write(name, Path("new").read_bytes())
    return name


def write(name, content=b"a line of a log\n"):
    with fsspec.open(name, "wb") as file:
        file.write(content)


def close(monkeypatch, name):
    scandir = os.scandir

    def denying(path):
        if Path(path).name == name:
            raise PermissionError(13, "Permission denied", path)
        return scandir(path)

    monkeypatch.setattr(os, "scandir", denying)


@pytest.mark.runs("always")
@pytest.mark.parametrize(
    ("days_ago", "options", "is_newer"),
    [
        pytest.param((5, 4, 3), STAGING, False, id="another cluster"),
        pytest.param((3,), STAGING, False, id="its first night"),
        pytest.param((4, 3, 2, 1, 0), STAGING, False, id="saved more often"),
        pytest.param((5, 4, 3), CLONE, False, id="a clone"),
        pytest.param((3,), {}, True, id="the same servers"),
        pytest.param((3,), CLONE, True, id="rebuilt servers"),
        pytest.param((4, 3, 2, 1), CLONE, True, id="rebuilt servers that overlapped"),
        pytest.param((2, 1), STAGING, True, id="rebuilt without a backup"),
    ],
)
def test_a_subdirectory_is_newer_unless_it_is_of_another_cluster(top, days_ago, options, is_newer):
    save(top, 6, 5, 4, 3)
    save(f"{top}/more", *days_ago, hours=1, **options)
    ran = run("triage", f"{top}/")
    assert (ran.status, f"{top}/more/" in ran.out + ran.err) == (2 if is_newer else 0, True)


@pytest.mark.parametrize(("options", "advice"), [(CLONE, "To read all, pass"), (STAGING, "specify their directory")])
def test_the_advice_joins_newer_servers_only_if_they_have_the_cluster_id(options, advice):
    save("d", 6, 5)
    newest = save("d/new", 3, 2, **options)
    assert re.search(f"Not read: {newest}. It is newer .*{advice}", run("timeline", "d").err)


def test_each_reader_takes_the_top_beside_another_cluster():
    newest = save("d", 3, 2, 1)
    save("d/staging", 3, 2, 1, hours=1, **STAGING)
    for command in (
        "overview d",
        "timeline d",
        "history jobs/default/web d",
        "report d --json",
        "recover d jobs/default/web --to out",
    ):
        assert run(*command.split()).status == 0, command
    with pytest.warns(UserWarning, match="d/staging/.* from other servers"), snapkit.Backups("d") as backups:
        assert (len(backups), backups[-1].meta.source, backups.triage().ok) == (3, newest, True)


def test_the_advice_to_read_all_spares_another_cluster(top):
    save(top, 3, 2)
    save(f"{top}/2026-01", 9, 8)
    save(f"{top}/2026-02", 6, 5)
    save(f"{top}/staging", 3, 2, hours=1, **STAGING)
    notes = run("timeline", f"{top}/").err
    assert re.search(r"Not read: \S*/staging/.*To read them, specify their directory", notes)
    assert run("timeline", f"{top}/staging/").status == 0
    patterns = shlex.split(re.search("To read all, pass (.*) instead", notes)[1])
    assert run("timeline", *patterns).status == 0
    with snapkit.Backups(patterns) as backups:
        assert len(backups) == 6


def test_a_closed_subdirectory_gets_only_a_note(monkeypatch):
    save("d", 2, 1)
    write("d/private/notes.txt")
    close(monkeypatch, "private")
    for command in ("triage d", "overview d", "recover d jobs/default/web --to out"):
        ran = run(*command.split())
        assert (ran.status, "Not read: d/private. " in ran.err) == (0, True), command


def test_the_index_of_a_nas_is_no_cluster_without_a_backup():
    save("d/prod", 1, 0)
    Path("d/@eaDir/@tmp").mkdir(parents=True)
    assert run("fleet", "check", "d", "--max-age", "26h").status == 0


def test_monthly_subdirectories_are_one_series(top):
    save(f"{top}/2026/11", 5, 4)
    newest = save(f"{top}/2026/12", 3, 2)
    write(f"{top}/README.txt")
    assert f"Using the newest of 4 backups: {newest}" in run("inspect", f"{top}/").err
    ran = run("timeline", f"{top}/")
    assert (ran.status, ran.err, ran.out) == (0, "", run("timeline", f"{top}/*/*/*.snap").out)
    assert run("recover", f"{top}/", "jobs/default/web", "--to", "out").status == 0
    with warnings.catch_warnings(action="error"):
        assert len(snapkit.triage(f"{top}/").snapshots) == 4


def test_the_last_month_is_read_although_the_search_ends_before_it(monkeypatch):
    save("d/2026-11", 5, 4)
    newest = Path(save("d/2026-12", 3))
    newest = newest.rename(newest.with_suffix(".tgz"))
    monkeypatch.setattr(backups_in_subdirectories, "MAX_ENTRIES", 2)
    assert run("inspect", "d").err == f"snapkit: note: Using the newest of 3 backups: {newest}\n"


@pytest.mark.parametrize(("folder", "status"), [("2026-12", 2), ("private", 0)])
def test_a_closed_month_is_an_error_unlike_other_closed_folders(monkeypatch, folder, status):
    save("d/2026-11", 5, 4)
    write(f"d/{folder}/notes.txt")
    close(monkeypatch, folder)
    ran = run("triage", "d")
    assert (ran.status, f"d/{folder}" in ran.err) == (status, True)


@pytest.mark.runs("always")
@pytest.mark.parametrize("options", [STAGING, CLONE], ids=["another cluster", "a clone"])
def test_no_cluster_is_chosen_among_subdirectories(top, options):
    save(f"{top}/prod", 3, 2)
    save(f"{top}/staging", 3, 2, hours=1, **options)
    ran = run("overview", f"{top}/")
    assert (ran.status, ran.out, "are from different clusters. Specify the subdirectory" in ran.err) == (2, "", True)


@pytest.mark.runs("always")
def test_an_output_does_not_replace_a_backup_in_a_subdirectory():
    file = save("d/2026-11", 5, 4)
    shutil.copy(file, "before")
    save("d/2026-12", 3)
    for command in (["report", "d", "-o", file], ["redact", "d", file], ["diff", "d", "-o", file]):
        assert run(*command, "--overwrite").status == 2
        assert Path(file).read_bytes() == Path("before").read_bytes()
