"""No answer from a directory succeeds if that directory has a newer backup than those that were read."""

import json
import os
import shutil
import warnings
from contextlib import ExitStack
from pathlib import Path

import fsspec
import pyrage
import pytest

import snapkit
from snapkit.archive.discovery import backups_in_subdirectories
from snapkit.errors import IncompleteError
from snapkit.investigate.nearby_backups import enter_nearby_backups
from snapkit.snapshot.series_arguments import SeriesWarning
from tests.cli import run
from tests.conftest import DATA
from tests.support.rewritten import rewritten

WEEK = DATA / "nightly/intrusion"


@pytest.fixture(autouse=True)
def _calm_days(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    save("monday", "d/nomad-20261109.snap")
    save("tuesday", "d/nomad-20261110.snap")


def save(day, path, change=bytes):
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    Path(path).write_bytes(change((WEEK / f"{day}.snap").read_bytes()))
    os.utime(path, (0, 0))  # The modification time proves nothing.


def encrypt(content):
    return pyrage.encrypt(content, [pyrage.x25519.Identity.generate().to_public()])


@pytest.mark.parametrize(
    "command",
    [
        "inspect d",
        "diff d d",
        "triage d",
        "search d no-such-text",
        "search d shop",
        "report d --json",
        "why shop/web d",
        "timeline d",
        "history jobs/shop/web d",
        "show d jobs",
        "who d --can management",
        "sizes d",
        "export d out.csv --table jobs",
        "inspect d/",
        "timeline ?",
    ],
)
def test_a_command_fails_after_its_answer(command):
    assert run(*command.split()).status < 2
    Path("out.csv").unlink(missing_ok=True)
    save("friday", "d/2026-12/friday.snap")
    ran = run(*command.split())
    assert (ran.status, "d/2026-12/friday.snap" in ran.out + ran.err) == (2, True)
    assert ran.out or "no-such-text" in command


NEWER = {
    "deep, with another name": lambda: save("friday", "d/2026/11/13/state"),
    "truncated": lambda: save("friday", "d/new/friday.snap", lambda content: content[:9000]),
    "encrypted": lambda: save("friday", "d/new/friday.snap.age", encrypt),
    "encrypted, with another suffix": lambda: save("friday", "d/nomad-20261113.age", encrypt),
    "both": lambda: save("friday", "d/new/nomad-20261113.age", encrypt),
    "unpacked": lambda: snapkit.unpack(WEEK / "friday.snap", "d/friday"),
}
NOT_NEWER = {
    "older": lambda: save("monday", "d/old/monday.snap"),
    "the same": lambda: save("tuesday", "d/keep/tuesday.snap"),
    "the same, unpacked": lambda: snapkit.unpack(WEEK / "tuesday.snap", "d/tuesday"),
    "a server's own": lambda: shutil.copytree(DATA / "v2.0.5/raft-snapshots", "d/raft-snapshots"),
    "empty": lambda: save("friday", "d/old/failed.snap", lambda _: b""),
    "encrypted, and older by its name": lambda: save("monday", "d/old/nomad-20261101.snap.age", encrypt),
    "an encrypted copy": lambda: save("tuesday", "d/nomad-20261110.snap.gpg", encrypt),
    "an encrypted keystore": lambda: save("monday", "d/nomad-keystore.tar.age", encrypt),
    "redacted": lambda: (Path("d/shared").mkdir(), snapkit.redact_snapshot(WEEK / "friday.snap", "d/shared/a.snap")),
}


@pytest.mark.filterwarnings("ignore::UserWarning")
@pytest.mark.parametrize("form", NEWER)
def test_a_newer_backup_counts_in_any_form(form):
    NEWER[form]()
    assert run("inspect", "d").status == 2
    with pytest.raises(IncompleteError, match="newer than"):
        snapkit.actions("d")
    try:
        backups = snapkit.Backups("d")
        assert len(backups) == 3 or not backups.triage().ok
    except snapkit.errors.SourceError:  # The newest backup can't be read.
        assert "encrypted" in form or form == "both"


@pytest.mark.parametrize("form", NOT_NEWER)
def test_other_files_stop_nothing(form):
    NOT_NEWER[form]()
    assert run("inspect", "d").status == 0


def test_a_safety_snapshot_beside_its_journal_is_no_newer_backup():
    with snapkit.serve(WEEK / "friday.snap") as cluster:
        client = snapkit.Client(cluster.address, token=cluster.token)
        plan = snapkit.plan_restore(client, "d/nomad-20261110.snap")
        Path("d/incident").mkdir()
        options = {"confirm": plan.confirmation, "journal": "d/incident/restore.jsonl", "timeout": 0}
        snapkit.apply_restore(client, plan, "d/nomad-20261110.snap", **options)
    assert run("inspect", "d").status == 0
    Path("d/incident/restore.jsonl").unlink()
    assert run("inspect", "d").status == 2


@pytest.mark.parametrize(("chosen", "only_earlier", "is_gap"), [(1, False, True), (1, True, False), (2, False, False)])
def test_a_widget_lacks_the_newer_backup_only_if_its_period_has_no_end(chosen, only_earlier, is_gap):
    save("friday", "d/2026-12/friday.snap")
    files = sorted(map(str, Path("d").glob("*.snap")))[:chosen]
    with ExitStack() as stack:
        nearby = enter_nearby_backups(stack, files, only_earlier=only_earlier)
    assert (bool(nearby.series.damaged), "d/2026-12/friday.snap" in str(nearby.notes)) == (is_gap, True)


def test_the_way_on_reads_it_or_chooses_the_top():
    save("friday", "d/2026-12/friday.snap")
    assert "pass 'd/nomad-*.snap' 'd/2026-12/*.snap' instead" in run("timeline", "d").err
    for arguments in (["d/*.snap"], ["d/nomad-*.snap", "d/2026-12/*.snap"], ["d", "d/2026-12"]):
        assert run("timeline", *arguments).status == 0


@pytest.mark.runs("always")
def test_the_search_goes_on_by_names_in_a_large_subdirectory(monkeypatch):
    monkeypatch.setattr(backups_in_subdirectories, "MAX_ENTRIES", 0)
    save("monday", "d/more/monday.snap")
    assert run("inspect", "d").status == 0
    save("friday", "d/more/friday.snap")
    assert run("inspect", "d").status == 2
    Path("d/more/friday.snap").unlink()
    monkeypatch.setattr(backups_in_subdirectories, "MAX_NAMES", 0)
    ran = run("inspect", "d")
    assert (ran.status, "Not read: d/more. The search for snapshots ends" in ran.err) == (0, True)


def test_a_newer_backup_in_a_subdirectory_of_a_bucket_counts(tmp_path):
    url, bucket = f"memory://{tmp_path.name}/", fsspec.filesystem("memory")
    try:
        for name, status in {"tuesday": 0, "old/monday": 0, "2026/12/friday": 2}.items():
            bucket.pipe(f"{url}{name}.snap", (WEEK / f"{Path(name).name}.snap").read_bytes())
            assert run("inspect", url).status == status
    finally:
        bucket.rm(url, recursive=True)


@pytest.mark.runs("always")
def test_python_does_not_prefer_the_older_state_of_a_data_directory():
    shutil.copytree(DATA / "who-did-it/server", "e/server", ignore=shutil.ignore_patterns("2-48-*"))
    shutil.copy(DATA / "who-did-it/friday.snap", "e")
    with warnings.catch_warnings(action="ignore"), pytest.raises(IncompleteError, match=r"e/friday\.snap"):
        snapkit.actions("e")


@pytest.mark.runs("always")
def test_a_recovery_asks_for_a_file_before_it_writes_and_takes_any():
    save("friday", "d/2026-12/friday.snap")
    ran = run("recover", "d", "jobs/shop/web", "--to", "files")
    assert (ran.status, "newer backup in d/2026-12/friday.snap" in ran.err, Path("files").exists()) == (2, True, False)
    refusal = pytest.raises(snapkit.SnapshotError, match="newer backup")
    with snapkit.serve("d/2026-12/friday.snap") as cluster, pytest.warns(SeriesWarning), refusal:
        snapkit.recover(snapkit.Client(cluster.address, token=cluster.token), "d", ["jobs/shop/web"])
    for number, source in enumerate(["d/*.snap", "d/2026-12/friday.snap"]):
        assert run("recover", source, "jobs/shop/web", "--to", f"files{number}").status == 0


@pytest.mark.runs("always")
def test_the_newest_backups_include_an_unreadable_file_that_may_be_newer():
    save("friday", "d/friday.snap.age", encrypt)
    save("monday", "d/nomad-20261101.snap.age", encrypt)
    with pytest.warns(SeriesWarning, match=r"^Not read: d/friday\.snap\.age\. "):
        backups = snapkit.Backups("d", newest=1)
    assert backups.files.Verdict.to_dict() == {"d/friday.snap.age": "unreadable", "d/nomad-20261110.snap": "ok"}
    assert not backups.triage().ok


def test_serve_and_fleet_list_put_a_misdated_backup_into_its_place():
    Path("e").mkdir()
    for day in ("monday", "wednesday"):
        shutil.copy(WEEK / f"{day}.snap", "e")
    rewritten(WEEK / "tuesday.snap", Path("e/tuesday.snap"), seconds_later=150 * 365 * 86_400)
    order = ["monday", "tuesday", "wednesday"]
    assert [Path(row["File"]).stem for row in json.loads(run("fleet", "list", "e", "--json").out)] == order
    with snapkit.serve("e") as cluster:
        assert ([day.name for day in cluster.days.all], cluster.days.chosen.name) == (order, "wednesday")
