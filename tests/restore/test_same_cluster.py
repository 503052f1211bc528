"""A plan or a journal works only on its own servers, and one rule decides what confirms a write."""

from dataclasses import replace

import pytest

import snapkit
from snapkit.restore.planning.same_cluster import require_cluster_of_journal
from snapkit.restore.restore import ConfirmationError, PlanChangedError, RestoreError, plan
from tests.cli import run
from tests.restore.restoring import CONFIRM, FRIDAY, THURSDAY, build_archive, client_of, found, state, state_of
from tests.support import damage


def test_a_clone_is_refused_for_a_plan_a_resume_and_a_rollback(runs):
    with snapkit.serve(FRIDAY) as clone:
        with pytest.raises(PlanChangedError, match="another cluster"):
            runs.apply(client=client_of(clone), allow_changes=True)
        runs.apply()
        journal = runs.journal.read_bytes()
        for options in ({}, {"rollback": True, "confirm": CONFIRM}):
            with pytest.raises(RestoreError, match="other servers"):
                runs.resume(client=client_of(clone), **options)
        assert (state(clone), runs.journal.read_bytes()) == (state_of(FRIDAY), journal)


def accepts(action):
    try:
        action()
    except ConfirmationError:
        return False
    except snapkit.SnapshotError:  # a later check
        pass
    return True


def test_all_front_ends_accept_the_same_confirmations(runs, monkeypatch, tmp_path):
    monkeypatch.setenv("NOMAD_ADDR", runs.cluster.address)
    monkeypatch.setenv("NOMAD_TOKEN", runs.cluster.token)
    full = runs.plan.live["cluster_id"]
    wizard = snapkit.RestoreWizard(runs.client, THURSDAY, tmp_path / "wizard.jsonl")
    wizard.plan_button.click()
    inputs = {full: True, CONFIRM: True, f" {CONFIRM.upper()} ": True, CONFIRM[:7]: False, f"{CONFIRM}-0": False}
    for typed, expected in inputs.items():
        wizard.confirm.value = typed
        runbook = snapkit.RestoreCluster(address=runs.cluster.address, backup=THURSDAY, confirm=typed, work=tmp_path)
        runbook.cluster_id = full
        decisions = {
            "library": accepts(lambda typed=typed: runs.apply(b"another file", confirm=typed)),
            "wizard": not wizard.restore_button.disabled,
            "runbook": accepts(lambda runbook=runbook: runbook.require_confirmation("This writes.")),
            "recover": run("recover", FRIDAY, "namespaces/payments", "--confirm", typed).status == 0,
        }
        assert decisions == dict.fromkeys(decisions, expected), typed


def test_the_plan_warns_about_a_backup_of_a_clone_and_allows_it(runs):
    servers = {"Servers": [{"Suffrage": 0, "ID": "standby", "Address": "10.0.0.9:4647"}]}
    planned = plan(runs.client, build_archive(damage.meta(Configuration=servers), base=THURSDAY))
    assert (len(found(planned.report, "preflight.other-cluster")), planned.errors()) == (1, [])
    assert found(runs.plan.report, "preflight.other-cluster") == []


def test_a_busier_source_that_has_added_a_server_is_refused_too(runs):
    """Its Raft configuration is newer than the plan, but the indexes of two logs can't be compared."""
    planned = replace(runs.plan, archive={**runs.plan.archive, "server_ids": runs.plan.live["server_ids"]})
    source = build_archive(damage.meta(ConfigurationIndex=10_000))
    with snapkit.serve(source) as served, pytest.raises(RestoreError, match="other servers"):
        require_cluster_of_journal(client_of(served), planned, runs.journal, "")
