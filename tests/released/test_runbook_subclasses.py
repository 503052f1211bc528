"""Users' subclasses of the runbooks that restore."""

import pytest

import snapkit
from snapkit.runbooks import repair_steps, restore_steps, upload_step

PARTS = ("open_wanted", "choose_successor", "options", "judge_state", "switch_token", "check_again", "save_new_backup")


@pytest.mark.slow
def test_the_steps_call_the_methods_that_a_subclass_overrides():
    called = set()

    def override(name):
        def method(self, *arguments, **options):
            called.add(name)
            return getattr(snapkit.RestoreCluster, name)(self, *arguments, **options)

        return method

    run = type("Ours", (snapkit.RestoreCluster,), {name: override(name) for name in PARTS})(practice=True)
    run.connect(), run.choose_backup(), run.plan(), run.restore(), run.restore(), run.save_backup()
    assert called == set(PARTS)


def test_the_former_base_classes_still_describe_and_extend_both_runbooks():
    with pytest.warns(DeprecationWarning, match="is deprecated"):
        bases = restore_steps.RestoreSteps, repair_steps.RepairSteps, upload_step.UploadStep
    for base in bases:
        runbooks = snapkit.RestoreCluster, snapkit.UndoRestore, snapkit.RecoverObjects
        assert [issubclass(runbook, base) for runbook in runbooks] == [True, True, False]

    class Paging(bases[0]):
        def wait_for_clients(self):
            self.run_step("Page the team", lambda: None)
            return super().wait_for_clients()

    class Ours(Paging, snapkit.UndoRestore):
        pass

    run = Ours.from_parameters({"practice": True})
    run.connect(), run.plan(), run.roll_back(), run.wait_for_clients()
    assert run.outcome.status == "rolled back"
    assert list(run.verdicts)[-2:] == ["Page the team", "Wait for the clients"]
