"""A redacted copy beside the backups counts for no front end, unless the user names it."""

import json
import shutil
from pathlib import Path

import pytest

import snapkit
from snapkit.archive.discovery.listing import backups_in
from snapkit.investigate.fleet.catalog import LeftOutWarning
from tests.cli import output_of, run
from tests.conftest import DATA

COPY = "b/a-copy-for-support.snap"  # the first by name, and as new as the newest
ORIGINALS = ["b/monday.snap", "b/friday.snap"]
VARIABLE = "variables/shop/payments/psp"


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    folder = tmp_path_factory.mktemp("copies")
    (folder / "b").mkdir()
    for name in ORIGINALS:
        shutil.copy(DATA / "who-did-it" / Path(name).name, folder / name)
    output_of("redact", folder / ORIGINALS[1], folder / COPY)
    return folder


@pytest.fixture(autouse=True)
def _in_folder(folder, monkeypatch):
    monkeypatch.chdir(folder)


@pytest.fixture
def cluster(monkeypatch):
    """A client of Friday's state without the variable."""
    with snapkit.serve(ORIGINALS[1]) as served:
        monkeypatch.setenv("NOMAD_ADDR", served.address)
        monkeypatch.setenv("NOMAD_TOKEN", served.token)
        client = snapkit.Client(served.address, token=served.token)
        client.delete("/v1/var/payments/psp", namespace="shop")
        yield client


@pytest.mark.parametrize("source", ["b", "b/*.snap"])
@pytest.mark.parametrize(
    "command",
    [
        "triage {} --json",
        "diff {} --json",
        "timeline {} --json",
        "history jobs/shop/web {} --json",
        "why shop/web {} --json",
    ],
)
def test_a_command_on_a_series_answers_as_without_the_copy(command, source):
    ran = run(*command.format(source).split())
    expected = run(*command.format(" ".join(ORIGINALS)).split())
    assert (ran.status, json.loads(ran.out)) == (expected.status, json.loads(expected.out))
    assert f"{COPY} (redacted copy)" in ran.err


def test_a_search_of_a_directory_reads_only_the_originals():
    ran = run("search", "b", "web", "--json")
    assert {row["File"] for row in json.loads(ran.out)} == set(ORIGINALS)
    assert f"{COPY} (redacted copy)" in ran.err


@pytest.mark.parametrize("command", ["inspect {} --json", "show {} jobs --json"])
def test_a_command_on_one_snapshot_takes_the_newest_original(command):
    ran = run(*command.format("b").split())
    assert ran.out == run(*command.format(ORIGINALS[1]).split()).out
    assert f"{COPY} (redacted copy)" in ran.err


def test_the_list_of_a_fleet_names_the_copy():
    assert f"{COPY} is a redacted copy." in run("fleet", "list", "b").err


@pytest.mark.parametrize("source", ["b", "b/*.snap"])
def test_the_report_leaves_out_the_copy(source, tmp_path):
    run("report", source, "-o", tmp_path / "report.html")
    page = (tmp_path / "report.html").read_text()
    assert "friday.snap" in page
    assert f"Not read: {COPY} (redacted copy)" in page
    assert page.count(Path(COPY).name) == 1


@pytest.mark.parametrize("source", ["b", "b/*.snap"])
def test_the_notebooks_and_the_runbooks_choose_the_originals(source):
    with snapkit.Backups(source) as chosen:
        assert [snapshot.meta.source for snapshot in chosen.snapshots] == ORIGINALS
        assert COPY in repr(chosen)
    listed = snapkit.RestoreDrill(backup=source).list_backups()
    assert [backup.name for backup in listed] == ORIGINALS[::-1]


def test_the_explorer_compares_only_with_originals():
    with snapkit.open(ORIGINALS[0]) as monday:
        assert [path for _, path in snapkit.browse(monday).compare_list.options if path] == [Path(ORIGINALS[1])]
    assert len(backups_in(Path("b"), with_copies=True)) == 3


def test_no_advice_names_the_copy():
    with pytest.raises(snapkit.SnapshotError) as caught:
        snapkit.open("b")
    assert caught.value.advice.endswith("`snapkit fleet list b`")


def test_fleet_counts_and_queries_only_the_originals():
    catalog = snapkit.Catalog("b")
    [cluster] = snapkit.check_backups(catalog).clusters
    assert [backup.file for backup in cluster.backups] == ORIGINALS
    with pytest.warns(LeftOutWarning, match="redacted copy"):
        assert set(catalog.sql("SELECT File FROM jobs").File) == set(ORIGINALS)
    assert set(snapkit.Catalog(["b", COPY]).sql("SELECT File FROM jobs").File) == {COPY, *ORIGINALS}


@pytest.mark.runs("always")
def test_recover_writes_the_real_secret(cluster):
    with snapkit.serve(ORIGINALS[1]) as friday:
        original = snapkit.Client(friday.address, token=friday.token)
        secret = original.get("/v1/var/payments/psp", namespace="shop").value["Items"]
    ran = run("recover", "b", VARIABLE, "--confirm", cluster.address)
    assert ran.status == 0, ran
    assert cluster.get("/v1/var/payments/psp", namespace="shop").value["Items"] == secret


def test_a_named_copy_is_used_with_a_note():
    ran = run("diff", ORIGINALS[1], COPY, "--json")
    assert ran.status == 1
    assert f"{COPY} is a redacted copy" in ran.err
    assert [backup.name for backup in snapkit.RestoreDrill(backup=COPY).list_backups()] == [COPY]


def test_copies_count_if_there_is_no_original(tmp_path):
    shutil.copy(COPY, tmp_path)
    with snapkit.Backups(tmp_path) as chosen:
        assert len(chosen.snapshots) == 1


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("source", ["b", "b/*.snap", COPY])
def test_verify_checks_the_copy_and_says_what_it_is(source):
    ran = run("verify", source)
    assert ran.status == 0
    assert ran.out.count("This is a redacted copy") == 1


@pytest.mark.runs("always")
def test_a_plan_says_that_the_file_is_a_copy(cluster):
    plan = snapkit.plan_restore(cluster, COPY)
    assert "redacted copy" in plan.to_text()
    assert "redacted copy" in plan._repr_html_()
    assert "redacted copy" not in snapkit.plan_restore(cluster, ORIGINALS[1]).to_text()


def test_a_served_snapshot_gets_the_objects_of_a_copy_with_a_note(cluster):
    preview = snapkit.recover(cluster, COPY, VARIABLE, dry_run=True)
    assert "redacted copy" in preview.steps.Note[0]
    ran = run("recover", COPY, VARIABLE, "--confirm", cluster.address)
    assert (ran.status, "redacted copy" in ran.out) == (0, True), ran
    assert snapkit.recover(cluster, COPY, VARIABLE, dry_run=True).steps.Action[0] == "same"
