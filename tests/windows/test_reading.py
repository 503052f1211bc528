"""The commands give the same answers as on Linux, also for paths with backslashes."""

import json
import shutil
import sqlite3
import subprocess
import sys
from contextlib import closing
from difflib import unified_diff
from pathlib import Path

import duckdb
import pandas as pd
import pytest

import snapkit
from snapkit.archive.io import spool
from tests.cli import failed, output_of, run
from tests.conftest import DATA, RAFT_DIRECTORIES
from tests.golden.transcripts import STORIES, record

FRIDAY = r"backups\friday.snap"
SNAPKIT = [sys.executable, "-m", "snapkit"]


@pytest.mark.runs("ci", cases=2)
@pytest.mark.parametrize("story", STORIES, ids=lambda story: story.name)
def test_the_commands_print_their_golden_files(story):
    expected = story.golden_file.read_text(encoding="utf-8").splitlines()
    changes = unified_diff(expected, record(story).splitlines(), n=0)
    assert "\n".join(changes) == ""


@pytest.mark.parametrize("week", ["backups", "backups\\", r"backups\*.snap", r".\back*\*.SNAP"])
def test_a_directory_or_a_pattern_selects_the_whole_week(folder, week):
    assert len(snapkit.timeline(week)) == len(snapkit.timeline(sorted(Path("backups").glob("*.snap"))))
    assert run("verify", week).out.count(": OK") == 5


def test_a_printed_path_needs_no_quotes(folder):
    assert "snapkit recover backups/monday.snap " in run("why", "checkout", r"backups\*.snap").out


def test_a_wildcard_in_another_argument_names_no_files(folder):
    Path("jobs").mkdir()
    Path("jobs", "notes").touch()
    subprocess.run([*SNAPKIT, "recover", FRIDAY, "jobs/*", "--to", "out"], capture_output=True, check=False)
    expected = run("recover", FRIDAY, "jobs/*", "--to", "expected")
    assert expected.status == 0
    assert sorted(path.name for path in Path("out").iterdir()) == sorted(
        path.name for path in Path("expected").iterdir()
    )


def test_a_backup_in_keep_is_protected_and_its_cluster_has_a_name(folder):
    Path("backups", "keep").mkdir()
    shutil.move(r"backups\monday.snap", r"backups\keep")
    result = snapkit.check_backups(folder / "backups", keep={"last": 1})
    kept = {Path(decision.backup.file).name for decision in result.decisions if decision.keep}
    assert kept == {"monday.snap", "friday.snap"}
    assert [cluster.name for cluster in result.clusters] == ["backups"]


def test_deleted_backups_are_noticed_in_another_letter_case(folder):
    shutil.copytree("backups", r"Fleet\prod")
    shutil.copytree(DATA / "nightly" / "intrusion", r"Fleet\edge")
    options = ["--store", "store", "--max-age", "9999d"]
    assert run("fleet", "check", "Fleet", *options).status == 0
    assert run("fleet", "check", "FLEET", *options).status == 0
    shutil.rmtree(r"Fleet\edge")
    ran = run("fleet", "check", "fleet", *options, "--json")
    assert ran.status == 1
    assert {problem["cluster"] for problem in json.loads(ran.out)["problems"]} == {"edge"}


def test_a_snapshot_is_read_from_a_pipe(folder):
    done = subprocess.run([*SNAPKIT, "verify", "-"], input=Path(FRIDAY).read_bytes(), capture_output=True, check=False)
    assert (done.returncode, done.stderr) == (0, b"")


def test_a_large_state_is_read_from_a_temporary_file(folder, monkeypatch):
    with snapkit.open(FRIDAY) as in_memory:
        expected = in_memory.allocs.index.tolist()
    monkeypatch.setattr(spool, "IN_MEMORY", 1000)
    with snapkit.open(FRIDAY) as on_disk:
        assert on_disk.allocs.index.tolist() == expected


def test_verify_does_not_claim_to_have_checked_the_permissions(folder):
    report = snapkit.verify(FRIDAY)
    assert report.ok
    assert "archive.mode" not in report.checks


@pytest.mark.parametrize("directory", ["who-did-it/server", *RAFT_DIRECTORIES])
def test_the_files_of_a_server_verify(directory):
    assert snapkit.verify(DATA / directory).ok


def test_each_export_has_all_rows(folder):
    with snapkit.open(FRIDAY) as snapshot:
        count = len(snapshot.allocs)
    for name in ("a.csv", "a.jsonl", "a.parquet", "a.sqlite", "a.duckdb"):
        assert run("export", FRIDAY, name, "--table", "allocs").status == 0
    assert run("export", FRIDAY, "tables").status == 0
    assert len(pd.read_csv("a.csv")) == count
    assert len(pd.read_parquet("a.parquet")) == len(pd.read_parquet(r"tables\allocs.parquet")) == count
    assert Path("a.jsonl").read_bytes().count(b"}\n") == count
    for connection in (sqlite3.connect("a.sqlite"), duckdb.connect("a.duckdb")):
        with closing(connection):
            assert connection.execute("SELECT count(*) FROM allocs").fetchone() == (count,)
    assert list(folder.glob(".snapkit-*")) == []


def test_a_timeline_is_exported_with_utc_times(folder):
    assert run("timeline", "backups", "-o", "events.csv").status == 0
    exported = pd.to_datetime(pd.read_csv("events.csv")["Time"]).dropna()
    assert exported.tolist() == snapkit.timeline("backups")["Time"].dropna().tolist()


def test_the_report_names_its_files_without_their_directory(folder):
    run("report", folder / "backups", "-o", "report.html")
    page = Path("report.html").read_text(encoding="utf-8")
    assert ">friday<" in page
    assert "checkout-db" in page


def test_a_redacted_copy_verifies(folder):
    assert run("redact", FRIDAY, "copy.snap").status == 0
    assert snapkit.verify("copy.snap").ok


def test_workers_read_backups(folder):
    answer = json.loads(output_of("fleet", "list", "backups", "--workers", "2", "--json"))
    assert len(answer) == 5


def test_a_file_that_another_program_has_open_stays_whole(folder):
    Path("jobs.csv").write_text("old")
    with Path("jobs.csv").open():
        message = failed(run("export", FRIDAY, "jobs.csv", "--table", "jobs", "--overwrite"))
    assert "jobs.csv" in message
    assert "close it" in message
    assert Path("jobs.csv").read_text() == "old"
    assert list(folder.glob(".snapkit-*")) == []
