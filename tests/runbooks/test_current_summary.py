"""The summary of each runbook describes the cluster as it is now, whatever has happened since the steps read it."""

from __future__ import annotations

import re
from dataclasses import replace
from itertools import cycle
from pathlib import Path

import pytest

import snapkit
from snapkit.emulator.cluster import Faults
from snapkit.restore.clients.client_probe import Probed
from snapkit.restore.clients.liveness import Observation
from snapkit.runbooks.engine.practice_incident import delete
from snapkit.runbooks.verdict import StepFailedError
from tests._internal.raftlog.disks import unpacked
from tests.conftest import path_of
from tests.restore.restoring import CONFIRM, FRIDAY, ON_CALL, THURSDAY, client_of
from tests.runbooks.running import RUNBOOKS, Notebook

pytestmark = pytest.mark.usefixtures("operator")

WEB, PAYMENTS = "jobs/shop/web", "jobs/payments/payments"
VARIABLE = "variables/shop/nomad/jobs/web"
#: A runbook -> the parameter that a person changes, and the values that it takes in turn.
CHANGES = {
    "recover-objects": ("objects", [[WEB], [PAYMENTS], [VARIABLE]]),
    "restore-cluster": ("restart", [["shop/web"], []]),
    "undo-restore": ("restart", [["payments/payments"], []]),
    "lost-token": ("token_name", ["night-shift", "day-shift"]),
    "lost-quorum": ("backup", [str(THURSDAY), None]),
    "server-will-not-start": ("message", ["log not found", ""]),
    "restore-drill": ("allow_plaintext", [True, False]),
}
WITH_CLUSTER = sorted(CHANGES.keys() - {"restore-drill"})


@pytest.fixture
def cluster(monkeypatch):
    with snapkit.serve(FRIDAY) as cluster:
        monkeypatch.setenv("NOMAD_TOKEN", cluster.token)
        monkeypatch.setenv("NOMAD_BIN", "missing")
        # A served snapshot is not the server of a data directory.
        monkeypatch.setattr(snapkit.ServerWillNotStart, "_wait_for_vote", lambda _: "This server")
        yield cluster


class Incident(Notebook):
    """A runbook whose steps have all run. It practices, unless a practice run would not try its last check."""

    def __init__(self, name, cluster, **parameters):
        if name == "server-will-not-start":
            parameters["data_dir"] = unpacked("1.11.3", Path("disk").absolute())
        if name == "lost-quorum" or parameters:
            parameters |= {"address": cluster.address, "confirm": CONFIRM, "work": "work", "timeout": 0}
        super().__init__(name, practice="address" not in parameters, **parameters)
        start, *self.steps, _ = self.cells
        for cell in (start, *self.steps):
            self.run(cell)
        self.runbook = self.variables["run"]
        self.cluster = self.runbook.served if self.runbook.practice else cluster

    def summary(self):
        return self.runbook.finish()

    def rerun(self, first, **parameters):
        self.variables.update(parameters)
        for cell in self.steps[first:]:
            self.run(cell)

    def state(self):
        with self.runbook.client.snapshot() as live:
            keys = [(table, *key) for table in ("jobs", "variables", "acl_tokens") for key in live.records(table)]
            jobs = live.table("jobs", ["Type", "Stop"])
            services = jobs[jobs["Type"].isin(["service", "system"]) & ~jobs["Stop"]]
            return {"/".join(key) for key in keys}, len(services), live.meta.index

    def checked_summary(self):
        """Return the summary, after comparing its statements about the present with the cluster."""
        objects, services, index = self.state()
        summary = self.runbook.finish()
        assert self.state()[2] == index, "The summary has written to the cluster."
        for names in re.findall(r"(?:still deleted|Deleted since then): (\S+(?:, \S+)*)\.", summary.text):
            assert objects.isdisjoint(names.split(", "))
        for matching in re.findall(r"match the backup: (\d+) of", summary.text):
            assert int(matching) == len(objects.intersection(self.runbook._objects))
        for counts in re.findall(r"Jobs: (.*? unknown)\.", summary.text):
            assert sum(map(int, re.findall(r"(\d+) (?:running|degraded|not running|unknown)", counts))) == services
        for count in re.findall(r"has a leader and (\d+) job", summary.text):
            assert int(count) == sum(name.startswith("jobs/") for name in objects)
        for accessor in re.findall(r"The token .*?\((\w+)\) is rejected", summary.text):
            assert not any(name.startswith(f"acl_tokens/{accessor}") for name in objects)
        return summary


def test_each_runbook_is_tested():
    assert CHANGES.keys() == {path.stem for path in RUNBOOKS.glob("*.ipynb")}


@pytest.mark.parametrize("name", CHANGES)
def test_a_changed_parameter_and_a_rerun_from_each_step(name, cluster):
    incident = Incident(name, cluster)
    parameter, values = CHANGES[name]
    for first, value in zip(range(len(incident.steps)), cycle(values)):
        incident.rerun(first, **{parameter: value})
        summary = incident.checked_summary() if name in WITH_CLUSTER else incident.summary()
        assert not re.search("must be repeated|could not confirm|Changed since then", summary.text), first


@pytest.mark.parametrize("name", WITH_CLUSTER)
def test_a_job_that_is_purged_after_the_last_step(name, cluster):
    incident = Incident(name, cluster)
    before = incident.checked_summary()
    incident.runbook.client.delete("/v1/job/node-exporter", purge="true")
    after = incident.checked_summary()
    assert (after.text, after.todo) != (before.text, before.todo)


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("name", WITH_CLUSTER)
def test_a_cluster_that_fails_after_the_last_step_confirms_nothing_until_it_is_back(name, cluster):
    incident = Incident(name, cluster)
    before = incident.summary()
    incident.cluster.faults = Faults(forbidden=True)
    summary = incident.summary()
    assert (summary.ok, "could not confirm" in summary.text) == (False, True)
    present = summary.text.partition("At the time of")[0]
    assert not re.search("Jobs:|match the backup|token works|has a leader", present)
    incident.cluster.faults = Faults()
    assert (incident.summary().text, incident.summary().todo) == (before.text, before.todo)


# -- recover-objects


def test_an_object_that_the_run_has_recovered_is_not_called_deleted(cluster):
    incident = Incident("recover-objects", cluster)
    incident.rerun(3, objects=[WEB])
    assert "still deleted" not in incident.checked_summary().text


def test_practice_deletes_and_recovers_a_newly_selected_object(cluster):
    incident = Incident("recover-objects", cluster)
    incident.rerun(1, objects=[PAYMENTS])
    verdicts = incident.runbook.verdicts
    assert verdicts["What is missing?"].text == "Since the backup: 1 object deleted and 0 changed."
    assert verdicts["Recover"].text.startswith("1 object: 1 written.")


@pytest.fixture
def recovery(cluster):
    """A real run that has recovered the first of two deleted objects."""
    delete(cluster, [("variables", "shop", "nomad/jobs/web"), ("jobs", "shop", "web")])
    return Incident("recover-objects", cluster, backup=FRIDAY, objects=[VARIABLE])


def test_one_object_and_then_the_next(recovery):
    assert f"still deleted: {WEB}." in recovery.checked_summary().text
    with pytest.raises(StepFailedError, match="is empty") as stop:
        recovery.rerun(3, objects=[])
    assert f'objects = ["{WEB}"]' in repr(stop.value.verdict)
    run = recovery.runbook
    run.plan(WEB), run.recover(), run.check()
    assert "still deleted" not in recovery.checked_summary().text
    missing = run.list_missing(WEB)
    assert (missing.text, "older" in repr(missing)) == ("Since the backup: 0 objects deleted and 0 changed.", False)


@pytest.mark.runs("always")
def test_only_a_write_of_the_selected_objects_is_claimed(recovery):
    assert "already written" in recovery.runbook.recover().text
    recovery.runbook.plan("jobs/default/node-exporter")
    verdict = recovery.runbook.recover()
    assert (verdict.text.startswith("Nothing was written"), VARIABLE in verdict.outcome) == (True, True)


@pytest.mark.runs("always")
def test_a_recovered_object_that_is_changed_or_deleted_again_is_not_ok(recovery):
    run = recovery.runbook
    assert run.finish().ok
    run.client.put("/v1/var/nomad/jobs/web", {"Items": {"by": "hand"}}, namespace="shop")
    summary = run.finish()
    assert (summary.ok, "match the backup: 0 of 1" in summary.text) == (False, True)
    run.client.delete("/v1/var/nomad/jobs/web", namespace="shop")
    summary = run.finish()
    assert summary.text.startswith('The runbook is not finished: a new check could not confirm "Check".')
    assert summary.details[-1].rows[-1][1:] == ("Check", "seen", f"These are missing or differ: {VARIABLE}.")


def test_a_recovered_token_is_not_listed_as_deleted(cluster):
    client_of(cluster).delete(f"/v1/acl/token/{ON_CALL[1]}")
    incident = Incident("recover-objects", cluster, backup=FRIDAY, objects=["/".join(ON_CALL)])
    assert "0 objects deleted" in incident.runbook.list_missing().text


# -- restore-cluster and undo-restore


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize("name", ["restore-cluster", "undo-restore"])
def test_another_restore_after_the_last_step(name, cluster):
    incident = Incident(name, cluster)
    incident.runbook.client.restore(path_of("v2.0.5/monday"))
    summary = incident.summary()
    assert 'could not confirm "Replace the state"' in summary.text
    assert "The cluster was r" not in summary.text


def test_what_happens_to_a_restored_cluster_is_in_the_summary(cluster):
    incident = Incident("restore-cluster", cluster)
    client = incident.runbook.client
    client.put("/v1/var/nomad/jobs/web", {"Items": {"by": "hand"}}, namespace="shop")
    client.delete("/v1/var/psp/credentials", namespace="payments")
    text = incident.checked_summary().text
    assert f"Deleted since then: variables/payments/psp/credentials. Changed since then: {VARIABLE}." in text
    assert "Only 3 of 4 allocations" in str(incident.summary().todo)
    client.delete("/v1/job/payments", namespace="payments", purge="true")
    assert "Only 3 of 4 allocations" not in str(incident.summary().todo)


def test_tasks_that_end_after_their_step(cluster, monkeypatch):
    run = Incident("restore-cluster", cluster).runbook
    ended = lambda _, stubs, *__: {stub.ID: Observation("ended") for stub in stubs}  # noqa: E731
    monkeypatch.setattr("snapkit.restore.clients.job_watch.observe", ended)
    run.progress.checked.watch.start_over()  # A real client reports the end, which has this effect.
    text = run.finish().text
    assert ('could not confirm "Restart jobs"' in text, "Jobs: 0 running, 3 not running" in text) == (True, True)


def test_a_client_or_a_server_that_fails_after_its_step(cluster, monkeypatch):
    run = Incident("restore-cluster", cluster).runbook
    run.progress.checked = replace(run.progress.checked, probes=[Probed("birch", "0" * 36, "accepts")])
    monkeypatch.setattr("snapkit.runbooks.steps.restore.final_steps.health_reports", lambda _: [])
    for title in ("Wait for the clients", "Compare the servers"):  # A practice run does not try them.
        run.verdicts[title] = run.ok("Passed.")
    text = run.finish().text
    assert ("no longer respond: birch." in text, "servers are unhealthy" in text) == (True, True)


# -- lost-token


@pytest.mark.runs("always")
def test_a_restore_brings_the_leaked_token_back_after_the_last_step(cluster):
    client = client_of(cluster)
    client.put("/v1/acl/token", {"Name": "leaked", "Type": "client", "Policies": ["none"]})
    client.save("before.snap")
    incident = Incident("lost-token", cluster, leaked="leaked")
    assert "is rejected by the servers" in incident.checked_summary().text
    client.restore("before.snap")
    summary = incident.checked_summary()
    assert (summary.ok, "still accepts the leaked token" in summary.text) == (False, True)


def test_the_state_of_a_lock_out_is_the_current_one(cluster):
    incident = Incident("lost-token", cluster)
    before = incident.summary()
    incident.runbook.client.put("/v1/acl/policy/backdoor", {"Name": "backdoor", "Rules": 'node { policy = "write" }'})
    after = incident.summary()
    assert ("2 differences" in before.todo[0], "3 differences" in after.todo[0]) == (True, True)
    assert [row for row in after.details[0].rows if "Back:" in row[1]] == [
        row for row in before.details[0].rows if "Back:" in row[1]
    ]
