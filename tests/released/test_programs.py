"""Programs that were written for the first release, 0.1.0-1, still work. `test_outputs.py` compares results."""

from __future__ import annotations

import json
import os
import pickle
import re
from collections.abc import Callable
from pathlib import Path
from pkgutil import resolve_name
from typing import Any

import pytest
import typer
from snapkit.fleet.catalog import Catalog
from snapkit.fleet.check import check
from snapkit.report.findings import Report

import snapkit
from snapkit import cli
from snapkit._compat.library import is_adapter
from snapkit._compat.old_names import NAMES, WRAPPERS
from snapkit._compat.options import old_command
from snapkit.errors import SnapshotError
from tests.support import samples

from ..cli import failed, output_of, run
from ..conftest import DATA, ROOT, path_of

HERE = Path(__file__).parent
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
    output_of("verify", "friday.snap", "--evidence", "../checked.jsonl")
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
    assert (check["archives"], check["verdicts"]) == (3, {"ok": 2, "error": 1, "unknown": 0, "unread": 0})
    assert [problem["file"] for problem in check["bad"]] == ["broken.snap"]
    assert check["read"] == 0, "`fleet list` has read them"
    [good] = check["newest_good"]
    assert (good["Source"], good["Created"], good["Index"]) == ("friday.snap", "2026-12-17T09:35:11.880000Z", 48)
    assert check["gaps"] == check["mixed"] == check["stale"] == check["went_back"] == check["failures"] == []


def test_history_also_gives_the_former_words(backups: Path) -> None:
    found = json.loads(output_of("fleet", "history", "[fm]*.snap", "acl_policies", "anonymous", "--json"))
    assert next((row["Change"], row["FormerChange"]) for row in found["states"]) == ("existed", "there")


# -- old names


def new_names(beginning: str) -> dict[str, str]:
    """Return the old names that begin like this, with their new names."""
    return {old: new for old, new in NAMES.items() if old.startswith(beginning) and new and not is_adapter(new)}


def test_each_new_name_exists() -> None:
    assert [old for old, new in NAMES.items() if " " in new] == [], "give a name or an adapter, not advice"
    for new in (*new_names("snapkit.").values(), *filter(is_adapter, NAMES.values()), *WRAPPERS.values()):
        assert resolve_name(new) is not None
    cli.load()
    for old, new in new_names("snapkit ").items():
        command = typer.main.get_command(cli.app.app)
        for word in old.partition(" --")[0].split()[1:]:
            command = command.commands.get(word) or old_command("snapkit fleet", [word])[0]
        assert new in [option for one in command.params for option in one.opts], old


def warned(use: Callable[[], Any]) -> Any:
    """Return the result of a call that must warn of an old name."""
    with pytest.warns(DeprecationWarning, match="is deprecated"):
        return use()


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("snapkit.state.sizes:sizes", "snapkit.analysis.sizes:sizes"),
        ("snapkit.state.sizes.garbage:by_table", "snapkit.analysis.sizes.garbage:by_table"),
        ("snapkit.analysis.changes:Changes", "snapkit.analysis.diff.result:Changes"),
        ("snapkit.jupyter.lab:notebook_metadata", "snapkit.bundled:notebook_metadata"),
        ("snapkit.jupyter.training:course", "snapkit.training:course"),
        ("snapkit.jupyter.training.learner:CourseFolder", "snapkit.training.learner:CourseFolder"),
        ("snapkit.format.archive:read", "snapkit.archive:read"),
        ("snapkit.format.salvage:Gap", "snapkit.archive.salvage:LostRange"),
    ],
)
def test_old_modules_lead_to_the_new_ones(old: str, new: str) -> None:
    assert warned(lambda: resolve_name(old)) is resolve_name(new)


def test_a_module_that_never_existed_is_not_found() -> None:
    with pytest.raises(ImportError, match=re.escape("No module named 'snapkit.state.nothing'")):
        resolve_name("snapkit.state.nothing:at_all")


def test_a_star_import_of_an_old_module_works() -> None:
    names: dict[str, Any] = {}
    warned(lambda: exec("from snapkit.state.sizes import *", names))
    assert names["duplication"] is resolve_name("snapkit.analysis.sizes:duplication")


@pytest.mark.parametrize(
    "name",
    ["snapkit:SnapshotError", "snapkit.errors:ArchiveError", "snapkit.errors:NotInSnapshotError",
     "snapkit.restore.restore:PreflightError", "snapkit.restore.recover:RecoverError"],
)  # fmt: skip
def test_errors_take_their_old_arguments(name: str) -> None:
    error = warned(lambda: resolve_name(name)(what="It is empty", where="friday.snap"))
    assert str(error) == str(pickle.loads(pickle.dumps(error))) == "friday.snap: It is empty."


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
    assert warned(lambda: catalog.archives).index.tolist() == ["friday.snap"]
    assert warned(lambda: (catalog.store, catalog.level, catalog.target)) == (None, "verify", None)
    with snapkit.serve("friday.snap") as cluster:
        assert warned(lambda: cluster.identify(cluster.token, of_tokens=True)).acl.management
        assert warned(lambda: cluster.about_state(7))["X-Nomad-Index"] == "7"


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
    assert len(warned(lambda: Catalog("friday.snap", client=None, level="meta")).backups) == 1
    report = warned(lambda: Report("friday.snap", found=()))
    assert warned(lambda: report.to_text(most=3)) == report.to_text()


def test_old_options_lead_to_the_new_ones(backups: Path) -> None:
    ran = run("report", "friday.snap", "--rows=5", "-o", "friday.html")
    assert (ran.status, ran.err) == (0, "snapkit: note: --rows is deprecated. Use --limit.\n")
    output_of("verify", "friday.snap", "--evidence", "../evidence.jsonl")
    ran = run("verify", "--evidence", "../evidence.jsonl", "--check")
    assert (ran.status, ran.out.partition(";")[0]) == (0, "../evidence.jsonl: intact")
    assert "no.jsonl: There is no such journal" in run("restore", "--resume", "no.jsonl", "--rollback").err
    assert run("fleet", "list", "friday.snap", "--level=meta").err.endswith(
        "--level is deprecated, and has no effect.\n"
    )
    assert "--level requires an argument" in failed(run("fleet", "list", "friday.snap", "--level"))


def test_redact_with_a_key_gives_the_replacements_of_the_first_release(backups: Path) -> None:
    key = (HERE / "0.1.0-2/stored/secret.key").read_text().strip()
    assert run("redact", HERE / "0.1.0-2/stored/backups/monday.snap", "again.snap", "--key", key).status == 0
    assert "SNAPKIT_REDACT_KEY" not in os.environ
    with snapkit.open("again.snap") as again, snapkit.open(HERE / "0.1.0-1/stored/redacted.snap") as first:
        secrets = [each.table("acl_tokens", ["SecretID"], reveal=True)["SecretID"].tolist() for each in (again, first)]
    assert secrets[0] == secrets[1] != []


def test_serve_takes_a_version_and_a_heartbeat(backups: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def ask(cluster: Any) -> None:
        members = snapkit.Client(cluster.address, token=cluster.token).get("agent/members").value
        print("build", members["Members"][0]["Tags"]["build"])

    monkeypatch.setattr("snapkit.server.server.ServedCluster.wait", ask)
    assert "build 1.9.7" in run("serve", "friday.snap", "--port", "0", "--version", "1.9.7", "--heartbeat=5").out
    assert "build 1.9.7" not in run("serve", "friday.snap", "--port", "0").out
    assert "is not a number" in failed(run("serve", "friday.snap", "--heartbeat", "soon"))


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
def test_only_the_exact_word_skips_the_safety_save(backups: Path) -> None:
    assert "Only I-ACCEPT skips" in failed(run("restore", "monday.snap", "--no-safety-save", "yes"))
    restore = resolve_name("snapkit.cluster.restore")
    with snapkit.serve("friday.snap") as cluster:
        client = snapkit.Client(cluster.address, token=cluster.token)
        plan = restore.plan(client, "monday.snap")
        options = {"journal": "restore.jsonl", "confirm": "190742ea", "timeout": 0}
        with pytest.raises(restore.SafetySaveError):
            restore.apply(client, plan, "monday.snap", no_safety_save="yes", **options)
        assert restore.apply(client, plan, "monday.snap", no_safety_save="I-ACCEPT", **options).status == "restored"
    assert not list(backups.glob("*before*"))


def test_who_shows_the_rights_of_a_workload(tmp_path: Path) -> None:
    rules = 'namespace "shop" { capabilities = ["read-logs"] }'
    policy = {"Name": "logs", "Rules": rules, "JobACL": {"Namespace": "shop", "JobID": "web"}}
    jobs = [{"Namespace": "shop", "ID": "web"}]
    (tmp_path / "a.snap").write_bytes(samples.archive({"jobs": jobs, "acl_policies": [policy]}))
    rights = json.loads(run("who", tmp_path / "a.snap", "--workload", "shop/web", "--json").out)
    assert ("read-logs", "logs") in [(right["Capability"], right["Policy"]) for right in rights]


@pytest.mark.parametrize(("option", "stop"), [("--stopped", True), ("--running", False)])
def test_recover_sets_whether_a_job_is_stopped(option: str, stop: bool, tmp_path: Path) -> None:
    output_of("recover", path_of("v2.0.5/friday"), "jobs/batch/train", option, "--to", tmp_path / "out")
    [file] = (tmp_path / "out").glob("*.json")
    assert json.loads(file.read_bytes())["Job"].get("Stop", False) == stop


def test_a_pandas_condition_can_only_compare(backups: Path) -> None:
    ran = run("show", "friday.snap", "acl_policies", "--where", "Name.str.startswith('anon')", "--json")
    assert ([row["Name"] for row in json.loads(ran.out)], "deprecated" in ran.err) == (["anonymous"], True)
    failed(run("show", "friday.snap", "acl_policies", "--where", "Name.to_csv('out.csv')"))
    assert not Path("out.csv").exists()


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
@pytest.mark.parametrize(
    ("notebook", "results"),
    [
        ("03-compare-snapshots", {"len(changes.objects)": 48}),
        ("04-restore-runbook", {"outcome.status": "restored", "back.status": "rolled back"}),
        pytest.param(
            "06-fleet",
            {"records.columns[0]": "evals", "records.shape[0]": 26, "best['Index'].tolist()": [29_000]},
            marks=pytest.mark.slow,
        ),
    ],
)
def test_notebooks_run(notebook: str, results: dict[str, Any], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(ROOT / "notebooks")
    code = (HERE / f"0.1.0-1/notebooks/{notebook}.txt").read_text(encoding="utf-8")
    values: dict[str, Any] = {"display": repr}
    exec(compile(code, notebook, "exec"), values)
    assert {line: eval(line, values) for line in results} == results
