"""On a terminal, the command waits for the last restart of the agents, and takes the last step itself."""

from dataclasses import replace
from unittest import mock

import pytest
import typer

from snapkit.cli.commands import restore_outcome
from snapkit.client.cluster_errors import ClusterError
from snapkit.restore.clients.job_watch_result import OperatorStep
from snapkit.restore.clients.restarted_agents import ended_by_restarts
from snapkit.restore.outcome.last_restart import watch_last_restart
from snapkit.restore.outcome.result import Outcome
from snapkit.restore.screens.outcome_screen import outcome_screen
from snapkit.restore.screens.outcome_steps import StepList
from tests.restore.recovery import FOLLOWS, IGNORES, REPAIR


def outcome_of(recovery, probes=FOLLOWS):
    """Repair a job that needs the restart of n0, and one that only leaves a stopped allocation on n1."""
    recovery.lose("ingress", kind="system", port=443)
    recovery.lose("web", ["n1"])
    recovery.upload()
    recovery.session.dialog.was_prompted = True
    steps = tuple(recovery.check(probes))
    checked = recovery.checked
    recovery.journal.end("restored", "", ended_by_restarts=ended_by_restarts(checked.workloads, steps))
    journal = str(recovery.journal.path)
    outcome = Outcome("restored", "", checked.report, None, journal, "", "", checked.workloads, next_steps=steps)
    step_list = StepList(recovery.session, checked, steps)
    return replace(outcome, _screen=outcome_screen(recovery.session, checked, outcome, step_list))


def test_the_wait_lasts_until_each_named_agent_has_restarted(recovery, monkeypatch):
    outcome = outcome_of(recovery)
    pending = watch_last_restart(recovery.cluster, outcome, restart_lost=True)
    assert [step.restart_nodes for step in outcome.next_steps if step.restart_nodes] == [("n0", "n1")]
    for stopped in outcome.workloads.leftovers:
        assert stopped.id in pending()
        recovery.cluster.allocs[stopped.id]["ClientStatus"] = "complete"
    assert pending() == set()
    monkeypatch.setattr(recovery.cluster, "get", mock.Mock(side_effect=ClusterError("No leader")))
    assert pending()


def test_nothing_waits_for_the_first_restart_on_new_servers(recovery):
    assert watch_last_restart(recovery.cluster, outcome_of(recovery, IGNORES), restart_lost=True) is None


def test_nothing_waits_if_the_operator_has_more_to_do_or_to_decide(recovery):
    outcome = outcome_of(recovery)
    *_, restart, repair = outcome.next_steps
    declined = replace(outcome.workloads.allocations[0], state="lost")
    for changes in (
        {"next_steps": (OperatorStep("Revert the job."), restart, repair)},
        {"next_steps": (restart._replace(restart_nodes=("n0", "unwatched")), repair)},
        {"needs_token_after": True},
        {"workloads": replace(outcome.workloads, allocations=(declined,))},
    ):
        assert watch_last_restart(recovery.cluster, replace(outcome, **changes), restart_lost=False) is None
    assert watch_last_restart(recovery.cluster, outcome, restart_lost=False) is not None


@pytest.mark.parametrize("end", ["Ctrl-C", "time limit", "another command"])
def test_a_wait_that_ends_otherwise_prints_the_last_command(recovery, monkeypatch, capsys, end):
    def pending():
        if end == "Ctrl-C":
            raise KeyboardInterrupt
        if end == "another command":
            recovery.journal.end("rolled back", "")
        return end == "time limit"

    monkeypatch.setattr(restore_outcome, "RESTART_MINUTES", 0)
    outcome = outcome_of(recovery)
    restore_outcome.wait_for_last_restart(outcome, set)
    assert REPAIR not in capsys.readouterr().out
    with pytest.raises(typer.Exit) as exited:
        restore_outcome.wait_for_last_restart(outcome, pending)
    assert (exited.value.exit_code, capsys.readouterr().out.splitlines()[-1].strip()) == (1, REPAIR)
