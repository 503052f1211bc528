"""Values in another letter case or with spaces around them, and names that look like options."""

from __future__ import annotations

import errno
import shlex
from datetime import UTC, datetime

import pytest

from snapkit._internal.typed_times import moment_of
from snapkit.errors import SnapshotError
from snapkit.investigate.fleet.retention import parse_rule
from tests.cli import run
from tests.conftest import path_of
from tests.support import samples

MONDAY = path_of("v2.0.5/monday")


@pytest.mark.parametrize(
    "text",
    [
        "2026-12-07t09:35:08z",
        " 2026-12-07 09:35:08 utc ",
        "2026-12-07 10:35:08 +0100 CET",
        "2026-12-07 03:35:08.000 -0600 CST m=+0.01",
        "Mon Dec  7 09:35:08 UTC 2026",
        "Mon Dec  7 10:35:08 AM CET 2026",
        "Mon 07 Dec 2026 04:35:08 AM EST",
        "Mon, 07 Dec 2026 10:35:08 +0100",
    ],
)
def test_a_time_as_people_and_programs_write_it(text):
    assert moment_of(text) == datetime(2026, 12, 7, 9, 35, 8, tzinfo=UTC)


@pytest.mark.parametrize("text", ["Mon Dec  7 09:35:08 CST 2026", "07/12/2026", "2026-12-07 CET", ""])
def test_an_ambiguous_time_is_refused(text):
    with pytest.raises(SnapshotError, match="Invalid time"):
        moment_of(text)


def test_now_and_a_retention_rule_in_any_case():
    assert moment_of(" NOW ") is not None
    assert parse_rule(" Daily=14, MONTHLY = 12") == {"daily": 14, "monthly": 12}


def test_evidence_that_was_saved_as_utf16_is_checked_and_not_appended_to(tmp_path):
    log = tmp_path / "evidence.jsonl"
    assert run("verify", MONDAY, "--evidence", log).status == 0
    saved = log.read_text().replace("\n", "\r\n").encode("utf-16")
    log.write_bytes(saved)
    assert "intact; newest entry 1" in run("verify", "--check-evidence", log).out
    refused = run("verify", MONDAY, "--evidence", log)
    assert (refused.status, "UTF-16" in refused.err, log.read_bytes()) == (2, True, saved)


def test_a_choice_in_any_case():
    assert (
        run("verify", path_of("v2.0.5/friday"), "--fail-on", " NOTE ", "--format= Json", "--target", " V2.0.5").status
        == 1
    )


def test_an_export_to_a_folder_on_a_full_disk_names_the_place(tmp_path, monkeypatch):
    def full(*arguments, **options):
        raise OSError(errno.ENOSPC, "Error writing bytes to file")

    monkeypatch.setattr("pyarrow.parquet.ParquetWriter.write_table", full)
    ran = run("export", MONDAY, tmp_path / "out", "--table", "jobs")
    assert (ran.status, list(tmp_path.iterdir())) == (2, [])
    assert f"{tmp_path}: The file can't be written (No space left on device)" in ran.err


@pytest.mark.parametrize("name", ["--reveal", "-json"])
def test_the_command_that_the_overview_suggests_takes_a_name_as_a_name(name, tmp_path):
    job = samples.struct("Job", Namespace="default", ID=name, Type="service", Status="pending", ParentID="", Stop=False)
    (tmp_path / "b.snap").write_bytes(samples.archive({"jobs": [job]}))
    command = run("overview", tmp_path / "b.snap").out.partition("Details: snapkit ")[2].splitlines()[0]
    assert command.endswith(f" -- jobs default {name}")
    shown = run(*shlex.split(command))
    assert (shown.status, name in shown.out) == (0, True), shown.err
