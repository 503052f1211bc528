"""Programs that were written for the first release, 53659a2, work, or say what to use."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from pathlib import Path
from pkgutil import resolve_name
from typing import Any

import pytest
import typer

import snapkit
from snapkit import cli
from snapkit.compat.old_names import NAMES
from snapkit.errors import SnapshotError
from snapkit.fleet.catalog import Catalog
from snapkit.fleet.check import check

from ..cli import failed, fine, run
from ..conftest import DATA, ROOT, path_of

MONDAY, FRIDAY = DATA / "who-did-it/monday.snap", DATA / "who-did-it/friday.snap"


@pytest.fixture
def backups(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return a folder with three backups. One is damaged."""
    (tmp_path / "monday.snap").write_bytes(MONDAY.read_bytes())
    (tmp_path / "friday.snap").write_bytes(FRIDAY.read_bytes())
    (tmp_path / "broken.snap").write_bytes(MONDAY.read_bytes()[:3000])
    monkeypatch.chdir(tmp_path)
    return tmp_path


# -- wrong answers that nobody would notice


def test_who_compares_the_older_snapshot_with_the_newer_one() -> None:
    """The first release took `who EARLIER --against LATER`."""
    earlier, later = path_of("v2.0.5/tuesday"), path_of("v2.0.5/wednesday")
    ran = run("who", earlier, "--against", later, "--anonymous", "--json")
    in_order = run("who", later, "--against", earlier, "--anonymous", "--json")
    assert (ran.out, in_order.err) == (in_order.out, "")
    assert ran.err == f"snapkit: note: {later} is the later snapshot, so the changes are from {earlier} to it.\n"
    assert (ran.status, {row["Change"] for row in json.loads(ran.out)}) == (1, {"added"})


def test_the_documented_alert_for_damaged_backups_fires(backups: Path) -> None:
    """It was `snapkit_fleet_archives{verdict="error"} > 0`."""
    metrics = check(Catalog("*.snap", store="store", workers=1)).to_prometheus().decode()
    cluster = "190742ea-47ae-aa6b-6580-e6cfc1c34ed7"
    assert f'snapkit_fleet_archives{{cluster_id="{cluster}",verdict="ok"}} 2.0\n' in metrics
    assert 'snapkit_fleet_archives{cluster_id="",verdict="error"} 1.0\n' in metrics


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
def test_intact_evidence_has_no_problems(backups: Path) -> None:
    """Programs of the first release run `if check(folder):`. Today's `check` also returns the newest entry."""
    fine("verify", "friday.snap", "--evidence", "../checked.jsonl")
    check_evidence: Any = resolve_name("snapkit.state.findings.evidence:check")
    assert not check_evidence("../checked.jsonl")
    Path("friday.snap").write_bytes(b"altered")
    assert [problem.kind for problem in check_evidence(folder="../checked.jsonl")] == ["file-altered"]


def test_fleet_also_gives_the_former_words(backups: Path) -> None:
    def output(*arguments: str) -> Any:
        return json.loads(run("fleet", *arguments, "--store", "store", "--json").out)

    rows = {row["File"]: row for row in output("list", "*.snap")}
    assert (rows["broken.snap"]["Verdict"], rows["broken.snap"]["FormerVerdict"]) == ("damaged", "error")
    assert rows["friday.snap"]["FormerVerdict"] == "ok"
    assert [(row["Source"], row["Name"]) for row in rows.values()] == [(file, file) for file in rows]
    assert {row["Schema"] for row in rows.values()} == {"snapkit.backup/2"}
    check = output("check", "*.snap")
    assert (check["archives"], check["verdicts"]) == (3, {"ok": 2, "error": 1, "unread": 0})
    assert [problem["file"] for problem in check["bad"]] == ["broken.snap"]
    assert check["read"] == 0, "`fleet list` has read them"
    [good] = check["newest_good"]
    assert (good["Source"], good["Created"], good["Index"]) == ("friday.snap", "2026-12-17T09:35:11.880000Z", 48)
    assert check["gaps"] == check["mixed"] == check["stale"] == check["went_back"] == check["failures"] == []


def test_history_also_gives_the_former_words(backups: Path) -> None:
    found = json.loads(fine("fleet", "history", "[fm]*.snap", "acl_policies", "anonymous", "--json"))
    assert [(row["Change"], row["FormerChange"]) for row in found["states"]] == [("existed", "there")]


# -- old names


def new_names(beginning: str) -> dict[str, str]:
    """Return the old names that begin like this and have an equal today."""
    return {old: new for old, new in NAMES.items() if old.startswith(beginning) and " " not in new}


def test_each_new_name_exists() -> None:
    for old, new in new_names("snapkit.").items():
        assert resolve_name(new) is not None, old
    cli.load()
    for old, new in new_names("snapkit ").items():
        command = typer.main.get_command(cli.app.app)
        for word in old.partition(" --")[0].split()[1:]:
            command = command.commands[word]  # type: ignore[attr-defined]
        assert new in [option for one in command.params for option in one.opts], old


def warned(use: Callable[[], Any]) -> Any:
    """Return the result of a call that must warn of an old name."""
    with pytest.warns(DeprecationWarning, match="has another name now"):
        return use()


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("snapkit.state.sizes:sizes", "snapkit.analysis.sizes:sizes"),
        ("snapkit.format.archive:read", "snapkit.archive:read"),
        ("snapkit.format.salvage:Gap", "snapkit.archive.salvage:LostRange"),
    ],
)
def test_old_modules_lead_to_the_new_ones(old: str, new: str) -> None:
    assert warned(lambda: resolve_name(old)) is resolve_name(new)


@pytest.mark.parametrize(
    ("old", "message"),
    [
        ("snapkit.state.findings.evidence:newest", r"newest is gone. `snapkit.report.evidence.check()` returns"),
        ("snapkit.state.sizes.garbage:by_table", "Nomad decides what it collects: `nomad system gc`"),
        ("snapkit.state.nothing:at_all", "No module named 'snapkit.state.nothing'"),
        ("Catalog:archives", "No module named 'Catalog'"),
    ],
)
def test_a_name_that_is_gone_says_what_to_use(old: str, message: str) -> None:
    with pytest.raises(ImportError, match=re.escape(message)):
        resolve_name(old)


def test_old_attributes_lead_to_the_new_ones(backups: Path) -> None:
    error: Any = SnapshotError("It is empty.", "friday.snap")
    assert (warned(lambda: error.what), warned(lambda: error.where)) == (error.message, error.place)
    report: Any = snapkit.verify("friday.snap")
    assert warned(lambda: report.found) is report.finding_list
    changes: Any = snapkit.compare("monday.snap", "friday.snap")
    key = ("acl_policies", "anonymous")
    assert warned(lambda: changes.found) is changes.finding_list
    assert warned(lambda: changes.told(*key)).equals(changes.readable(*key))
    catalog: Any = Catalog("friday.snap")
    assert warned(lambda: catalog.archives).equals(catalog.backups)
    with pytest.raises(AttributeError, match=r"gaps is gone\. `snapkit fleet check` reports missing backups"):
        catalog.gaps()
    assert not hasattr(snapkit.Client("http://127.0.0.1:1"), "autopilot_health")


def test_old_arguments_lead_to_the_new_ones(backups: Path) -> None:
    seen: list[Any] = []
    search: Any = snapkit.open("monday.snap").search
    verify: Any = snapkit.verify
    handout: Any = snapkit.handout
    browse: Any = snapkit.browse
    assert warned(lambda: search(wanted="default")).equals(search("default"))
    assert warned(lambda: verify("monday.snap", look=seen.append)).ok
    assert len(seen) == 1
    assert "friday.snap" in warned(lambda: handout("monday.snap", b="friday.snap")).title
    assert "friday.snap" in repr(warned(lambda: browse("monday.snap", to="friday.snap")))
    growth: Any = Catalog("*.snap").growth
    with pytest.raises(TypeError, match=r"growth\(top\) is gone\. Use `\.head"):
        growth(top=4)


def test_old_options_lead_to_the_new_ones(backups: Path) -> None:
    ran = run("report", "friday.snap", "--rows=5", "-o", "friday.html")
    assert (ran.status, ran.err) == (0, "snapkit: note: --rows has another name now: --limit\n")
    fine("verify", "friday.snap", "--evidence", "../evidence.jsonl")
    ran = run("verify", "--evidence", "../evidence.jsonl", "--check")
    assert (ran.status, ran.out.partition(";")[0]) == (0, "../evidence.jsonl: intact")
    assert "no.jsonl: There is no such journal" in run("restore", "--resume", "no.jsonl", "--rollback").err
    assert "sizes --gc is gone. Nomad decides" in failed(run("sizes", "friday.snap", "--gc"))
    assert "fleet extract is gone. Leave it out" in failed(run("fleet", "extract", "*.snap"))


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
@pytest.mark.parametrize(
    ("notebook", "results"),
    [
        ("03-compare-snapshots", {"len(changes.objects)": 48}),
        ("04-restore-runbook", {"outcome.status": "restored", "back.status": "rolled back"}),
    ],
)
def test_notebooks_run(notebook: str, results: dict[str, Any], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(ROOT / "notebooks")
    code = Path(__file__).with_name("notebooks-53659a2").joinpath(f"{notebook}.txt").read_text(encoding="utf-8")
    values: dict[str, Any] = {"display": repr}
    exec(compile(code, notebook, "exec"), values)
    assert {line: eval(line, values) for line in results} == results
