"""The command, the runbooks and the wizard show the same steps for sticky data, and none restarts a job without it."""

import pytest

import snapkit
from snapkit.runbooks.verdict import StepFailedError
from tests.restore.sticky_site import RESUME, needs_clients, rows_in, script, sticky_site
from tests.restore.terminal import at_terminal
from tests.support.machines import identities, rotate_signing_key
from tests.support.shells import pause

pytestmark = needs_clients

PUT_BACK = "Put the saved sticky data of default/db back"


def test_each_front_end_holds_a_job_back_until_its_data_is_in_place(tmp_path, monkeypatch):
    with sticky_site(tmp_path, monkeypatch, "one") as site:
        site.live_a_day(db="one")
        rotate_signing_key(site.client)
        old_identities = identities(site.client)
        newer_disk = site.nodes["one"].data / "alloc" / site.current("db")["ID"]
        monkeypatch.setattr("snapkit.runbooks.runbook.ask", lambda _: site.confirmation)
        run = snapkit.RestoreCluster(address=site.client.address, backup="night.snap", work=tmp_path)
        run.connect(), run.choose_backup()
        script("save", repr(run.plan()))
        run.restore()
        pause()
        assert identities(site.client) != old_identities
        assert rows_in(newer_disk) == "12", "the renewal must not wake the client"
        for step in run.wait_for_clients, run.restart_jobs:
            with pytest.raises(StepFailedError) as stopped:
                step()
            assert PUT_BACK in repr(stopped.value.verdict)

        status, screen = at_terminal([*RESUME, "--restart-lost"], [], {})
        assert (status, PUT_BACK in screen) == (1, True), screen

        monkeypatch.setattr("snapkit.jupyter.wizard.DOUBLE_CLICK", 0)  # A person is slower than this test.
        wizard = snapkit.RestoreWizard(site.client, "night.snap", "restore.jsonl")
        wizard.restart_button.click()
        assert (site.rows("db"), PUT_BACK in wizard.outcome_view.value) == ("", True)
        script("put-back", wizard.outcome_view.value)
        wizard.restart_button.click()
        site.wait_for_rows(db="121")
        assert [path.name for path in tmp_path.glob("*.disks.txt")] == ["plan.disks.txt"]

        undo = snapkit.UndoRestore(address=site.client.address, work=tmp_path)
        undo.connect()
        script("save", repr(undo.plan()))
        undo.roll_back()
        with pytest.raises(StepFailedError) as stopped:
            undo.wait_for_clients()
        script("put-back", repr(stopped.value.verdict))
        undo.wait_for_clients(), undo.restart_jobs()
        site.wait_for_rows(db="1212")

        rerun = snapkit.UndoRestore(address=site.client.address, work=tmp_path)
        rerun.connect(), rerun.plan(), rerun.roll_back(), rerun.wait_for_clients(), rerun.restart_jobs()
        assert [task for task in rerun.finish().todo if "unsaved data" in task] == []
