"""`snapkit timeline`: events as text, JSON, and files for other programs."""

from __future__ import annotations

import json
import stat
from pathlib import Path
from typing import Any

import pandas as pd
import pytest

from snapkit.analysis.timeline import timeline
from tests.support.samples import archive

from ..conftest import path_of
from . import failed, output_of, run

WEEK = [path_of(f"v2.0.5/{day}") for day in ("monday", "tuesday", "wednesday", "thursday", "friday")]
THURSDAY = WEEK[3]


def told(*arguments: object, **kwargs: Any) -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = json.loads(output_of("timeline", *arguments, "--json", **kwargs))
    return found


def lines(*arguments: object) -> list[str]:
    """Return the printed lines, without rules and empty lines."""
    text = output_of("timeline", *arguments, columns=300)
    return [line.strip() for line in text.splitlines() if line.strip() and "─" not in line]


# -- text output


def test_the_text_shows_times_windows_and_events() -> None:
    wanted = (
        "--kind",
        "acl_token",
        "--kind",
        "acl_policy",
        "--since",
        "2026-11-23T22:08:50Z",
        "--until",
        "2026-11-23T22:09:09Z",
    )
    head, *rows, last = lines(*WEEK, *wanted)
    assert head.split("  ")[0] == "When (UTC)"
    assert [" ".join(row.split()) for row in rows if row.startswith("2026")] == [
        '2026-11-23 22:08:55.373 acl_token.created Token "svc-backup" was created. 137',
        "2026-11-23 22:08:54.918 to 22:08:56.439 acl_policy.changed Policy anonymous was changed. 138",
        "2026-11-23 22:09:03.553 to 22:09:04.984 acl_policy.changed Policy anonymous was changed. 150",
        '2026-11-23 22:09:03.553 to 22:09:04.984 acl_token.deleted Token "svc-backup" was deleted. 151',
    ]
    assert "ID: b11d19dc" in rows
    assert rows[-2] == "Author: unknown"
    assert "deleted after index 148 and by index 151" in rows[-1]
    assert last == "4 events"


def test_the_default_view_shows_people_s_actions() -> None:
    _, *rows, last = lines(*WEEK, "--since", "2026-11-23T22:08:50Z", "--until", "2026-11-23T22:09:00Z")
    assert [" ".join(row.split()) for row in rows if row.startswith("2026")] == [
        '2026-11-23 22:08:55 unknown Token "svc-backup" was created.',
        "2026-11-23 22:08:54 to 22:08:57 unknown Policy anonymous was changed.",
        "2026-11-23 22:08:55 svc-backup Job default/metrics-agent was registered.",
    ]
    assert "Now allowed: see and drain nodes" in rows
    assert last == "3 actions; --all includes system events"
    jobs = lines(*WEEK, "--job", "web")
    assert jobs[-1].startswith("4 actions")
    assert sum("job shop/web" in row.lower() for row in jobs) == 4


def test_a_time_with_only_one_limit_says_before_or_after() -> None:
    assert lines(THURSDAY, "--kind", "namespace.created")[1].startswith("before 2026-11-23 22:08:18.569")
    bare = path_of("v2.0.5/monday").parent / "raft-snapshots" / "2-201-1795471761094" / "state.bin"
    rows = lines(bare, "--kind", "snapshot.taken")
    assert rows[1].startswith("after 2026-11-23 22:09:1")


def test_limit_sets_the_number_of_rows_and_the_total_is_shown() -> None:
    rows = lines(THURSDAY, "--all", "--limit", 3)
    assert len(rows) == 5
    assert rows[-1].endswith(" events, the newest 3 shown (--limit 0 for all)")
    assert lines(THURSDAY, "--kind", "nothing*") == ["0 events"]


@pytest.mark.parametrize("options", [[], ["--table", "jobs"], ["--all"]], ids=str)
def test_a_shortened_timeline_has_the_newest_rows(options: list[str]) -> None:
    _, *every, _ = (row.split() for row in lines(*WEEK, *options))
    _, *newest, _ = (row.split() for row in lines(*WEEK, *options, "--limit", 2))
    assert 2 <= len(newest) < len(every)
    assert newest == every[-len(newest) :]


def test_control_characters_in_an_archive_are_not_printed(tmp_path: Path) -> None:
    target = tmp_path / "odd.snap"
    target.write_bytes(archive({"namespaces": [{"Name": "a\x1b[2Jb\nc", "CreateIndex": 5, "ModifyIndex": 5}]}))
    text = output_of("timeline", "--all", target)
    assert "\x1b" not in text
    assert "Namespace a\N{REPLACEMENT CHARACTER}[2Jb c was created" in text


def test_a_contradictory_clock_is_a_note(tmp_path: Path) -> None:
    noon = 1_795_435_200_000_000_000
    evals = [
        {"ID": f"e{index}", "CreateIndex": index, "CreateTime": noon + seconds * 10**9}
        for index, seconds in ((5, 0), (6, 10), (7, -90), (8, 20))
    ]
    target = tmp_path / "odd.snap"
    target.write_bytes(archive({"evals": evals}))
    ran = run("timeline", "--all", target)
    assert ran.status == 0
    assert ran.err.splitlines() == [
        "snapkit: note: 1 of 5 pairs of index and time contradict the rest (indexes 7 to 7, by up to 100.0 s): "
        "a server's clock was set back, or these records kept an old time"
    ]


# -- JSON and filters


def test_json_equals_the_timeline_of_the_library() -> None:
    two = WEEK[1:3]
    rows = told(*two)
    frame = timeline(*two)
    assert len(rows) == len(frame)
    assert list(rows[0]) == list(frame.columns.drop("KeyText"))
    made = next(row for row in rows if row["Kind"] == "acl_token.created" and "svc-backup" in row["Message"])
    assert made["Time"] == made["TimeEarliest"] == made["TimeLatest"] == "2026-11-23T22:08:55.373418922Z"
    assert (made["Index"], made["Table"], made["Node"]) == (137, "acl_tokens", None)
    assert len(told(THURSDAY, "--limit", 7)) == 7


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        (["--kind", "scaling.event"], {"scaling.event"}),
        (["--kind", "*.deleted", "--table", "jobs"], {"job.deleted"}),
        (["--job", "metrics-agent"], {"eval.created", "eval.changed", "job.deleted"}),
        (["--job", "metrics*", "--kind", "eval.created"], {"eval.created"}),
        (["--node", "client1", "--kind", "node"], {"node.event"}),
        (["--until", "2026-11-23T22:08:19Z", "--kind", "cluster"], {"cluster.created"}),
        (["--since", "2026-11-24"], {"acl_token.expires"}),
        (["--since", "2026-11-24 01:00+02:00"], {"acl_token.expires"}),
    ],
)
def test_options_select_events(options: list[str], expected: set[str]) -> None:
    assert {row["Kind"] for row in told(THURSDAY, *options)} == expected


def test_a_node_can_be_selected_by_its_id() -> None:
    by_name = told(THURSDAY, "--node", "client1")
    (node,) = {row["Node"] for row in by_name}
    assert told(THURSDAY, "--node", node[:8]) == by_name


def test_a_pattern_and_a_repeated_file_count_each_file_once() -> None:
    monday, tuesday = path_of("v1.8.4/monday"), path_of("v1.8.4/tuesday")
    assert told(monday.parent / "*.snap", tuesday, "--kind", "job") == told(tuesday, monday, "--kind", "job")


def test_timeline_reads_standard_input() -> None:
    piped, from_file = told("-", stdin=THURSDAY.read_bytes()), told(THURSDAY)
    assert [event["Time"] for event in piped] == [event["Time"] for event in from_file]


# -- files


@pytest.mark.parametrize("suffix", ["csv", "jsonl", "parquet"])
def test_the_suffix_selects_the_format(suffix: str, tmp_path: Path) -> None:
    target = tmp_path / f"week.{suffix}"
    assert output_of("timeline", THURSDAY, "--kind", "eval", "-o", target) == f"{target}: 50 events\n"
    assert stat.S_IMODE(target.stat().st_mode) == 0o600
    if suffix == "parquet":
        assert len(pd.read_parquet(target)) == 50
    else:
        assert len(target.read_text(encoding="utf-8").splitlines()) == 50 + (suffix == "csv")


def test_format_overrides_the_suffix_and_json_describes_the_file(tmp_path: Path) -> None:
    target = tmp_path / "events"
    written = output_of("timeline", THURSDAY, "--limit", 5, "--format", "jsonl", "--output", target, "--json")
    assert json.loads(written) == {"Path": str(target), "Events": 5}
    assert [
        set(json.loads(line)) >= {"message", "datetime", "timestamp_desc"} for line in target.read_text().splitlines()
    ] == [True] * 5


def test_an_existing_file_is_replaced_only_with_overwrite(tmp_path: Path) -> None:
    target = tmp_path / "events.csv"
    target.write_text("mine")
    assert "already exists" in failed(run("timeline", THURSDAY, "-o", target))
    assert target.read_text() == "mine"
    output_of("timeline", THURSDAY, "-o", target, "--overwrite")
    assert target.read_text().startswith('"message"')


# -- errors


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ([THURSDAY, path_of("v1.8.4/monday")], "are from different clusters"),
        ([THURSDAY, "--since", "yesterday-ish"], "Invalid time 'yesterday-ish'. Examples: 2026-"),
        ([THURSDAY, "--until", "NaT"], "Invalid time 'NaT'"),
        ([THURSDAY, "--table", "jbos"], "There is no table 'jbos'. Did you mean jobs"),
        ([THURSDAY, "--format", "csv"], "--format requires --output"),
        ([THURSDAY, "-o", "events.xlsx"], "A timeline can't be written as"),
        (["/nowhere/*.snap"], "No file matches '/nowhere/*.snap'"),
        (["/nowhere/a.snap"], "/nowhere/a.snap"),
    ],
)
def test_mistakes_are_explained_in_one_line(arguments: list[object], expected: str) -> None:
    assert expected in failed(run("timeline", *arguments))


@pytest.mark.parametrize(("name", "begins"), [("a.svg", b"<?xml"), ("a.png", b"\x89PNG")])
def test_a_timeline_can_be_drawn_as_a_picture(tmp_path: Path, name: str, begins: bytes) -> None:
    pytest.importorskip("matplotlib")
    told = output_of("timeline", path_of("v2.0.5/monday"), "--job", "web", "-o", tmp_path / name)
    assert told.startswith(f"{tmp_path / name}: ")
    assert (tmp_path / name).read_bytes().startswith(begins)
    assert "already exists" in failed(run("timeline", path_of("v2.0.5/monday"), "-o", tmp_path / name))
