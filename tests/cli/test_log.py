"""`snapkit log`: who wrote what, as text, JSON and Timesketch file, and as a permanent audit log."""

from __future__ import annotations

import json
import signal
import subprocess
from pathlib import Path
from typing import Any

import pytest

from snapkit._internal.raftlog.entries import read_entries, write_entries
from tests._internal.raftlog.disks import unpacked
from tests._internal.raftlog.servers import data_directory, snapshot_path, tokens

from . import command, environment, failed, output_of, run

SERVER = data_directory("v2.0.5")


def rows(*arguments: object) -> list[dict[str, Any]]:
    parsed: list[dict[str, Any]] = json.loads(output_of("log", *arguments, "--json"))
    return parsed


def test_the_text_shows_times_authors_and_changes() -> None:
    first, *table, count, last = [line for line in output_of("log", SERVER, columns=300).splitlines() if line.strip()]
    assert first == "This log contains entries 1 to 207, from 2026-12-17 06:53:37 to 2026-12-17 06:56:01 UTC."
    shown = [" ".join(line.split()) for line in table]
    assert "2026-12-17 06:54:15 157 svc-backup changed policy anonymous" in shown
    assert '2026-12-17 06:53:57 110 Bootstrap Token scaled group "cache" of job shop/web to 5' in shown
    assert 'Message: "warm caches"' in shown
    assert count == "52 writes"
    assert "not of access" in last


def test_options_select_writes() -> None:
    assert {row["Index"] for row in rows(SERVER, "--token", "svc-backup")} == {157, 158, 162, 164}
    assert {row["Token"] for row in rows(SERVER, "--token", rows(SERVER)[1]["Accessor"][:8])} == {"Bootstrap Token"}
    assert {row["Key"][0] for row in rows(SERVER, "--namespace", "payments")} == {"payments"}
    assert [
        row["Index"] for row in rows(SERVER, "--since", "2026-12-17T06:54:24", "--until", "2026-12-17 06:54:25")
    ] == [
        *(162, 164, 165, 166),
    ]
    assert len(rows(SERVER, "--all")) > 207


def test_a_snapshot_provides_names_of_deleted_tokens() -> None:
    monday = snapshot_path("v1.8.4", "monday")
    assert 'deleted token "ops dashboard"' in output_of("log", data_directory("v1.8.4"), monday, columns=300)


def test_a_single_entry_is_complete_and_masked() -> None:
    entry = json.loads(output_of("log", SERVER, "--entry", 156))
    assert entry["CommandType"] == "ACLTokenUpsertRequestType"
    assert entry["Body"]["Tokens"][0]["SecretID"].startswith("masked:")
    revealed = json.loads(output_of("log", SERVER, "--entry", 156, "--reveal"))
    assert revealed["Body"]["Tokens"][0]["SecretID"] in tokens("v2.0.5")
    assert "The log has no entry 999. It has the entries 1 to 207." in failed(run("log", SERVER, "--entry", 999))


def test_the_output_file_has_the_fields_of_timesketch(tmp_path: Path) -> None:
    output_of("log", SERVER, "-o", tmp_path / "log.jsonl")
    lines = [json.loads(line) for line in (tmp_path / "log.jsonl").read_text().splitlines()]
    (line,) = (line for line in lines if line["Index"] == 158)
    assert line["message"] == "svc-backup registered default/metrics-agent, version 0"
    assert line["datetime"] == "2026-12-17T06:54:15.877616+00:00"
    assert line["timestamp_desc"] == "Event Time"


@pytest.mark.parametrize(
    ("disk", "expected"), [("1.9.7-restored", "A snapshot was restored"), ("1.11.3-raised", "raised the index")]
)
def test_append_names_a_restore_once(disk: str, expected: str, tmp_path: Path) -> None:
    server, audit = unpacked(disk, tmp_path / "disk"), tmp_path / "audit.jsonl"
    assert expected in run("log", server, "--append", audit).err
    again = run("log", server, "--append", audit)
    assert (again.status, again.err) == (0, "")
    assert expected in run("log", server).err


def test_append_names_a_gap_once_although_no_user_has_written_since(tmp_path: Path) -> None:
    audit, log = tmp_path / "audit.jsonl", tmp_path / "raft.db"
    entries = read_entries(SERVER).entries
    written = {row["Index"] for row in rows(SERVER)}
    later = next(entry for entry in entries[100:] if entry.index not in written)
    write_entries(log, (*entries[:60], later))
    assert "are missing." in run("log", log, "--append", audit).err
    assert run("log", log, "--append", audit).err == ""


def test_append_names_entries_that_are_missing_since_the_last_run(tmp_path: Path) -> None:
    audit, log = tmp_path / "audit.jsonl", tmp_path / "raft.db"
    entries = read_entries(SERVER).entries
    write_entries(log, entries[:60])
    output_of("log", log, "--append", audit)
    log.unlink()
    write_entries(log, entries[:60] + entries[100:])
    assert "Entries 61 to 100 are missing." in run("log", log, "--append", audit).err


def test_append_reports_gaps_in_its_exit_status(tmp_path: Path) -> None:
    audit, log = tmp_path / "audit.jsonl", tmp_path / "raft.db"
    entries = read_entries(SERVER).entries
    write_entries(log, entries[:60])
    assert "audit.jsonl: 27 writes added" in output_of("log", log, "--append", audit)
    log.unlink()
    write_entries(log, entries[100:])
    result = run("log", log, "--append", audit)
    assert result.status == 1
    assert "Nomad compacted entries 61 to 100 before this run. Run it more often." in result.err
    shown = run("log", audit, "--token", "svc-backup", "--json")
    assert "Entries 61 to 100 are missing." in shown.err
    assert [row["Index"] for row in json.loads(shown.out)] == [157, 158, 162, 164]
    assert "require a Raft log. Specify a server's data directory." in failed(run("log", audit, "--entry", 157))


def test_follow_shows_new_writes(tmp_path: Path) -> None:
    log, newer = tmp_path / "raft.db", tmp_path / "newer.db"
    entries = read_entries(SERVER).entries
    write_entries(log, entries[:100])
    write_entries(newer, entries)
    with subprocess.Popen(
        command("log", log, "--follow"), stdout=subprocess.PIPE, text=True, env=environment()
    ) as process:
        assert process.stdout is not None
        shown = ""
        for line in process.stdout:
            shown += line
            if "not of access" in line:
                newer.replace(log)
            if "purged job payments/payments" in line:
                break
        process.send_signal(signal.SIGINT)
        process.wait(10)
    assert "changed policy anonymous" in shown


def test_a_folder_without_a_log_is_explained(tmp_path: Path) -> None:
    assert "Specify a Nomad server's data directory" in failed(run("log", tmp_path))


def test_a_timeline_of_events_has_the_authors_from_the_log() -> None:
    saved = snapshot_path("v2.0.5", "friday")
    events = json.loads(output_of("timeline", saved, "--log", SERVER, "--json"))
    by_intruder = [event["Action"] for event in events if event["Author"] == "svc-backup"]
    assert by_intruder == ["changed", "registered", "purged", "changed"]
