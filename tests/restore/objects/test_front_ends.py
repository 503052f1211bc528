"""The command, `recover()`, the runbook and the button choose the same backup, and show the same cautions first."""

import ast
import html
import json
import re
import shutil
from pathlib import Path

import pytest

import snapkit
from snapkit.restore import recover as library
from snapkit.restore.objects.recovery_result import Origin, Recovery, Step
from snapkit.runbooks.verdict import StepFailedError
from tests.cli import run
from tests.conftest import ROOT, path_of
from tests.restore.accidents import ACCIDENTS, RELEASES, STAGING, live, night
from tests.restore.objects.recovery_front_ends import (
    FRONT_ENDS,
    malicious,
    purged,
)

pytestmark = pytest.mark.filterwarnings("ignore::snapkit._internal.source_notes.SeriesWarning")


@pytest.fixture(autouse=True)
def _at_home(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    Path("backups").mkdir()


def of_another_cluster(client, monkeypatch):
    monkeypatch.setattr(library, "origin_of", lambda *_: Origin("It is from ANOTHER CLUSTER."))
    return purged(client, monkeypatch)


def sticky(client, monkeypatch):
    job = client.get("/v1/job/web", namespace="shop").value
    job["TaskGroups"][0]["EphemeralDisk"] = {"Migrate": True, "SizeMB": 300}
    for name in ("c", "a", ""):
        job["TaskGroups"][0]["Meta"] = {"release": name}
        client.put("/v1/jobs", {"Job": job}, namespace="shop")
        if name:
            client.save(f"backups/{name}.snap")
    return "shop", "web"


@pytest.mark.parametrize("front_end", FRONT_ENDS)
@pytest.mark.parametrize(
    ("accident", "words"),
    [(purged, []), (malicious, ["MALICIOUS"]), (of_another_cluster, ["ANOTHER CLUSTER"]), (sticky, ["sticky disks"])],
)
def test_each_front_end_chooses_the_same_backup_and_shows_its_cautions_first(front_end, accident, words, monkeypatch):
    shown, before_write = [], []
    write = library.write

    def observed(*arguments):
        before_write.append(" ".join(shown))
        return write(*arguments)

    monkeypatch.setattr(library, "write", observed)
    with live(path_of("v2.0.5/monday")) as client:
        job = accident(client, monkeypatch)
        preview = snapkit.recover(client, "backups/a.snap", [("jobs", *job)], overwrite=True, dry_run=True)
        assert [word in caution for word, caution in zip(words, preview.cautions, strict=True)] == [True] * len(words)
        assert Path(front_end(client, job, shown, monkeypatch)).name == "a.snap"
        after = snapkit.recover(client, "backups/a.snap", [("jobs", *job)], dry_run=True)
    (text,) = before_write
    assert [text.count(caution) for caution in preview.cautions] == [1] * len(words)
    assert all(caution in html.unescape(preview._repr_html_()) for caution in preview.cautions)
    assert after.steps["Action"].tolist() == ["same"]


@pytest.mark.runs("always")
def test_no_front_end_reads_a_private_member_of_a_recovery():
    members = {*dir(Recovery), *dir(Step), *vars(Recovery([], "", "", None, True))}
    private = {name for name in members if re.fullmatch(r"_[a-z_]*[a-z]", name)}
    assert {"_risks", "_sticky_warning", "_suspicion", "_mask"} <= private
    package = ROOT / "snapkit"
    files = [file for file in (package / "cli").rglob("*.py") if "snapkit.restore.recover" in file.read_text("utf-8")]
    assert files
    for file in (*files, package / "runbooks/recover_objects.py", package / "jupyter/recover_button.py"):
        reads = [node for node in ast.walk(ast.parse(file.read_bytes())) if isinstance(node, ast.Attribute)]
        assert not {node.attr for node in reads if ast.unparse(node.value) != "self"} & private, file


# -- the forms of an argument in Python

BLOG = ["jobs/blog/site", "variables/blog/nomad/jobs/site"]
FORMS = {
    "directory": lambda folder: f"{folder}/",
    "path": Path,
    "pattern": lambda folder: f"{folder}/*.snap",
    "list": lambda folder: sorted(Path(folder).iterdir()),
    "generator": lambda folder: Path(folder).glob("*.snap"),
    "Backups": snapkit.Backups,
}


@pytest.mark.parametrize("form", FORMS)
def test_python_chooses_among_the_backups_of_each_form(form):
    with live(ACCIDENTS / "3.snap") as client:
        recovery = snapkit.recover(client, FORMS[form](ACCIDENTS), BLOG)
    assert (Path(recovery.source).name, recovery.to_frame()["Result"].tolist()) == ("2.snap", ["written"] * 2)


def test_the_command_takes_a_pattern():
    with live(ACCIDENTS / "3.snap"):
        ran = run("recover", ACCIDENTS / "*.snap", *BLOG, "--dry-run", "--json")
    assert Path(json.loads(ran.out)["Source"]).name == "2.snap"


def test_python_has_the_notes_of_the_command_as_warnings_and_in_its_result():
    with live(ACCIDENTS / "3.snap") as client:
        printed = run("recover", ACCIDENTS, "*/blog/*", "--dry-run").err.splitlines()
        with pytest.warns(UserWarning) as caught:  # noqa: PT030
            recovery = snapkit.recover(client, ACCIDENTS, "*/blog/*", dry_run=True)
    further, advice = (str(each.message) for each in caught)  # The reason for the choice is no warning.
    assert ("is the latest of" in printed[0], printed[1]) == (True, f"snapkit: note: {further}")
    assert (recovery.notes, "2.snap also has jobs/blog/site" in recovery._repr_html_()) == ([further, advice], True)


@pytest.mark.parametrize("selector", ["acl_tokens/ops dashboard", "acl_tokens/7b39c614", "variables/psp/credentials"])
def test_python_resolves_a_selector_as_the_command_does(selector):
    monday = ROOT / "data/nightly/intrusion/monday.snap"
    with live(monday) as client:
        (step,) = json.loads(run("recover", monday, selector, "--dry-run", "--json").out)["Steps"]
        assert snapkit.recover(client, monday, selector, dry_run=True).steps["Key"].tolist() == [tuple(step["Key"])]


@pytest.mark.runs("always")
def test_one_snapshot_is_still_never_guessed_from_a_directory():
    with live(ACCIDENTS / "3.snap") as client:
        for call in (snapkit.open, lambda folder: snapkit.plan_restore(client, folder)):
            with pytest.raises(snapkit.SnapshotError, match="directory"):
                call(ACCIDENTS)


# -- a choice that is in doubt


def two_clusters(folder):
    shutil.copy(ACCIDENTS / "3.snap", folder)
    shutil.copy(STAGING, folder)
    return "jobs/pay/bank"


def a_clone(folder):
    night(folder, 1, {"web": 10})
    night(folder, 2, {"web": 20}, "b")
    return "jobs/shop/web"


def twins(folder):
    night(folder, 1, {"web": 10}).rename(folder / "twin.snap")
    night(folder, 1, {"web": 20})
    night(folder, 2, {"api": 20})
    return "jobs/shop/web"


def an_unreadable_file(folder):
    shutil.copy(ACCIDENTS / "2.snap", folder)
    (folder / "3.snap").write_bytes(b"")
    return "jobs/blog/site"


def a_damaged_file(folder):
    for name, size in (("2.snap", None), ("3.snap", 7000)):
        (folder / name).write_bytes((ACCIDENTS / name).read_bytes()[:size])
    return "jobs/blog/site"


@pytest.mark.runs("always", cases=4)
@pytest.mark.parametrize(
    ("fill", "words", "stops_runbook"),
    [
        (two_clusters, "several clusters", True),
        (a_clone, "a clone", True),
        (twins, "different content", True),
        (an_unreadable_file, "can't be read", False),
        (a_damaged_file, "truncated", False),
    ],
)
def test_a_choice_in_doubt_is_refused_in_each_front_end(fill, words, stops_runbook):
    selector = fill(Path("backups"))
    with live(RELEASES / "3.snap") as client:
        ran = run("recover", "backups", selector, "--dry-run")
        assert (ran.status, words in ran.err, ran.out) == (2, True, "")
        for form in ("directory", "pattern", "list"):
            with pytest.raises(snapkit.SnapshotError, match=f"{words}.*file"):
                snapkit.recover(client, FORMS[form]("backups"), selector)
        runbook = snapkit.RecoverObjects(address=client.address, backup="backups")
        runbook.connect()
        if stops_runbook:
            with pytest.raises(StepFailedError, match=f"{words}.*`backup`"):
                runbook.choose_backup(selector)
        else:  # It goes on, and its confirmation repeats this.
            verdict = runbook.choose_backup(selector)
            assert (verdict.status, "1 newer backup could not be used" in verdict.text) == ("warning", True)


def test_the_runbook_plans_no_other_objects_from_a_backup_that_it_chose_for_some():
    with live(ACCIDENTS / "3.snap") as client:
        runbook = snapkit.RecoverObjects(address=client.address, backup=ACCIDENTS)
        runbook.connect(), runbook.choose_backup(BLOG), runbook.list_missing(BLOG)
        with pytest.raises(StepFailedError, match="chosen for other objects"):
            runbook.plan("jobs/pay/bank")


def test_the_runbook_names_a_newer_backup_with_another_version():
    objects = ["jobs/shop/api", "variables/shop/shared/db"]
    with live(ACCIDENTS / "3.snap") as client:
        runbook = snapkit.RecoverObjects(address=client.address, backup=ACCIDENTS)
        runbook.connect(), runbook.choose_backup(objects)
        assert "2.snap has another version of variables/shop/shared/db" in repr(runbook.list_missing(objects))
    assert runbook.chosen.name.endswith("1.snap")
