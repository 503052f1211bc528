"""`snapkit diff`: its exit status, its output as text, JSON and HTML, and the comparison with a live cluster."""

from __future__ import annotations

import json
import stat
from pathlib import Path
from typing import Any

import pytest

import snapkit
from tests.support.shells import quoted

from ..conftest import path_of
from . import failed, output_of, run, spawn

TUESDAY, WEDNESDAY = path_of("v2.0.5/tuesday"), path_of("v2.0.5/wednesday")


def differs(*arguments: object, **kwargs: Any) -> str:
    """Return the output of a diff that finds differences."""
    ran = run("diff", *arguments, **kwargs)
    assert (ran.status, ran.err) == (1, "")
    return ran.out


def test_diff_lists_people_s_actions_first() -> None:
    lines = differs(TUESDAY, WEDNESDAY).splitlines()
    assert lines[0].startswith(f"Users made 3 changes between {TUESDAY} and {WEDNESDAY}.")
    texts = " ".join(" ".join(lines).split())
    token, policy, job = (
        texts.index(text) for text in ('Token "svc-backup"', "Policy anonymous", "Job default/metrics-agent")
    )
    assert token < policy < job
    assert "--all" in lines[-1]


def test_diff_accepts_more_than_two_snapshots() -> None:
    days = [path_of(f"v2.0.5/{day}") for day in ("tuesday", "wednesday", "thursday")]
    lines = output_of("diff", *days).splitlines()
    assert "7 changes" in lines[0]
    assert "the same jobs, nodes, permissions and variables" in lines[1]
    assert "Job default/metrics-agent was purged." in " ".join(lines)
    assert f"snapkit triage {quoted(days[0])}" in lines[-1]


def test_diff_names_the_changes_that_left_no_difference() -> None:
    text = differs(*(path_of(f"v2.0.5/{day}") for day in ("tuesday", "wednesday", "thursday", "friday")))
    assert "Both snapshots have the same settings for policy anonymous" in text
    assert 'has token "svc-backup" or job default/metrics-agent.' in text


def test_equal_snapshots_have_exit_status_0() -> None:
    lines = output_of("diff", TUESDAY, TUESDAY).splitlines()
    assert lines[0].startswith("No changes by users"), "a rotation of root keys leaves no sign of a person"
    assert "no differences" in lines[-1]
    assert json.loads(output_of("diff", "--json", TUESDAY, TUESDAY))["same"] is True


@pytest.mark.runs("always")
def test_differences_have_exit_status_1() -> None:
    lines = differs("--all", TUESDAY, WEDNESDAY).splitlines()
    assert lines[0] == f"--- {TUESDAY}: 2026-11-23 22:08:54 UTC, index 136"
    assert lines[1] == f"+++ {WEDNESDAY}: 2026-11-23 22:09:03 UTC, index 148"
    assert "+ jobs default/metrics-agent" in lines
    assert "+ acl_tokens b11d19dc-ef33-7f21-5ff8-f259fc98a764 (svc-backup)" in lines
    start = lines.index("~ acl_policies anonymous")
    assert lines[start + 1 : start + 6] == [
        "    Rules:",
        "      @@ -1 +1,2 @@",
        '      -namespace "default" { policy = "read" }',
        '      +namespace "*" { policy = "write" }',
        '      +node { policy = "write" }',
    ]
    assert lines[-1] == "14 added, 3 changed; 13 routine updates hidden"


def test_an_unreadable_snapshot_has_exit_status_2(tmp_path: Path) -> None:
    cut = tmp_path / "cut.snap"
    cut.write_bytes(WEDNESDAY.read_bytes()[:9000])
    assert "cut.snap" in failed(run("diff", TUESDAY, cut))
    assert "No such file" in failed(run("diff", TUESDAY, tmp_path / "none.snap"))
    assert "There is no table 'jbos'. Did you mean jobs" in failed(run("diff", TUESDAY, WEDNESDAY, "--table", "jbos"))


@pytest.mark.runs("always")
@pytest.mark.parametrize(
    ("arguments", "told"),
    [
        ([TUESDAY], "Specify a second snapshot, or --live"),
        ([TUESDAY, WEDNESDAY, "--stale"], "Add --live"),
        (["-", "-"], "can be read only once"),
        ([TUESDAY, WEDNESDAY, "--json", "--format", "html"], "Use one of them"),
        ([TUESDAY, WEDNESDAY, "--summary", "--format", "html"], "Remove"),
    ],
)
def test_contradictory_options_are_refused(arguments: list[object], told: str) -> None:
    assert told in failed(run("diff", *arguments))


def test_one_snapshot_can_come_from_standard_input() -> None:
    assert "+++ a stream" in differs("--all", TUESDAY, "-", stdin=WEDNESDAY.read_bytes())


def test_json_has_all_differences() -> None:
    document = json.loads(differs("--json", TUESDAY, WEDNESDAY))
    released = ["schema", "a", "b", "same", "findings", "summary", "objects", "fields", "sources"]
    assert list(document) == [*released, "actions"]
    assert document["b"]["index"] == 148
    assert {"Table": "acl_policies", "Added": 0, "Removed": 0, "Changed": 1, "Noise": 0} in document["summary"]
    [token] = [item for item in document["objects"] if item["Table"] == "acl_tokens"]
    assert token == {
        "Table": "acl_tokens",
        "Key": ["b11d19dc-ef33-7f21-5ff8-f259fc98a764"],
        "Change": "added",
        "Name": "svc-backup",
        "Index": 137,
        "Fields": 0,
    }
    assert {row["Path"] for row in document["fields"] if row["Table"] == "acl_policies"} == {"Rules", "Hash"}


def test_summary_shows_only_the_counts() -> None:
    assert ["acl_policies", "0", "0", "1", "0"] in [
        line.split() for line in differs("--summary", TUESDAY, WEDNESDAY).splitlines()
    ]
    summary = json.loads(differs("--summary", "--json", TUESDAY, WEDNESDAY))
    assert {"Table": "acl_tokens", "Added": 1, "Removed": 0, "Changed": 0, "Noise": 0} in summary


def test_diff_can_select_tables_and_include_routine_updates() -> None:
    text = differs("--table", "acl_policies", "--table", "nodes", "--noise", TUESDAY, WEDNESDAY)
    assert "LastAllocUpdateIndex: " in text
    assert text.splitlines()[-1] == "3 changed"
    assert output_of("diff", "--table", "nodes", TUESDAY, WEDNESDAY).splitlines()[-1] == (
        "no differences; 2 routine updates hidden"
    )


@pytest.mark.runs("always", cases=1)
def test_secrets_are_masked_by_default() -> None:
    monday = path_of("v2.0.5/monday")
    assert "shop/web:1." not in differs("--all", monday, TUESDAY) + differs("--json", monday, TUESDAY)
    assert "Env.IMAGE: shop/web:1.4.2 → shop/web:1.5.0" in differs("--all", "--reveal", monday, TUESDAY)
    assert "shop/web:1." not in differs(monday, TUESDAY)
    assert ": shop/web:1.4.2 → shop/web:1.5.0" in " ".join(differs("--reveal", monday, TUESDAY).split())


def test_diff_writes_an_html_page(tmp_path: Path) -> None:
    page = tmp_path / "changes.html"
    told = differs("--format", "html", "-o", page, TUESDAY, WEDNESDAY)
    assert told == f"{page}: 14 added, 3 changed; 13 routine updates hidden\n"
    assert stat.S_IMODE(page.stat().st_mode) == 0o600
    text = page.read_text("ascii")
    assert text.startswith("<!DOCTYPE html>")
    assert "svc-backup" in text
    assert "already exists" in failed(run("diff", "--format", "html", "-o", page, TUESDAY, WEDNESDAY))
    differs("--format", "html", "-o", page, "--overwrite", TUESDAY, TUESDAY.with_name("friday.snap"))
    assert "svc-backup" not in page.read_text("ascii")


def test_diff_compares_with_a_live_cluster(monkeypatch: pytest.MonkeyPatch) -> None:
    with snapkit.serve(WEDNESDAY) as cluster:
        monkeypatch.setenv("NOMAD_ADDR", cluster.address)
        monkeypatch.setenv("NOMAD_TOKEN", cluster.token)
        text = differs("--all", TUESDAY, "--live")
        assert f"+++ {cluster.address}" in text
        assert "+ jobs default/metrics-agent" in text
        assert "no differences" in output_of("diff", WEDNESDAY, "--live", "--stale").splitlines()[-1]


def test_a_separate_process_has_the_same_exit_status() -> None:
    assert run("diff", TUESDAY, TUESDAY).status == 0
    ran = spawn("diff", TUESDAY, WEDNESDAY)
    assert (ran.status, ran.err) == (1, "")


@pytest.mark.parametrize(("options", "stream"), [([], "out"), (["--json"], "err")])
def test_the_summary_warns_of_another_cluster_and_of_the_wrong_order(options: list[str], stream: str) -> None:
    def warnings_of(a: Path, b: Path) -> str:
        return str(getattr(run("diff", "--summary", *options, a, b), stream))

    assert "warning: compare.other-cluster: " in warnings_of(path_of("v1.8.4/tuesday"), TUESDAY)
    assert "note: compare.order: " in warnings_of(WEDNESDAY, TUESDAY)
    assert "compare." not in warnings_of(TUESDAY, WEDNESDAY)


# -- more than two snapshots

THURSDAY, FRIDAY = path_of("v2.0.5/thursday"), path_of("v2.0.5/friday")


def test_json_and_html_have_the_actions_in_between() -> None:
    ran = run("diff", TUESDAY, WEDNESDAY, THURSDAY, "--json")
    document = json.loads(ran.out)
    assert ["default", "metrics-agent"] in [action["Key"] for action in document["actions"]]
    assert document["objects"] == json.loads(run("diff", TUESDAY, THURSDAY, "--json").out)["objects"]
    assert f"Only the actions also use {WEDNESDAY}" in " ".join(ran.err.split())
    assert "svc-backup&quot; was created" in run("diff", TUESDAY, WEDNESDAY, THURSDAY, "--format", "html").out


def test_a_file_that_is_not_used_is_named() -> None:
    ran = run("diff", TUESDAY, WEDNESDAY, THURSDAY, "--table", "acl_tokens")
    assert ran.status == 0
    assert f"Not used: {WEDNESDAY}" in " ".join(ran.err.split())


def test_three_files_are_sorted_and_two_are_not() -> None:
    def ends(*files: Path) -> list[str]:
        lines = run("diff", *files, "--table", "jobs").out.splitlines()
        return [str(file) for line in lines[:2] for file in files if str(file) in line]

    assert ends(THURSDAY, FRIDAY, TUESDAY) == [str(TUESDAY), str(FRIDAY)]
    assert ends(FRIDAY, TUESDAY) == [str(FRIDAY), str(TUESDAY)]


def test_each_of_two_directories_means_its_newest_snapshot(tmp_path: Path) -> None:
    for name, files in {"a": (TUESDAY, WEDNESDAY), "b": (THURSDAY, FRIDAY)}.items():
        (tmp_path / name).mkdir()
        for file in files:
            (tmp_path / name / file.name).symlink_to(file)
    first_line = run("diff", tmp_path / "a", tmp_path / "b", "--table", "jobs").out.splitlines()[0]
    assert first_line.startswith(f"--- {tmp_path}/a/wednesday.snap")
