"""An upload counts as rejected, and a cluster as unchanged or restored, only with proof."""

import json

import pytest

from snapkit import Client
from snapkit.client import upload_result
from snapkit.client.cluster_errors import response_error
from tests.client.raw import http
from tests.support import forge, samples

pytestmark = pytest.mark.runs("always")


def agent(region="north", **raft):
    return http(json.dumps({"config": {"Region": region}, "stats": {"raft": raft}}).encode())


def state(job=50, **tables):
    """Return an archive at Raft index 77, with one job and these indexes of tables."""
    indexes = [{"Key": key, "Value": value} for key, value in tables.items()]
    return samples.archive({"indexes": indexes, "jobs": [{"Namespace": "default", "ID": "web", "ModifyIndex": job}]})


@pytest.mark.parametrize(
    ("status", "body", "is_rejected"),
    [
        (403, "Permission denied", True),
        (403, "<html>", False),
        (500, "No cluster leader", True),
        (500, "rpc error: No cluster leader", False),
        (500, "failed to restore from snapshot: Raft error when restoring snapshot: leadership lost", False),
    ],
)
def test_only_nomad_can_reject_an_upload(status, body, is_rejected):
    assert upload_result.is_rejection(response_error(status, body, "", "PUT /", "")) == is_rejected


@pytest.mark.parametrize(
    ("answer", "is_proven"),
    [
        (agent(state="Leader", last_log_index="7"), True),
        (agent(state="Follower", last_contact="12ms", last_log_index="7"), True),
        (agent(state="Leader", last_log_index="8"), False),
        (agent(state="Follower", last_contact="12s", last_log_index="7"), False),
        (agent("south", state="Leader", last_log_index="7"), False),
        (http(b"disk on fire", "500 E"), False),
    ],
    ids=["leader", "follower", "written", "cut off", "another region", "error"],
)
def test_only_a_current_server_of_the_region_proves_that_nothing_was_written(answer, is_proven, raw):
    assert upload_result.is_unwritten_since(Client(raw(answer).address, region="north"), 7) == is_proven


@pytest.mark.parametrize(("newest", "found"), [("8", 8), ("7", None), ("", None)])
def test_only_a_newer_raft_snapshot_ends_the_wait(newest, found, raw):
    assert upload_result.wait_for_snapshot(Client(raw(agent(last_snapshot_index=newest)).address), 7, 0) == found


def test_a_table_that_can_not_be_read_has_index_zero(raw):
    server = raw(http(b"[]", X_Nomad_Index=7), http(b"Permission denied", "403 Forbidden"))
    indexes = upload_result.table_indexes(Client(server.address))
    assert (indexes["jobs"], indexes["acl/tokens"]) == (7, 0)


@pytest.mark.parametrize(
    ("live", "origin"),
    [
        (state(jobs=50, nodes=40), "sent"),
        (state(job=90, jobs=90, nodes=40), "sent"),
        (state(jobs=50), "other"),
        (state(jobs=50, nodes=41), "other"),
        (state(jobs=50, nodes=77), "other"),
        (state(job=60, jobs=90, nodes=40), "other"),
        (forge.archive(forge.LITTLE)[:-9], "unreadable"),
    ],
    ids=["same", "later write", "missing table", "other table", "at the index", "other record", "truncated"],
)
def test_a_state_is_the_sent_one_only_if_all_else_was_written_later(live, origin, raw, open_):
    states = {"sent": open_(state(jobs=50, nodes=40))}
    assert upload_result.detect_state([Client(raw(http(live)).address)], states, 9)[0] == origin
