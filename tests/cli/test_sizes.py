"""`snapkit sizes`: what takes up space, how it grew, and which job versions are stored several times."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

import snapkit
from snapkit.analysis import sizes as measured

from ..conftest import oracle, path_of
from . import failed, output_of, run

MONDAY, FRIDAY = path_of("v2.0.5/monday"), path_of("v2.0.5/friday")
Open = Callable[[str], snapkit.Snapshot]


def rows(*arguments: object, **kwargs: Any) -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = json.loads(output_of("sizes", *arguments, "--json", **kwargs))
    return found


def test_sizes_by_table_equal_nomad_s() -> None:
    stats = oracle("v2.0.5/friday", "inspect")["Stats"]
    found = rows(FRIDAY)
    assert sorted((row["Count"], row["Bytes"]) for row in found) == sorted((s["Count"], s["Sum"]) for s in stats)
    assert list(found[0]) == ["Table", "Count", "Bytes", "Share"]
    assert found[0]["Table"] == "allocs"
    head, _, first, *_, last, hint = [line.split() for line in output_of("sizes", FRIDAY).splitlines() if line.strip()]
    assert head == ["Table", "Count", "Bytes", "Share"]
    assert first[:3] == ["allocs", str(found[0]["Count"]), f"{found[0]['Bytes']:,}"]
    assert last == [str(len(found)), "rows"]
    assert hint[-2:] == ["--by", "parent."]


@pytest.mark.parametrize("by", ["namespace", "job", "parent", "version", "group", "field", "object"])
def test_every_grouping_of_the_library_works(by: Any, opened: Open) -> None:
    frame = measured.sizes(opened("v2.0.5/friday"), by)
    found = rows(FRIDAY, "--by", by)
    assert [row["Bytes"] for row in found] == frame.Bytes.tolist()
    assert list(found[0]) == [
        *(name for name in frame.index.names if name),
        *frame.columns.drop("KeyText", errors="ignore"),
    ]
    assert len(rows(FRIDAY, "--by", by, "--limit", 3)) == 3
    text = output_of("sizes", FRIDAY, "--by", by, "--limit", 3)
    assert text.splitlines()[-1].startswith(f"{len(frame):,} rows")


def test_records_without_a_group_have_no_name() -> None:
    apart = [row for row in rows(FRIDAY, "--by", "version") if row["Job"] is None]
    assert [(row["Namespace"], row["Version"]) for row in apart] == [(None, None)]
    assert "nan" not in output_of("sizes", FRIDAY, "--by", "version").lower().replace("tenant", "")
    assert "<NA>" not in output_of("sizes", FRIDAY, "--by", "version")


def test_against_shows_the_growth(opened: Open) -> None:
    found = rows(FRIDAY, "--against", MONDAY)
    frame = measured.growth(opened("v2.0.5/monday"), opened("v2.0.5/friday"))
    assert [row["Growth"] for row in found] == frame.Growth.tolist()
    assert found[0]["Table"] == "allocs"
    assert sum(row["Growth"] for row in found) == opened("v2.0.5/friday").meta.size - opened("v2.0.5/monday").meta.size
    assert {row["Growth"] for row in rows(FRIDAY, "--against", FRIDAY, "--by", "field")} == {0}
    piped = rows("-", "--against", MONDAY, stdin=FRIDAY.read_bytes())
    assert piped == found


def test_duplication_lists_copies_of_job_versions(opened: Open) -> None:
    frame = measured.duplication(opened("v2.0.5/friday"))
    found = rows(FRIDAY, "--duplication")
    assert [row["Copies"] for row in found] == frame.Copies.tolist()
    assert (found[0]["Job"], found[0]["Version"]) == ("web", 2)


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["--duplication", "--against", "a"], "--duplication can't be combined with --against or --by. Remove one"),
        (["--duplication", "--by", "object"], "--duplication can't be combined with --against or --by. Remove one"),
        (["--against", "nothing.snap"], "nothing.snap"),
    ],
)
def test_mistakes_are_explained_in_one_line(arguments: list[str], message: str) -> None:
    assert message in failed(run("sizes", FRIDAY, *arguments))


def test_standard_input_can_be_used_only_once() -> None:
    assert "can be read only once" in failed(run("sizes", "-", "--against", "-"))
    assert run("sizes", FRIDAY, "--by", "planet").status == 2


def test_sizes_can_be_drawn_as_a_chart(tmp_path: Path) -> None:
    pytest.importorskip("matplotlib")
    picture = tmp_path / "sizes.svg"
    assert output_of("sizes", path_of("v2.0.5/friday"), "--by", "job", "--limit", "5", "-o", picture) == (
        f"{picture}: the 5 largest\n"
    )
    assert "shop/web" in picture.read_text()
    assert "already exists" in failed(run("sizes", path_of("v2.0.5/friday"), "-o", picture))
    assert "Remove" in failed(run("sizes", path_of("v2.0.5/friday"), "--duplication", "-o", tmp_path / "b.svg"))
    assert "Use the extension .svg" in failed(run("sizes", path_of("v2.0.5/friday"), "-o", tmp_path / "b.gif"))
