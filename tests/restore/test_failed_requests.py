"""A restore and its rollback take no failed request for an answer."""

from types import SimpleNamespace

import pytest

import snapkit
from snapkit.jupyter.wizard import RestoreWizard
from snapkit.restore.clients import client_probe
from snapkit.restore.sticky_disks.markers import uses_saved_directory
from tests.restore.restoring import FRIDAY, THURSDAY, check, errors, failing, found, late
from tests.support.failed_requests import NO_LEADER, fail_requests

SAVE = "GET /v1/operator/snapshot"
ASLEEP = "check.client-asleep"


@pytest.fixture
def clients(runs, monkeypatch):
    """Stand in for the client agents, which accept each probe. `busy` has those with tasks that Thursday lacks."""
    with runs.client.snapshot() as live, snapkit.open(THURSDAY) as backup:
        newer = live.allocs[~live.allocs.index.isin(backup.allocs.index)]
    busy = set(newer.query("ClientStatus == 'running'")["NodeID"])
    clients = SimpleNamespace(busy=busy, ineligible=set(), silent=set(), probed=[])

    def probe(_client, nodes, _seconds):
        clients.probed.append({node.ID for node in nodes})
        return {node.ID: True for node in nodes}, ""

    def obstacle(node, silent):
        return "it gets no probe" if node.ID in {*silent, *clients.ineligible} else ""

    monkeypatch.setattr(client_probe, "_run_probe", probe)
    monkeypatch.setattr(client_probe, "_why_no_probe", obstacle)
    monkeypatch.setattr(client_probe, "wait_for_connections", lambda *_: clients.silent)
    monkeypatch.setattr("snapkit.restore.upload.after.clients_out_of_sync.is_served_snapshot", lambda _: False)
    return clients


def test_resume_wakes_only_the_client_that_has_missed_the_probe(runs, clients):
    missed = min(clients.busy)
    clients.ineligible = {missed}
    assert ASLEEP in errors(runs.apply().report)
    assert clients.probed.pop(), "another client has accepted the probe"
    assert (len(found(runs.resume().report, ASLEEP)), clients.probed) == (1, [])
    clients.ineligible = set()
    for _ in range(2):
        assert (found(runs.resume().report, ASLEEP), clients.probed) == ([], [{missed}])


@pytest.mark.parametrize("keeps_safety_snapshot", [True, False])
def test_resume_wakes_the_clients_after_a_failed_check(runs, clients, monkeypatch, keeps_safety_snapshot):
    with monkeypatch.context() as patch:
        client = late(runs.client, last=lambda: fail_requests(patch, SAVE, NO_LEADER))
        assert errors(runs.apply(client=client).report) == ["check.unreadable"]
    assert clients.probed == []
    if not keeps_safety_snapshot:
        runs.safety.unlink()
    runs.resume()
    assert clients.probed == [clients.busy]


def test_resume_probes_no_client_that_has_nothing_to_stop(runs, clients):
    clients.ineligible = {node["ID"] for node in runs.client.nodes()} - clients.busy
    assert clients.ineligible
    runs.apply()
    clients.ineligible = set()
    runs.resume()
    assert clients.probed == [clients.busy]


def test_a_failed_probe_is_an_error_until_resume_repeats_it(runs, clients, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(client_probe, "_run_probe", lambda client, *_: client.put("/v1/jobs", {}))
        fail_requests(patch, "PUT /v1/jobs")
        assert ASLEEP in errors(runs.apply().report)
    assert (found(runs.resume().report, ASLEEP), clients.probed) == ([], [clients.busy])


def test_a_client_that_is_silent_only_during_the_probe_is_named(runs, clients):
    clients.silent = {min(clients.busy)}
    (finding,) = found(runs.apply().report, ASLEEP)
    assert min(clients.busy) in finding


@pytest.mark.parametrize("failures", [1, 2])
def test_the_rollback_of_an_interrupted_restore_saves_or_says_that_it_did_not(runs, monkeypatch, failures):
    with pytest.raises(KeyboardInterrupt):
        runs.apply(client=failing(runs, KeyboardInterrupt(), swaps=True))
    monkeypatch.setattr(
        "snapkit.restore.upload.before.confirm_rollback.refuse_empty_state",  # the last step before the save
        lambda *_: fail_requests(monkeypatch, SAVE, times=failures),
    )
    outcome = runs.resume(rollback=True)
    is_saved = runs.safety.with_name("j-before-rolled-back.snap").exists()
    assert (is_saved, "NOT saved" in outcome.message) == (failures == 1, failures == 2)


@pytest.mark.runs("always")
def test_a_token_that_sees_only_some_jobs_gets_no_verdict(runs):
    rules = 'operator { policy = "write" } node { policy = "write" } namespace "shop" { policy = "write" }'
    runs.client.put("/v1/acl/policy/operator", {"Name": "operator", "Rules": rules})
    token = runs.client.put("/v1/acl/token", {"Type": "client", "Policies": ["operator"]}).value
    report = check(runs.client.with_token(token["SecretID"]), FRIDAY, timeout=0)
    assert any("is a client token" in finding for finding in found(report, "check.unreadable"))


@pytest.mark.parametrize("path", ["/v1/status/peers", "/v1/regions"])
def test_a_plan_says_that_it_could_not_look_for_other_regions(runs, monkeypatch, path):
    fail_requests(monkeypatch, f"GET {path}")
    (finding,) = found(snapkit.plan_restore(runs.client, THURSDAY).report, "preflight.untold")
    assert path in finding


@pytest.mark.usefixtures("clients")
def test_a_failed_request_shows_neither_a_full_node_nor_a_missing_disk(runs, monkeypatch):
    fail_requests(monkeypatch, "PUT .*/plan|GET /v1/client/fs/.*")
    with pytest.raises(snapkit.SnapshotError, match="502"):
        client_probe.accepts_allocations(runs.client, runs.client.nodes()[0]["ID"])
    assert uses_saved_directory(runs.client, "an-allocation") is None


def test_servers_that_could_not_be_listed_do_not_count_as_compared(runs, monkeypatch):
    runs.apply()
    fail_requests(monkeypatch, "GET /v1/agent/members")
    assert found(runs.resume().report, "check.server-not-compared")


def test_a_reopened_wizard_wakes_a_client_only_after_a_click(runs, clients):
    clients.ineligible = set(clients.busy)
    runs.apply()
    clients.ineligible, clients.probed = set(), []
    wizard = RestoreWizard(runs.client, THURSDAY, runs.journal, timeout=0)
    assert clients.probed == []
    assert found(wizard.outcome.report, ASLEEP)
    assert (wizard.go_on_button.description, wizard.go_on_button.layout.display != "none") == ("Check again", True)
    wizard.go_on_button.click()
    assert (clients.probed, found(wizard.outcome.report, ASLEEP)) == ([clients.busy], [])
