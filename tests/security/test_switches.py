"""`reveal` and `metadata` of `open()` and `Backups()` apply to the user's tables and objects, and to nothing else."""

from __future__ import annotations

import pickle
from pathlib import Path
from typing import Any

import pytest

import snapkit
from snapkit.investigate.case import Case
from tests.conftest import path_of
from tests.support.rewritten import rewritten

TEAM, PASSWORD = "team-of-ana", "hunter2-of-ana"


@pytest.fixture(scope="module")
def file(tmp_path_factory: pytest.TempPathFactory) -> Path:
    def plant(job: dict[bytes, Any]) -> None:
        job[b"Meta"] = {b"team": TEAM.encode()}
        job[b"TaskGroups"][0][b"Tasks"][0][b"Env"] = {b"PW": PASSWORD.encode()}

    return rewritten(path_of("v2.0.5/monday"), tmp_path_factory.mktemp("backups") / "a.snap", jobs=plant)


def shown(result: object) -> set[str]:
    return {word for word in (TEAM, PASSWORD) if word in str(result)}


def readings(snap: snapkit.Snapshot, **options: Any) -> list[set[str]]:
    results = [
        snap.table("jobs", ["Meta", "TaskGroups"], **options).to_dict(),
        snap.get("jobs", "shop/web", **options),
        snap.at("jobs", 0, **options),
        list(snap.objects("jobs", **options)),
    ]
    if not options:
        results += [frame[["Meta", "TaskGroups"]].to_dict() for frame in (snap.jobs, snap["jobs"])]
    return list(map(shown, results))


@pytest.mark.runs("always")
@pytest.mark.parametrize(
    ("opened", "called", "expected"),
    [
        ({}, {}, set()),
        ({"reveal": "false"}, {}, set()),
        ({"reveal": True}, {}, {TEAM, PASSWORD}),
        ({"metadata": True}, {}, {TEAM}),
        ({"reveal": True}, {"reveal": False}, set()),
        ({"reveal": True}, {"metadata": True}, {TEAM}),
        ({"metadata": True}, {"reveal": True}, {TEAM, PASSWORD}),
    ],
)
def test_a_call_without_a_switch_gets_those_of_its_snapshot(
    file: Path, opened: dict[str, Any], called: dict[str, Any], expected: set[str]
) -> None:
    with snapkit.open(file, **opened) as snap, snapkit.Backups(file, **opened) as backups:
        results = [*readings(snap, **called), *readings(backups[0], **called)]
        results.append(shown(backups.table("jobs", ["Meta", "TaskGroups"], **called).to_dict()))
    assert results == [expected] * len(results)


@pytest.mark.runs("always")
def test_no_module_of_snapkit_inherits_a_switch(file: Path) -> None:
    calls = """[
        snap.jobs.Meta.tolist(), snap["tasks"].Env.tolist(), snap.table("jobs", ["Meta"]).to_dict(),
        snap.get("jobs", "shop/web"), snap.at("jobs", 0), list(snap.objects("jobs")),
        backups.table("jobs", ["Meta"]).to_dict(),
    ]"""
    with snapkit.open(file, reveal=True) as snap, snapkit.Backups(file, reveal=True) as backups:
        names = {"snap": snap, "backups": backups}
        assert all(map(shown, eval(calls, names | {"__name__": "snapkit_scripts"})))
        assert shown(eval(calls, names | {"__name__": "snapkit.future_module"})) == set()


@pytest.mark.runs("always")
def test_other_results_and_files_stay_masked(file: Path, tmp_path: Path) -> None:
    with snapkit.open(file, reveal=True) as snap:
        Case(tmp_path / "case.jsonl").add(snap, "jobs", "shop/web")
        snapkit.export(snap, tmp_path / "jobs.jsonl", tables=["jobs"])
        results = [snap.search("of-ana").to_dict(), snap.arrow("jobs", nested=True).to_pylist()]
        results += [pickle.dumps(snap.table("jobs", reveal=False)), *map(Path.read_bytes, tmp_path.iterdir())]
    assert "masked:" in (tmp_path / "case.jsonl").read_text("utf-8")
    assert shown(results) == set()
