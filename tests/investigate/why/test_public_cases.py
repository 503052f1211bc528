"""Cases from Nomad's issue tracker, staged on a server with Nomad 2.0.5."""

from pathlib import Path

import pytest

import snapkit

PUBLIC = Path(__file__).parent / "public"
BACKUPS = sorted((Path(__file__).parents[2] / "cli" / "mixed-releases").glob("*.snap"))


@pytest.mark.parametrize("first", [0, 2])
def test_a_paused_release_is_resumed(first):
    answer = snapkit.why("api", BACKUPS[first:])
    assert (answer.diagnosis, answer.changes) == ("the deployment of version 1 is paused", [])
    assert answer.command == "nomad deployment resume -detach -namespace=default 2e288db2-1c5c-1385-218d-b8a57c26106d"
    assert (answer.began, answer.earlier_outages) == (None, [])


@pytest.mark.parametrize("count", [2, 3])
def test_a_drain_stays_the_cause_of_a_batch_job_after_the_node_is_back(count):
    answer = snapkit.why("crunch", BACKUPS[:count])
    assert [(change.role, change.headline) for change in answer.changes] == [("cause", "node app-2 was drained")]
    assert answer.advice.startswith("Nomad will not run job crunch again by itself")
    assert answer.command == ""


@pytest.mark.parametrize("files", [["new-node"], ["full-node", "new-node"]])
def test_a_node_that_joined_as_ineligible_is_enabled(files):
    answer = snapkit.why("train", [PUBLIC / f"{name}.snap" for name in files])
    assert "Node gpu-1 is ineligible." in answer.symptoms
    assert answer.command == "nomad node eligibility -enable fa5953c4-9480-9312-9551-99702c87558e"


@pytest.mark.parametrize("files", [["new-node"], ["full-node", "new-node"]])
def test_a_new_job_keeps_its_cause_with_an_earlier_snapshot(files):
    answer = snapkit.why("logs", [PUBLIC / f"{name}.snap" for name in files])
    assert answer.cause.reason == "job big reserved the memory that job logs needs on node app-2"


def test_an_ignored_memory_max_is_named():
    answer = snapkit.why("resize", PUBLIC / "memory-max.snap")
    assert "limit is 32 MB. Nomad ignored memory_max = 512, because memory oversubscription" in answer.evidence


def test_the_stalled_update_of_a_system_job_is_continued():
    """The snapshot is from Nomad 1.11.3, where this command finished the update."""
    answer = snapkit.why("shipper", PUBLIC / "stalled-update.snap")
    assert answer.command == "nomad job eval -namespace=default -detach shipper"


def test_a_stopped_allocation_that_holds_the_memory_is_named():
    answer = snapkit.why("indexer", PUBLIC / "before-hung-stop.snap", PUBLIC / "hung-stop.snap")
    assert "stopped allocation fedabcbc of job render" in " ".join(answer.to_text().split())
    assert answer.command.startswith("nomad alloc status -namespace=default fedabcbc-")
