"""A filter that matches nothing because of its spelling says so, and names what exists."""

import json
import os
from datetime import UTC, datetime

import pytest

from tests.conftest import path_of
from tests.support.shells import quoted

from . import failed, output_of, run

MONDAY, THURSDAY, FRIDAY = (path_of(f"v2.0.5/{day}") for day in ("monday", "thursday", "friday"))


@pytest.mark.parametrize(
    ("arguments", "note"),
    [
        (["show", FRIDAY, "jobs", "-n", "Shop"], "Namespace is never 'Shop'. Did you mean shop?"),
        (["show", THURSDAY, "allocs", "--where", "ClientStatus = 'Failed'"], "Did you mean failed?"),
        (["show", THURSDAY, "jobs", "--where", "TaskGroups.Tasks.Driver = 'Docker'"], "Choose one of: mock_driver."),
        (["timeline", MONDAY, FRIDAY, "--node", "Client1"], "There is no node Client1. Did you mean client1?"),
        (["timeline", MONDAY, FRIDAY, "--node", "clien"], "There is no node clien. Did you mean client0, "),
    ],
)
def test_a_filter_without_a_match_names_what_is_similar(arguments, note):
    ran = run(*arguments)
    assert ran.status == 0
    assert note in ran.err


def test_a_filter_that_matches_says_nothing_about_its_other_values():
    output_of("show", THURSDAY, "allocs", "--where", "ClientStatus in ('failed', 'Failed')")


def test_a_star_stands_for_all_namespaces():
    assert output_of("show", FRIDAY, "jobs", "-n", "*", "--json") == output_of("show", FRIDAY, "jobs", "--json")


def test_a_nested_number_is_not_compared_with_text():
    assert "Compare TaskGroups.Count with a number" in failed(
        run("show", THURSDAY, "jobs", "--where", "TaskGroups.Count >= '2'")
    )


def test_times_can_be_written_as_snapkit_prints_them():
    printed, iso = (
        output_of("show", FRIDAY, "jobs", "--where", f"SubmitTime > '2026-11-23{time}'", "--json")
        for time in (" 22:08:30 UTC", "T22:08:30Z")
    )
    assert printed == iso != output_of("show", FRIDAY, "jobs", "--json")


def test_a_day_as_the_end_includes_the_day():
    whole = output_of("timeline", MONDAY, FRIDAY)
    assert output_of("timeline", MONDAY, FRIDAY, "--since", "2026-11-23", "--until", "2026-11-23") == whole
    assert output_of("timeline", MONDAY, FRIDAY, "--until", "2026-11-23 UTC") == whole
    assert output_of("timeline", MONDAY, FRIDAY, "--until", "2026-11-22").startswith("0 actions")


def test_a_time_that_a_table_shows_finds_its_row():
    shown = json.loads(output_of("show", FRIDAY, "jobs", "shop/web", "--json"))["SubmitTime"] // 10**9
    time = datetime.fromtimestamp(shown, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    assert (
        json.loads(output_of("show", FRIDAY, "jobs", "--where", f"SubmitTime = '{time}'", "--json"))[0]["ID"] == "web"
    )
    assert "job shop/web" in output_of("timeline", MONDAY, FRIDAY, "--since", time, "--until", time)


def test_a_point_between_hours_and_minutes_is_no_fraction():
    assert "Invalid time" in failed(run("timeline", MONDAY, FRIDAY, "--since", "2026-11-23 22.08"))
    advice = failed(run("show", FRIDAY, "jobs", "--where", "SubmitTime > '2026-11-23 22.08'"))
    assert "Compare SubmitTime with a time, such as '2026-11-23 22:00'" in advice


def test_a_comma_is_not_ignored_in_a_duration(tmp_path):
    ran = run("fleet", "check", MONDAY, "--store", tmp_path, "--max-age", "3,5d")
    assert "3.5d" in failed(ran)


def test_a_folder_has_snapshots_under_any_name(tmp_path):
    (tmp_path / "monday.snap").write_bytes(MONDAY.read_bytes())
    (tmp_path / "FRIDAY.SNAP").write_bytes(FRIDAY.read_bytes())
    (tmp_path / "thursday.tgz").write_bytes(THURSDAY.read_bytes())
    (tmp_path / "thursday.snap.txt").write_bytes(THURSDAY.read_bytes())
    (tmp_path / "notes.txt").write_text("all fine")
    os.mkfifo(tmp_path / "pipe.snap")
    ran = run("inspect", tmp_path)
    assert f"Using the newest of 4 backups: {tmp_path / 'FRIDAY.SNAP'}" in ran.err


def test_the_command_for_a_damaged_snapshot_in_a_folder_names_the_file(tmp_path):
    (tmp_path / "monday.snap").write_bytes(MONDAY.read_bytes())
    (tmp_path / "friday.snap").write_bytes(FRIDAY.read_bytes()[:30_000])
    assert f"`snapkit verify {tmp_path}/friday.snap --salvage OUT`" in run("show", tmp_path, "jobs").err


def test_a_folder_without_rules_is_no_reason_to_find_nothing(tmp_path):
    assert "The directory contains no rules" in failed(run("triage", MONDAY, FRIDAY, "--rules", tmp_path))


def test_triage_names_the_newest_file_of_a_pattern():
    text = output_of("triage", MONDAY.parent / "[mt][ho]*.snap")
    assert f"run `snapkit {quoted(THURSDAY)}`" in text


@pytest.mark.parametrize("arguments", [["history", "jobs/shop/web"], ["timeline"], ["triage"]])
def test_a_file_name_in_the_encoding_of_an_old_windows_is_no_obstacle(arguments, tmp_path):
    file = tmp_path / os.fsdecode(b"M\xe4rz.snap")
    file.write_bytes(FRIDAY.read_bytes())
    assert json.loads(run(*arguments, MONDAY, file, "--json").out)


@pytest.mark.runs("always")
def test_a_value_that_nothing_can_be_compared_with_is_refused() -> None:
    ran = run("show", FRIDAY, "nodes", "--where", "Attributes.nomad.version > 1.9")
    assert ran.status == 2
    assert "version needs quotes" in ran.err


def test_a_list_without_a_match_gets_one_note() -> None:
    names = ", ".join(f"'job-{number}'" for number in range(100))
    assert run("show", FRIDAY, "jobs", "--where", f"ID in ({names})").err.count("ID is never") == 1
