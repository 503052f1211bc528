"""No confirmation gives up a sticky disk, and the owner of a mere cache has a way through each front end."""

import re

import pytest

import snapkit
from snapkit.restore.journal import read, state_of
from snapkit.restore.planning.job_effect_prediction import DATA_LOST
from tests.cli import run
from tests.restore.sticky_site import RESUME, needs_clients, script, sticky_site
from tests.restore.terminal import at_terminal
from tests.support.agents import until

pytestmark = needs_clients

JOURNAL = "restore.jsonl"
PROMISE = "first checks that the data is saved"
DELETION = "Unsaved disks are DELETED"


@pytest.fixture
def site(tmp_path, monkeypatch):
    with sticky_site(tmp_path, monkeypatch, "one") as site:
        site.live_a_day(cache="one")
        monkeypatch.setattr("snapkit.runbooks.runbook.ask", lambda _: site.confirmation)
        yield site


def release_of(site):
    return site.client.get("/v1/job/cache").value["TaskGroups"][0]["Tasks"][0]["Env"]["RELEASE"]


def confirmed(site, *arguments):
    """Type the cluster's ID at the prompt of a command. Return its exit status, and its screen on one line."""
    status, screen = at_terminal(arguments, [f"{site.confirmation}\n"], {})
    return status, " ".join(screen.split())


def claims(screen):
    return [claim for claim in (PROMISE, DELETION) if claim in screen]


def wait_for_new_disk(site, release):
    until(lambda: site.rows("cache") == release)


@pytest.mark.parametrize("options", [(), ("--apply", "plan.json")], ids=["at once", "saved plan"])
def test_the_id_at_the_prompt_gives_up_no_disk(site, options):
    run("restore", "night.snap", "--plan", "-o", "plan.json")
    status, screen = confirmed(site, "restore", "night.snap", *options)
    assert (status, release_of(site), site.rows("cache")) == (2, "2", "12"), screen
    assert re.search(r"nothing was sent: .* `bash \S+ save one`", screen), screen


def test_the_way_through_the_command(site):
    restore = "restore", "night.snap", "--journal", JOURNAL
    undo = "restore", "--rollback", JOURNAL
    for command, before, after in (restore, "2", "1"), (undo, "1", "2"):
        rows = site.rows("cache")
        status, screen = confirmed(site, *command)
        assert (status, claims(screen), release_of(site), site.rows("cache")) == (2, [PROMISE], before, rows), screen

        way_out = re.search(r"add `(--accept \S+)`", screen)[1]
        _, screen = confirmed(site, *command, *way_out.split())
        assert (claims(screen), release_of(site)) == ([DELETION], after), screen
        assert run(*RESUME, "--restart-lost").status == 0
        wait_for_new_disk(site, after)


def test_a_repeated_rollback_checks_the_disks_again(site):
    run("restore", "night.snap", "--plan", "-o", "plan.json")
    assert site.apply("--accept", DATA_LOST, "--restart-lost").status == 0
    wait_for_new_disk(site, "1")

    def interrupt(*_):
        raise KeyboardInterrupt

    with pytest.MonkeyPatch.context() as patched:
        patched.setattr("snapkit.restore.upload.before.confirm_rollback._save_current_state", interrupt)
        with pytest.raises(KeyboardInterrupt):
            snapkit.rollback_restore(site.client, JOURNAL, confirm=site.confirmation)
    repeated = run("restore", "--rollback", JOURNAL)  # without a terminal
    assert (repeated.status, release_of(site), site.rows("cache")) == (2, "1", "1"), repeated
    assert "nothing was sent" in repeated.err


def test_the_refusal_names_the_agent_that_has_to_confirm_a_save(site):
    site.plan_and_save()
    site.nodes["one"].stop(graceful=False)
    refused = site.apply()
    assert (refused.status, "agent is stopped or cut off on one" in refused.err) == (2, True), refused
    site.nodes["one"].start()  # so that it stops its tasks at the end


@pytest.mark.runs("release")
def test_disks_that_are_saved_after_the_plan_leave_no_task(site, tmp_path):
    options = {"address": site.client.address, "work": tmp_path / "work"}
    restore = snapkit.RestoreCluster(backup="night.snap", **options)
    restore.connect(), restore.choose_backup()
    undo = snapkit.UndoRestore(**options)
    undo.connect()
    for runbook, upload, rows in (restore, restore.restore, "121"), (undo, undo.roll_back, "1212"):
        script("save", repr(runbook.plan()))
        upload()
        with pytest.raises(snapkit.SnapshotError, match="has to be put back"):
            runbook.wait_for_clients()
        script("put-back", repr(runbook.verdicts["Wait for the clients"]))
        runbook.wait_for_clients(), runbook.restart_jobs()
        site.wait_for_rows(cache=rows)
        assert not [task for task in runbook.finish().todo if "unsaved" in task]


@pytest.mark.runs("release")
def test_the_way_through_the_wizard(site):
    wizard = snapkit.RestoreWizard(site.client, "night.snap", JOURNAL)
    wizard.plan_button.click()
    restore = wizard.restore_button, wizard.plan_view, "2", "1"
    undo = wizard.back_button, wizard._rollback_view, "1", "2"
    for button, view, before, after in restore, undo:
        rows = site.rows("cache")
        wizard.confirm.value = site.confirmation
        assert (claims(view.value), wizard.delete_disks.value) == ([PROMISE], False)
        button.click()
        assert (release_of(site), site.rows("cache")) == (before, rows)
        assert wizard.delete_disks.description in wizard.message.value
        assert wizard.delete_disks.layout.display != "none"

        wizard.confirm.value = site.confirmation
        wizard.delete_disks.value = True
        assert claims(view.value) == [DELETION]
        button.click()
        assert release_of(site) == after, wizard.message.value
        wizard.restart_button.click()
        wait_for_new_disk(site, after)


def test_the_way_through_the_runbooks(site, tmp_path):
    options = {"address": site.client.address, "work": tmp_path / "my work"}
    restore = snapkit.RestoreCluster(backup="night.snap", **options)
    restore.connect(), restore.choose_backup()
    assert claims(repr(restore.plan())) == [PROMISE]
    with pytest.raises(snapkit.SnapshotError, match=f"add `{DATA_LOST}` to the parameter `accept`"):
        restore.restore()
    assert (release_of(site), site.rows("cache")) == ("2", "12")
    assert claims(repr(restore.plan([DATA_LOST]))) == [DELETION]
    restore.restore(), restore.wait_for_clients(), restore.restart_jobs()
    wait_for_new_disk(site, "1")
    assert "Check the sticky disks of default/cache: unsaved data is deleted." in restore.finish().todo

    undo = snapkit.UndoRestore(**options)
    undo.connect()
    assert claims(repr(undo.plan())) == [PROMISE]
    with pytest.raises(snapkit.SnapshotError, match=f"add `{DATA_LOST}` to the parameter `accept`"):
        undo.roll_back()
    assert (release_of(site), site.rows("cache")) == ("1", "1")
    undo = snapkit.UndoRestore(accept=[DATA_LOST], **options)
    undo.connect()
    assert claims(repr(undo.plan())) == [DELETION]
    undo.roll_back(), undo.wait_for_clients(), undo.restart_jobs()
    assert state_of(read(restore.journal)) == "rolled back"
    wait_for_new_disk(site, "2")

    rerun = snapkit.UndoRestore(**options)
    rerun.connect(), rerun.plan(), rerun.roll_back(), rerun.wait_for_clients(), rerun.restart_jobs()
    for each in (undo, rerun):
        assert "Check the sticky disks of default/cache: unsaved data is deleted." in each.finish().todo
