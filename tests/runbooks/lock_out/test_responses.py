"""What a response or a record lacks is unknown. It justifies no deletion, and never means that nothing is left."""

import pytest

import snapkit
from snapkit._internal.model.acl import AttachedTasks, Policy, Role
from snapkit._internal.model.decoding import read
from snapkit._internal.schema.codec import pack
from snapkit.client.cluster_errors import ClusterError
from snapkit.runbooks.steps.live_tokens import live_tokens, own_accessor, put_token
from snapkit.runbooks.steps.lost_token.access_without_token import ways_in
from snapkit.runbooks.steps.lost_token.bring_back_plan import _may_serve
from snapkit.runbooks.steps.lost_token.check_details import allocations_part, keys_part, newer_tokens_table
from snapkit.runbooks.steps.lost_token.old_root_keys import old_keys, prepublished_keys
from snapkit.runbooks.steps.lost_token.remaining_access import old_allocations
from snapkit.runbooks.steps.lost_token.removed_objects import TOKENS, AclObject
from snapkit.runbooks.steps.lost_token.work_files import read_record
from snapkit.runbooks.verdict import StepFailedError
from tests.restore.restoring import THURSDAY
from tests.runbooks.lock_out.responder import READS_NODES, answer_with, before_lock_out, obey, token_names
from tests.runbooks.responses import alter, responding
from tests.support import samples

pytestmark = pytest.mark.usefixtures("operator")

ALLOCATION = {"ID": "a", "Namespace": "shop", "JobID": "web", "JobType": "service", "CreateIndex": 5}
ALLOCATION |= {"NodeID": "n", "ClientStatus": "running", "DesiredStatus": "run"}
NEW_TOKEN = {"AccessorID": "a", "SecretID": "s3cret", "CreateIndex": 5}


def allocations(client):
    return old_allocations(client, 9, {})


def new_token(client):
    return put_token(client, {})


@pytest.mark.parametrize("field", [*ALLOCATION, "TaskStates", "FromTheFuture"])
def test_an_incomplete_allocation_is_neither_rescheduled_nor_taken_for_ended(field):
    (old,) = allocations(responding({"/v1/allocations": [ALLOCATION | {field: None}]}))
    part = allocations_part([old], 9, is_next=True)
    assert len(part.tasks) == 1
    assert part.has_commands == (field not in ALLOCATION)
    assert _may_serve(Policy(JobACL=AttachedTasks("shop", "web")), old)


@pytest.mark.parametrize(
    ("request_with", "path", "value"),
    [
        (live_tokens, "/v1/acl/tokens", [{"Name": "intruder"}]),
        (live_tokens, "/v1/acl/tokens", [{"AccessorID": 1}]),
        (own_accessor, "/v1/acl/token/self", {}),
        *((new_token, "/v1/acl/token", NEW_TOKEN | {field: None}) for field in NEW_TOKEN),
        (new_token, "/v1/acl/token", "s3cret"),
        (ways_in, "/v1/acl/binding-rules", [{"AuthMethod": "sso"}]),
        (ways_in, "/v1/acl/policies", [{"Name": None}]),
        (ways_in, "/v1/acl/policies", [{"Name": "its own response is null"}]),
        (ways_in, "/v1/acl/policies", {}),
        (prepublished_keys, "/v1/operator/keyring/keys", {}),
        (allocations, "/v1/allocations", [ALLOCATION | {"CreateIndex": "5"}]),
    ],
)
def test_a_wrong_type_or_a_missing_id_is_a_cluster_error(request_with, path, value):
    with pytest.raises(ClusterError) as raised:
        request_with(responding({path: value}))
    assert "s3cret" not in str(raised.value)


@pytest.mark.runs("always")
def test_an_incomplete_key_is_neither_deleted_nor_taken_for_inactive():
    keys = [{"KeyID": "k", "State": None}, {"State": "prepublished"}, {"KeyID": "next", "State": "prepublished"}]
    assert prepublished_keys(responding({"/v1/operator/keyring/keys": keys})) == ["next"]
    with snapkit.open(samples.archive({"root_keys": keys[:1]})) as live:
        assert keys_part(old_keys(live, 6), "rotate").tasks


def test_a_token_without_an_index_may_be_new():
    tokens = live_tokens(responding({"/v1/acl/tokens": [{"AccessorID": "a"}, {"AccessorID": "b", "CreateIndex": 5}]}))
    assert newer_tokens_table(tokens, 9).rows == [("", "a", "", "unknown")]


def test_a_reduced_policy_keeps_the_unknown_fields_of_its_workload():
    policy = {"Name": "p", "Rules": READS_NODES, "JobACL": {"Namespace": "shop", "JobID": None, "FromTheFuture": 1}}
    (way,) = ways_in(responding({"/v1/acl/policies": [{"Name": "p"}], "/v1/acl/policy/p": policy}))
    assert (way.reduced["JobACL"], way.reduced["Rules"]) == (policy["JobACL"], "")


def test_nil_and_invalid_text_in_a_record_stop_nothing():
    with snapkit.open(samples.archive({"acl_roles": [{"ID": "r", "Policies": [None, {"Name": "p"}]}]})) as state:
        (role,) = read(state, "acl_roles", Role)
        assert role.policy_names == {"p"}
        record = pack({"Name": "?"}).replace(b"?", b"\xff")
        assert AclObject(TOKENS, ("a",), record, state).name == "\ufffd"


@pytest.mark.runs("always")
def test_it_needs_only_the_accessors_of_the_tokens_but_never_trusts_an_empty_list(monkeypatch):
    answer_with(monkeypatch, obey)
    with snapkit.serve(THURSDAY) as cluster:
        run = before_lock_out(cluster.address, cluster.token, "work")
        with monkeypatch.context() as patch:
            alter(patch, "/v1/acl/tokens", lambda _: None)
            with pytest.raises(StepFailedError, match="lacks the token of this lock-out"):
                run.lock_out()
        assert not read_record(run.work, run.cluster_id).finished

        def only_accessors(tokens):
            return [dict.fromkeys(each) | {"AccessorID": each["AccessorID"], "FromTheFuture": [1]} for each in tokens]

        alter(monkeypatch, "/v1/acl/tokens", only_accessors)
        assert run.lock_out().status == "ok"
        assert len(token_names(run.client)) == 1
