"""The overview of a state with very many runs, failed jobs or evaluations, or with very many bytes."""

from __future__ import annotations

import html
import json
import shlex
from pathlib import Path
from typing import Any

import pyrage
import pytest

import snapkit
from snapkit.investigate.overview import bloat
from snapkit.investigate.overview.overview import JOB_ROWS, RISK_ROWS, Overview
from tests.cli import output_of, run
from tests.conftest import path_of
from tests.support import samples

Record = dict[str, Any]
MANUAL = "docs/on-call.md#the-state-is-too-large"


def job(name: str, type_: str = "service", **fields: Any) -> Record:
    return {"Namespace": "shop", "ID": name, "Type": type_, "TaskGroups": [{"Name": "main", "Count": 1}]} | fields


def alloc(name: str, status: str, number: int = 0) -> Record:
    place = {"Namespace": "shop", "JobID": name, "TaskGroup": "main", "NodeID": "n1"}
    return place | {"ID": f"{name}-{number}", "ClientStatus": status, "DesiredStatus": "run"}


def evals(count: int, name: str, trigger: str = "node-update", status: str = "pending") -> list[Record]:
    """Return evaluations. A `{}` in the name of the job stands for a different number in each."""
    shared = {"Namespace": "shop", "Status": status, "TriggeredBy": trigger}
    return [shared | {"ID": f"{name}-{trigger}-{i}", "JobID": name.format(i)} for i in range(count)]


def overview_of(**tables: list[Record]) -> Overview:
    return snapkit.cluster_overview(samples.archive({"nodes": [{"ID": "n1", "Status": "ready"}], **tables}))


def names(result: Overview) -> list[str]:
    return [row.link[2] for row in result.parts[0]._first_rows]


@pytest.mark.parametrize(("word", "block"), [("dispatch", "ParameterizedJob"), ("periodic", "Periodic")])
def test_failed_runs_follow_the_jobs_that_need_attention(word: str, block: str) -> None:
    runs = [job(f"encode/{word}-{i}", "batch", ParentID="encode", Status="dead") for i in range(30)]
    web = job("web", TaskGroups=[{"Name": "main", "Count": 2}])
    parent = job("encode", "batch", **{block: {"Enabled": True, "Spec": "@daily"}})
    allocs = [alloc("web", "running"), alloc("web", "failed", 1), *(alloc(each["ID"], "failed") for each in runs)]
    result = overview_of(jobs=[parent, web, *runs], allocs=allocs)
    assert set(names(result)[:2]) == {"web", "encode"}
    assert len(names(result)) == JOB_ROWS
    assert result.worst_job == ("shop", names(result)[0])
    assert result.to_json()["worst_job"] == f"shop/{names(result)[0]}"
    assert f"snapkit.why('shop/{names(result)[0]}', FILE)" in html.unescape(result.to_html())
    assert "Why?" in result.to_html(links=True)


def test_a_failed_run_precedes_healthy_jobs_and_a_healthy_run_follows_them() -> None:
    runs = [job(f"a/dispatch-{i}", "batch", ParentID="a") for i in range(30)]
    jobs = [job("a", "batch", ParameterizedJob={}), job("web"), *runs]
    allocs = [alloc(each["ID"], "running") for each in jobs[1:-1]]
    result = overview_of(jobs=jobs, allocs=[*allocs, alloc("a/dispatch-29", "failed")])
    assert names(result)[:3] == ["a/dispatch-29", "web", "a"]


@pytest.mark.parametrize("count", [JOB_ROWS + 5, RISK_ROWS + 7])
def test_no_job_that_needs_attention_is_left_out_silently(count: int, tmp_path: Path) -> None:
    path = tmp_path / "a.snap"
    path.write_bytes(samples.archive({"jobs": [job(f"app-{i}") for i in range(count)]}))
    assert len(json.loads(output_of(path, "--json"))["parts"][0]["rows"]) == count
    for shown in (output_of(path), snapkit.cluster_overview(path).to_html()):
        assert sum(f"shop/app-{i} " in shown.replace("<", " ") for i in range(count)) == min(count, RISK_ROWS)
        assert ("7 more jobs need attention." in shown) == (count > RISK_ROWS)


@pytest.mark.parametrize(
    ("records", "sources"),
    [
        (evals(1000, "agent"), "All belong to job shop/agent. All were triggered by node-update"),
        (
            evals(990, "encode/dispatch-{}", "job-register") + evals(10, "web"),
            "Of these, 990 belong to runs of job shop/encode. 990 were triggered by job-register",
        ),
        (
            evals(500, "agent") + evals(450, "web", "alloc-failure") + evals(50, "db"),
            "Of these, 500 belong to job shop/agent and 450 to job shop/web. "
            "550 were triggered by node-update and 450 by alloc-failure",
        ),
        (
            evals(998, "app-{}") + evals(2, "web"),
            "They belong to 999 jobs, none of which has more than 2. All were triggered by node-update",
        ),
    ],
)
@pytest.mark.parametrize("status", ["pending", "blocked"])
def test_it_names_the_jobs_and_triggers_of_a_backlog(records: list[Record], sources: str, status: str) -> None:
    result = overview_of(evals=[each | {"Status": status} for each in records] + evals(2000, "old", status="complete"))
    fact = result.to_json()["facts"][f"{status.title()} evaluations"]
    assert fact.startswith("1,000")
    assert fact.endswith(f". {sources}")
    assert result.to_json()["is_bloated"]
    assert MANUAL in result.to_html()
    assert "eval delete" not in result.to_html() + result.to_text()


def test_a_small_backlog_is_no_bloat_but_a_pause_is_named() -> None:
    records = evals(999, "web") + evals(999, "db", status="blocked")
    result = overview_of(evals=records, scheduler_config=[{"PauseEvalBroker": True}])
    assert not result.is_bloated
    assert result.facts[-1] == ("Pending evaluations", "999, the oldest for 0 s. The eval broker is paused")
    assert "sizes" not in result.to_html() + output_of(path_of("v2.0.5/monday"))


@pytest.mark.parametrize("name", ["it's big.snap.age", "-big.snap.age"])
def test_the_commands_for_a_large_encrypted_state_work(name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(bloat, "LARGE_STATE", 1_000)
    monkeypatch.chdir(tmp_path)
    identity = pyrage.x25519.Identity.generate()
    Path("my key").write_text(f"{identity}\n", encoding="utf-8")
    Path(name).write_bytes(pyrage.encrypt(path_of("v2.0.5/monday").read_bytes(), [identity.to_public()]))
    printed = output_of("overview", "--identity", "my key", "--", name)
    assert "of which table allocs has" in printed
    assert MANUAL in printed
    lines = [line.removeprefix("Details:").strip() for line in printed.splitlines()]
    commands = [shlex.split(line)[1:] for line in lines if line.startswith("snapkit ")]
    assert [words[0] for words in commands] == ["show", "why", "sizes"]
    assert [run(*words).status for words in commands] == [0, 1, 0]


def test_no_suggested_command_waits_for_standard_input() -> None:
    assert "snapkit show FILE jobs" in output_of("overview", "-", stdin=path_of("v2.0.5/monday").read_bytes())
