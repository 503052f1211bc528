"""A button acts on what its row shows, and a second click does nothing.

Each version of the job, the policy and the variable `web` has a word that names it, such as `mark-good`.
"""

import re
import shutil
from pathlib import Path
from types import SimpleNamespace

import pytest

import snapkit
from snapkit import training
from snapkit._internal.schema.codec import pack, unpack
from snapkit.jupyter import wizard as wizard_module
from snapkit.jupyter.changes_browser import BACKWARDS
from snapkit.jupyter.recover_button import version_before
from tests._internal.raftlog.disks import unpacked
from tests.conftest import path_of
from tests.jupyter.controls import control, select, text_of
from tests.jupyter.recover_rows import (
    TABLES,
    check_series,
    is_web,
    recover_to_files,
    stage,
    write_job,
)
from tests.support import damage

pytest.importorskip("ipywidgets")


@pytest.fixture(autouse=True)
def _in_a_new_directory(tmp_path, monkeypatch):
    (tmp_path / "work").mkdir()
    monkeypatch.chdir(tmp_path / "work")


@pytest.fixture(scope="module")
def series(tmp_path_factory):
    with snapkit.serve(path_of("v2.0.5/monday")) as cluster:
        return stage(snapkit.Client(cluster.address, token=cluster.token), tmp_path_factory.mktemp("web") / "backups")


def select_web(browser, table, view="objects", text=""):
    """Select the last row about an object `web` that has a text."""
    browser.view.value = view
    rows = browser.grid.frame.astype(str).to_numpy().tolist()
    about_it = [n for n, (name, key) in enumerate(browser._rows.objects) if name == table and is_web(key)]
    select(browser, [n for n in about_it if text in " ".join(map(str, rows[n]))][-1])


def test_recover_writes_what_each_row_shows_as_before(series):
    check_series(series)


def test_a_finding_recovers_the_purged_job_and_not_its_replacement(series):
    browser = snapkit.browse(*series[2:5])
    select_web(browser, "jobs", "first", "purged")
    assert recover_to_files(browser) == {"good"}
    with snapkit.open(series[2]) as source:
        assert f"from {series[2]} (taken {source.meta.taken:%Y-%m-%d %H:%M:%S} UTC)" in text_of(browser.object)


def test_the_case_cites_the_two_snapshots_of_the_row(series):
    browser = snapkit.browse(*series[:4], case="case.jsonl")
    select_web(browser, "acl_policies", "actions", "changed")
    browser.add_button.click()
    [entry] = browser.case.entries
    assert [file["source"] for file in entry["snapshots"]] == [str(series[1]), str(series[2])]


def test_two_snapshots_of_one_name_are_told_apart(series):
    morning = snapkit.open(shutil.copy(series[1], "fetched.snap"))
    evening = snapkit.open(shutil.copy(series[2], "fetched.snap"))
    browser = snapkit.browse(morning, evening)
    for view in ("objects", "actions"):
        select_web(browser, "acl_policies", view)
        assert recover_to_files(browser) == {"first"}


def test_a_comparison_that_goes_back_in_time_says_which_side_is_recovered(series):
    browser = snapkit.browse(series[2], series[1])
    select_web(browser, "acl_policies")
    assert BACKWARDS in browser.detail.value
    assert recover_to_files(browser) == {"first"}


def test_a_file_that_was_replaced_since_the_comparison_is_refused(series):
    changes = snapkit.compare(shutil.copy(series[1], "latest.snap"), series[4])
    shutil.copy(series[2], "latest.snap")
    browser = snapkit.browse(changes)
    select_web(browser, "acl_policies")
    assert recover_to_files(browser) == set()
    assert "has changed since it was compared" in text_of(browser.object)


@pytest.mark.parametrize("as_result", [False, True])
def test_what_a_restore_onto_new_servers_lost_is_recovered_although_its_index_is_higher(tmp_path, as_result):
    folder = unpacked("restore-in-the-middle", tmp_path) / "new/backups"
    lost, restored = folder / "night-4.snap", folder / "night-5.snap"
    browser = (
        snapkit.browse(snapkit.compare(lost, restored)) if as_result else snapkit.browse([restored, lost], restored)
    )
    select(browser, browser._rows.objects.index(("acl_policies", ("dev",))))
    recover_to_files(browser)
    with snapkit.open(lost) as before:
        assert (
            Path("recovered/dev.policy.hcl").read_text().strip() == before.get("acl_policies", "dev")["Rules"].strip()
        )


def test_only_the_page_of_a_variable_names_the_option_that_replaces_it(series):
    browser = snapkit.browse(series[1], series[2])
    for table in TABLES:
        select_web(browser, table)
        assert recover_to_files(browser) == {"first"}
        assert ("-force" in text_of(browser.object)) == (table == "variables")


def test_a_version_is_found_without_its_number_as_in_a_request_of_a_raft_log(series):
    with snapkit.open(series[4]) as before, snapkit.open(series[5]) as after:
        request = unpack(after.records("job_versions")["default", "web", 1]) | {b"Version": 0}
        action = SimpleNamespace(table="jobs", key=("default", "web"), before=pack(request))
        assert version_before(action, [before], after) == (after, "jobs", ("default", "web"), 1)


# -- into a cluster


def confirm(browser):
    """Click Recover…, type the confirmation, and click Recover. Return that button."""
    browser._recover_button.click()
    typed, button = control(browser.object, "To write"), control(browser.object, "Recover")
    typed.value = re.search(r"type (\w+)", typed.description)[1]
    button.click()
    return button


def image_of_web(client):
    return client.get("/v1/job/web").value["TaskGroups"][0]["Tasks"][0]["Config"]["image"]


@pytest.mark.parametrize(("row", "word"), [("mark-good → mark-bad", "good"), ("mark-bad → mark-worse", "bad")])
def test_the_cluster_gets_the_version_of_the_row_and_not_that_of_the_oldest_backup(series, row, word):
    client = training.demo_client(series[2])
    write_job(client, "bad")
    write_job(client, "worse")
    browser = snapkit.browse(series[:3], client)
    select_web(browser, "jobs", "actions", row)
    confirm(browser)
    assert image_of_web(client) == f"example/web:mark-{word}"
    assert "(taken 20" in text_of(browser.object)


def test_a_snapshot_of_the_same_address_is_not_taken_for_the_cluster(series):
    client = training.demo_client(series[2])
    morning = client.snapshot()
    write_job(client, "bad")
    browser = snapkit.browse(morning, client)
    select_web(browser, "jobs")
    confirm(browser)
    assert image_of_web(client) == "example/web:mark-good"


def test_a_recovery_keeps_the_chosen_view(series):
    client = training.demo_client(series[2])
    browser = snapkit.browse(series[2], client)
    client.delete("/v1/job/web", purge="true")
    browser.again()
    assert browser.view.value == "actions"  # There was no choice before.
    select_web(browser, "jobs", "first", "purged")
    confirm(browser)
    assert (image_of_web(client), browser.view.value) == ("example/web:mark-good", "first")


# -- Verify and the web UI


@pytest.mark.parametrize("earlier", [0, 1])
def test_the_web_ui_refuses_a_file_that_is_no_longer_the_displayed_snapshot(series, earlier):
    browser = snapkit.browse(*series[:earlier], shutil.copy(series[1], "latest.snap"))
    shutil.copy(series[2], "latest.snap")
    control(browser.widget, "Nomad's web UI").click()
    assert "has changed since it was opened" in text_of(browser.object)
    assert browser._served is None


def test_verify_says_that_the_file_is_no_longer_the_displayed_snapshot(series):
    browser = snapkit.browse(shutil.copy(series[1], "latest.snap"))
    verify = control(browser.widget, "Verify")
    verify.click()
    assert "What was checked" in text_of(browser.object)
    control(browser.widget, "Back to the list").click()
    for content in (series[2].read_bytes(), series[1].read_bytes()[:2_000]):
        Path("latest.snap").write_bytes(content)
        verify.click()
        assert "has changed since it was opened" in text_of(browser.object)


def test_verify_does_not_call_a_file_changed_that_only_exceeds_the_default_limits():
    pad = damage.raw_meta(lambda meta: meta + b" " * snapkit.Limits().document)
    Path("large.snap").write_bytes(pad(path_of("v2.0.5/monday").read_bytes()))
    assert "archive.limit" in set(snapkit.verify("large.snap").findings.Check)
    browser = snapkit.browse(snapkit.open("large.snap", limits=snapkit.Limits(document=2**26, ratio=1e6)))
    control(browser.widget, "Verify").click()
    assert "What was checked" in text_of(browser.object)


# -- a second click


def test_a_second_click_writes_no_second_directory_and_back_still_works(series):
    browser = snapkit.browse(series[1], series[2])
    the_list = browser.widget.children
    select_web(browser, "jobs")
    browser._recover_button.click()
    result = text_of(browser.object)
    browser._recover_button.click()
    assert (text_of(browser.object), [path.name for path in Path().iterdir()]) == (result, ["recovered"])
    control(browser.widget, "Back to the list").click()
    assert browser.widget.children == the_list


def test_the_same_holds_for_the_record_of_one_snapshot(series):
    browser = snapkit.browse(series[1], at="jobs/default/web")
    for _ in range(2):
        browser._receive(None, {"ask": "recover"}, None)
    assert [path.name for path in Path().iterdir()] == ["recovered"]


def test_a_second_click_keeps_the_result_of_a_recovery_into_a_cluster(series):
    client = training.demo_client(series[2])
    browser = snapkit.browse(series[1], client)
    select_web(browser, "acl_policies")
    confirm(browser).click()
    assert "1 written" in text_of(browser.object)


@pytest.mark.parametrize("has_selection", [True, False])
def test_a_second_click_adds_no_second_entry_to_the_case(series, has_selection):
    browser = snapkit.browse(series[1], series[2], case="case.jsonl")
    if has_selection:
        select_web(browser, "jobs")
    for note in ("suspicious", "", "confirmed"):
        browser.note.value = note
        browser.add_button.click()
        assert "Entry" in browser.case_message.value
    assert [entry["note"] for entry in browser.case.entries] == ["suspicious", "confirmed"]


def test_a_second_click_in_the_wizard_keeps_the_result(series, monkeypatch):
    monkeypatch.setattr(wizard_module, "DOUBLE_CLICK", 3_600)
    wizard = snapkit.RestoreWizard(training.demo_client(series[2]), series[1], "restore.jsonl", timeout=0)
    wizard.plan_button.click()
    for button in (wizard.restore_button, wizard.go_on_button, wizard.restart_button, wizard.back_button):
        if button in (wizard.restore_button, wizard.back_button):
            wizard.confirm.value = wizard.plan.confirmation
        earlier = wizard.outcome
        button.click()
        outcome, message, journal = wizard.outcome, wizard.message.value, Path("restore.jsonl").read_bytes()
        assert outcome is not earlier, message
        button.click()
        assert wizard.outcome is outcome
        assert (wizard.message.value, Path("restore.jsonl").read_bytes()) == (message, journal)
