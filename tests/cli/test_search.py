"""`snapkit search`: regular expressions, upper and lower case, and selected tables."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from tests.support import samples

from ..conftest import path_of
from . import failed, output_of, run

MONDAY, WEDNESDAY = path_of("v2.0.5/monday"), path_of("v2.0.5/wednesday")


def hits(*arguments: object) -> list[dict[str, Any]]:
    ran = run("search", *arguments, "--json")
    rows: list[dict[str, Any]] = json.loads(ran.out)
    assert (ran.status, ran.err) == (0 if rows else 1, "")
    return rows


def test_regular_expressions_and_ignore_case_work() -> None:
    literal = hits(WEDNESDAY, "stratum.example.invalid")
    assert len(literal) >= 5
    assert hits(WEDNESDAY, r"stratum\.\w+\.invalid", "--regex") == literal
    assert hits(WEDNESDAY, "STRATUM.EXAMPLE.INVALID", "--ignore-case") == literal
    assert hits(WEDNESDAY, r"^.*\bSTRATUM\b", "--regex", "-i") != []
    assert hits(WEDNESDAY, "STRATUM.EXAMPLE.INVALID") == []
    assert hits(WEDNESDAY, r"stratum\.\w+\.invalid") == []


def test_a_search_can_be_limited_to_tables_and_a_namespace() -> None:
    assert {row["Table"] for row in hits(WEDNESDAY, "stratum", "--table", "jobs", "--table", "allocs")} == {
        "jobs",
        "allocs",
    }
    assert {row["Key"][0] for row in hits(MONDAY, "storefront", "--namespace", "shop", "--table", "jobs")} == {"shop"}
    assert hits(MONDAY, "storefront", "--namespace", "*") == hits(MONDAY, "storefront")
    ran = run("search", MONDAY, "storefront", "--namespace", "shpo")
    assert (ran.status, ran.err) == (1, "snapkit: note: There is no namespace shpo. Did you mean shop?\n")


def test_a_search_without_hits_has_exit_status_1_as_grep() -> None:
    for more in ([], ["--regex"], ["-i"], ["--table", "csi_volumes"]):
        assert run("search", MONDAY, "nothing like that", *more) == (1, "0 rows\n", "")


def test_hits_in_payloads_are_masked_by_default() -> None:
    whole = [MONDAY, "WXYZ[", "--table", "jobs"]
    assert {row["Context"][:7] for row in hits(*whole)} == {"masked:"}
    assert all("WXYZ[" in row["Context"] for row in hits(*whole, "--reveal"))


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["(", "--regex"], "'(': The regular expression is not valid (missing )"),
        (["a*", "--regex"], "'a*': The regular expression matches the empty string. Add a literal"),
        (["", "--regex"], "The text to search for is empty"),
        (["x", "--table", "jbos"], "Did you mean jobs"),
    ],
)
def test_mistakes_are_explained_in_one_line(arguments: list[str], message: str) -> None:
    assert message in failed(run("search", MONDAY, *arguments))


def test_a_key_of_the_wrong_type_is_shown_as_text(tmp_path: Path) -> None:
    source = tmp_path / "odd.snap"
    source.write_bytes(
        samples.archive({"nodes": [{"ID": [b"\xff", 1.5], "Name": "findme"}, {"ID": 1.5, "Name": "findme"}]})
    )
    found = json.loads(output_of("search", source, "findme", "--json"))
    assert [len(hit["Key"]) for hit in found] == [1, 1]
    assert all(isinstance(hit["Key"][0], str) for hit in found)
