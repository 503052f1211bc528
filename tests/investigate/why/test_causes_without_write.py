"""Causes that are not writes. `farm/` is from Nomad 1.11.3, where each expected command repaired its job."""

from __future__ import annotations

from pathlib import Path

import pytest

import snapkit
from snapkit._internal.procedures import BRING_KEYS
from tests.investigate.why.cluster import EXIT, NO_IMAGE, SECOND, Cluster, at, blocked
from tests.support import forge

FARM = Path(__file__).with_name("farm")
RUN = "render/dispatch-1798429436-9ac0f857"
SECRET = "11111111-2222-3333-4444-555555555555"


@pytest.fixture(scope="module")
def days():
    with snapkit.open(FARM / "day1.snap") as a, snapkit.open(FARM / "day2.snap") as b:
        yield [a, b]


@pytest.mark.parametrize(
    ("job", "facts", "command"),
    [
        ("raftsave", ['token "snapshots"', "expired", "03:44:49"], []),
        ("ledger", ["cedar was drained", "sticky"], ["node", "drain", "-disable"]),
        ("catalog", ["127.0.3.10", "hazel"], ["alloc", "stop", "-detach"]),
        ("notes", ["hazel was restarted", "prestart task prepare"], ["alloc", "stop", "-detach"]),
        (RUN, ["was stopped"], ["job", "inspect", "-namespace=farm"]),
    ],
)
def test_the_answer_names_the_cause(days, job, facts, command):
    answer = snapkit.why(("farm", job), days)
    assert [fact for fact in facts if fact not in answer.answer] == []
    assert answer.command.split()[1:4] == command
    assert answer.needs_attention


def test_the_stop_of_a_run_is_an_action(days):
    answer = snapkit.why(("farm", RUN), days)
    assert '1 s earlier with token "pack-ci"' in answer.cause.link
    assert "dispatch job farm/render again" in answer.advice
    assert snapkit.actions(days).Summary.str.contains(f"stopped job farm/{RUN}").sum() == 1


def test_a_drain_that_cannot_finish_names_the_job(days):
    nodes = snapkit.cluster_overview(days[1]).parts[1]
    meaning = nodes.rows[0].cells[-1]
    assert "can't finish" in meaning
    assert "farm/mailer" in meaning
    assert "ledger" not in meaning  # it has left the node
    assert any(meaning in note.lower() for note in snapkit.why("mailer", days).notes)


def test_a_renamed_job_is_told_its_own_path(days):
    assert "nomad/jobs/storefront" in snapkit.why("storefront", days).advice


@pytest.mark.parametrize(("job", "need"), [("vpn", "meta.uplink=yes"), ("shipper", "dc1")])
def test_an_obstacle_is_only_a_note(days, job, need):
    answer = snapkit.why(job, days)
    assert need in answer.start_obstacle
    assert "would not start again" in answer.notes[0]
    assert not answer.needs_attention


def test_servers_that_were_away(days):
    system, service = (snapkit.why(job, *days, FARM / "day3.snap") for job in ("dnsd", "billing"))
    assert "servers were unreachable" in system.diagnosis
    assert "-force-reschedule" in system.command
    assert "servers were unreachable" in service.notes[0]
    assert not service.needs_attention


def test_the_report_has_the_diagnosis():
    first_screen = snapkit.handout(FARM / "day1.snap", FARM / "day2.snap").to_html().partition("<pre")[0]
    assert "hazel was restarted" in first_screen


def test_a_key_in_a_kms_is_not_in_the_keystore():
    answer = snapkit.why("till", FARM / "kms-3-rekeyed.snap", FARM / "kms-4-broken.snap")
    assert any("KMS" in detail for detail in answer.cause.details)
    assert BRING_KEYS.reference in answer.advice
    assert "keystore" not in answer.to_text()


# -- near misses


def moment(index):
    return forge.go_time(62_135_596_800 + at(index) // SECOND)


@pytest.mark.parametrize(
    ("expiry", "failure", "is_cause"), [(7, EXIT, True), (2, EXIT, False), (99, EXIT, False), (7, NO_IMAGE, False)]
)
def test_a_token_has_to_expire_between_the_last_start_and_a_crash(expiry, failure, is_cause):
    cluster = Cluster(Env={"NOMAD_TOKEN": SECRET})
    token = {"AccessorID": "a", "SecretID": SECRET, "Name": "poller", "ExpirationTime": moment(expiry)}
    cluster.tables["acl_tokens"] = [token | {"CreateIndex": 1, "ModifyIndex": 1}]
    cluster.save()
    cluster.index += 2
    cluster.run(failure)
    answer = cluster.why()
    assert ("poller" in answer.diagnosis) == is_cause
    assert SECRET not in answer.to_text()


@pytest.mark.parametrize(("minutes", "is_cause"), [(1, True), (60, False)])
def test_a_crash_long_after_a_restart_has_another_cause(minutes, is_cause):
    cluster = Cluster()
    [alloc] = cluster.allocs
    restart = {"Type": "Failed Restoring Task", "Time": at(cluster.index + 1)}
    cluster.index += 1 + minutes
    events = [restart, restart | {"Type": "Started"}, {"Type": "Terminated", "ExitCode": 1, "Time": at(cluster.index)}]
    alloc |= {"ClientStatus": "failed", "TaskStates": {"app": {"State": "dead", "Failed": True, "Events": events}}}
    answer = cluster.why()
    assert bool(answer.diagnosis) == is_cause
    assert answer.command.startswith("nomad alloc logs")


@pytest.mark.parametrize(
    ("address", "node", "is_lost", "is_replaced"),
    [
        ("10.0.0.1", {}, True, True),
        ("10.0.0.1", {"SchedulingEligibility": "ineligible"}, True, False),
        ("10.0.0.1", {"Attributes": {}}, True, False),
        ("172.17.0.2", {}, False, False),
    ],
)
def test_an_allocation_is_stopped_only_if_it_can_be_replaced(address, node, is_lost, is_replaced):
    cluster = Cluster()
    [alloc] = cluster.allocs
    alloc["AllocatedResources"] = {"Shared": {"Ports": [{"HostIP": "10.0.0.1"}]}}
    cluster.nodes[0] |= node | {"NodeResources": {"NodeNetworks": [{"Addresses": [{"Address": "10.0.0.2"}]}]}}
    service = {"ID": "s", "ServiceName": "web", "AllocID": alloc["ID"], "NodeID": "old", "Address": address}
    cluster.tables["services"] = [service]
    answer = cluster.why()
    assert bool(answer.diagnosis) == is_lost
    assert answer.command.startswith("nomad alloc stop") == is_replaced


@pytest.mark.parametrize(
    ("message", "verb"), [("", "eligibility"), ("shutting down", "eligibility"), ("disk is failing", "status")]
)
def test_a_drain_with_a_message_is_not_undone(message, verb):
    cluster = Cluster()
    index = cluster.write()["ModifyIndex"]
    drain = {"StartedAt": moment(index), "UpdatedAt": moment(index), "Status": "complete", "Meta": {"message": message}}
    events = [{"Message": "Node drain strategy set", "Timestamp": moment(index), "CreateIndex": index}]
    cluster.nodes[0] |= {
        "SchedulingEligibility": "ineligible",
        "LastDrain": drain,
        "Events": events,
        "ModifyIndex": index,
    }
    blocked(cluster, "")
    answer = cluster.why()
    assert answer.command.startswith(f"nomad node {verb}")
    assert message in answer.to_text()


@pytest.mark.parametrize(("kind", "command"), [("system", "nomad job eval"), ("service", "nomad alloc status")])
def test_only_a_system_job_is_rescheduled_by_force(kind, command):
    cluster = Cluster()
    cluster.versions[-1]["Type"] = kind
    message = "Template failed: nomad.var.block(a@default.global): 500 (No cluster leader)"
    cluster.run([{"Type": "Killing", "DisplayMessage": message, "Details": {"fails_task": "true"}}])
    answer = cluster.why()
    assert "servers were unreachable" in answer.diagnosis
    assert answer.command.startswith(command)


@pytest.mark.parametrize(("step", "verb"), [("Task Setup", "revert"), ("Alloc Unhealthy", "history")])
def test_a_stop_during_a_deployment_is_no_failure(step, verb):
    cluster = Cluster()
    cluster.run([{"Type": name} for name in ("Started", step, "Killing", "Terminated")])
    cluster.stop()
    cluster.allocs[0] |= {"ClientStatus": "complete", "DeploymentStatus": {"Healthy": False}}
    assert cluster.why().command.startswith(f"nomad job {verb}")


def test_a_system_job_is_not_missing_on_a_node_that_is_gone():
    cluster = Cluster()
    cluster.versions[-1]["Type"] = "system"
    cluster.tables["evals"] = [{"ID": "e", "Namespace": "default", "JobID": "web", "QueuedAllocations": {"web": 1}}]
    assert cluster.why().works
    cluster.add_node("full", {})
    assert not cluster.why().works
