"""An action of the snapshots stays unless the log has the same write, and then the two are one action."""

import base64
import json

import msgpack
import pytest

import snapkit
from snapkit._internal.raftlog.verbs import Verb
from snapkit.analysis.actions.merge import _has_effect_of, _merge_actions
from snapkit.analysis.actions.objects import Action
from snapkit.analysis.log import audit
from tests.cli import output_of
from tests.histories.series import series_named
from tests.support.merged_actions import ADMIN, BASE, BY_ADMIN, merged

POLICY = {"Name": "ops", "Rules": "", "CreateIndex": 5, "ModifyIndex": 5}
NODE = {"ID": "n1", "Name": "c1", "SecretID": "s-node", "Status": "ready", "CreateIndex": 3, "ModifyIndex": 3}
BY_SERVER = {"Region": ""}


def variable(index, data, **fields):
    record = {"Namespace": "default", "Path": "a", "CreateIndex": 5, "ModifyIndex": index, "Data": data}
    return record | {"CreateTime": 1, "ModifyTime": index} | fields


def test_a_write_that_both_have_is_listed_once_with_its_token():
    changed = POLICY | {"Description": "new", "ModifyIndex": 15}
    requests = {15: ("ACLPolicyUpsert", BY_ADMIN | {"Policies": [changed]})}
    assert merged({"acl_policies": [POLICY]}, {"acl_policies": [changed]}, requests) == [("changed", 15, "admin")]


def test_a_write_stays_although_the_log_covers_it_and_does_not_list_it():
    changed = POLICY | {"Description": "new", "ModifyIndex": 15}
    assert merged({"acl_policies": [POLICY]}, {"acl_policies": [changed]}, {}) == [("changed", 15, "unknown")]


def test_a_deletion_stays_unless_the_log_has_a_deletion():
    before = {"acl_policies": [POLICY]}
    change = {17: ("ACLPolicyUpsert", BY_ADMIN | {"Policies": [POLICY]})}
    assert merged(before, {}, change, first=16, last=18) == [("changed", 17, "admin"), ("deleted", 20, "unknown")]
    deletion = {17: ("ACLPolicyDelete", BY_ADMIN | {"Names": ["ops"]})}
    assert merged(before, {}, deletion, first=16, last=18) == [("deleted", 17, "admin")]


def test_a_creation_is_not_reduced_to_a_write():
    created = POLICY | {"CreateIndex": 15, "ModifyIndex": 15}
    requests = {15: ("ACLPolicyUpsert", BY_ADMIN | {"Policies": [created]})}
    assert merged({}, {"acl_policies": [created]}, requests, first=14) == [("created", 15, "admin")]


def test_a_certain_action_of_a_server_stays_and_names_nomad():
    requests = {15: ("NodeBatchDeregister", BY_SERVER | {"NodeIDs": ["n1"]})}
    assert merged({"nodes": [NODE]}, {}, requests) == [("removed", 15, "Nomad")]


def test_an_automatic_rollback_does_not_get_the_token_of_the_request_that_caused_it():
    job = ("default", "web")
    shown = Action(Verb.ROLLED_BACK, "jobs", job, (10, 20), index=15)
    logged = Action(Verb.ROLLED_BACK, "jobs", job, (10, 20), index=15, accessor="a-admin")
    assert _merge_actions(logged, shown).accessor == ""


def test_only_a_log_that_covers_a_guess_settles_it():
    before = {"nodes": [NODE | {"Status": "down"}]}  # Nomad removes such a node by itself.
    assert merged(before, {}, {}) == []
    assert merged(before, {}, {}, first=12) == [("removed", 20, "unknown")]


def test_a_user_who_deletes_an_expired_token_is_not_taken_for_nomad():
    expired = {"AccessorID": "a-old", "CreateIndex": 4, "ModifyIndex": 4, "ExpirationTime": msgpack.Timestamp(1)}
    indexes = [*BASE["indexes"], {"Key": "acl_token", "Value": 15}]
    requests = {15: ("ACLTokenDelete", BY_ADMIN | {"AccessorIDs": ["a-old"]})}
    assert merged({"acl_tokens": [ADMIN, expired]}, {"indexes": indexes}, requests) == [("deleted", 15, "admin")]


@pytest.mark.parametrize("sender", [BY_ADMIN, BY_SERVER], ids=["released", "expired"])
def test_the_end_of_a_lock_neither_hides_nor_repeats_the_write_before_it(sender):
    before = {"variables": [variable(5, b"old")]}
    after = {"variables": [variable(18, b"new", ModifyTime=14)]}
    locked = variable(5, b"new", Lock={"ID": "lock"})
    is_user = sender is BY_ADMIN  # A server releases an expired lock without its ID.
    requests = {
        14: ("VarApplyState", BY_ADMIN | {"Op": "lock-acquire", "Var": locked}),
        18: ("VarApplyState", sender | {"Op": "lock-release", "Var": locked if is_user else variable(5, b"new")}),
    }
    release = [("unlocked", 18, "admin")] if is_user else []
    assert merged(before, after, requests) == [("locked", 14, "admin"), *release]
    assert merged(before, after, requests, first=16) == [*release, ("changed", 18, "unknown")]


def test_a_task_is_an_author():
    claims = {"nomad_namespace": "ci", "nomad_job_id": "deployer", "nomad_allocation_id": "a1"}
    identity = f"header.{base64.urlsafe_b64encode(json.dumps(claims).encode()).decode()}.signature"
    requests = {15: ("VarApplyState", {"AuthToken": identity, "Op": "set", "Var": variable(0, b"new")})}
    assert merged({}, {}, requests) == [("created", 15, "task of ci/deployer")]


def test_a_node_is_the_author_of_its_drain_but_not_of_its_reports():
    by_node = {"AuthToken": "s-node", "Region": "global", "NodeID": "n1"}
    requests = {
        14: ("NodeUpdateStatus", by_node | {"Status": "ready"}),
        15: ("NodeUpdateDrain", by_node | {"DrainStrategy": {"Deadline": 1}, "Meta": {"message": "spot"}}),
    }
    nodes = {"nodes": [NODE]}
    assert merged(nodes, nodes, requests, columns=("Summary", "Author")) == [('drained node c1: "spot"', "node c1")]


def test_the_job_of_a_task_is_in_every_view_with_its_author(tmp_path):
    series = series_named("task-writes-1.11.3")
    author = "task of default/deployer"
    assert list(snapkit.history("jobs/default/second", log=series.log).frame["Author"]) == [author]
    events = snapkit.timeline(*series.snapshots, log=series.log)
    assert list(events[events["Object"] == "jobs/default/second"]["Author"]) == [author]
    assert not snapkit.triage(*series.snapshots, log=series.log).ok
    audit.append(series.log, tmp_path / "audit.jsonl")
    assert f"{author}  registered default/second" in output_of("log", tmp_path / "audit.jsonl")


def test_the_purge_of_a_run_and_a_drain_are_the_same_with_and_without_the_log():
    series = series_named("self-drain-1.11.3")
    for log in series.logs:
        history = snapkit.history("jobs/default/render", *series.snapshots, log=log).frame
        assert history["Summary"].iloc[-1] == "purged a run of job default/render: dispatch-1798320393-50a2d7eb"
        drains = series.ask(snapkit.actions, *series.snapshots, log=log).query("Action == 'drained'")
        assert drains[["Summary", "Author"]].to_numpy().tolist() == [['drained node c1: "shutting down"', "node c1"]]


@pytest.mark.parametrize("verb", [Verb.STOPPED, Verb.PURGED])
def test_a_request_on_a_run_does_not_explain_the_same_change_of_its_parent(verb):
    parent, run = ("shop", "report"), ("shop", "report/periodic-1795471800")
    shown = Action(verb, "jobs", parent, (10, 20))
    assert _has_effect_of(Action(verb, "jobs", parent, (10, 20), index=18), shown)
    assert not _has_effect_of(Action(verb, "jobs", run, (10, 20), index=18), shown)


@pytest.mark.parametrize("copied", [0, 1], ids=["previous version", "current version"])
def test_a_dispatch_during_a_registration_lists_only_its_own_inputs(copied):
    job = {"Namespace": "default", "ID": "render", "Meta": {}}
    versions = [job | {"Version": number, "Priority": 50 + number, "SubmitTime": 1 + number} for number in (0, 1)]
    run = versions[copied] | {"ID": "render/dispatch-1798320393-50a2d7eb", "Meta": {"x": "1"}, "SubmitTime": 3}
    requests = {index: ("JobRegister", {"Job": each} | BY_ADMIN) for index, each in enumerate([*versions, run], 12)}
    summaries = merged({}, {}, requests, columns=["Summary"])
    assert summaries[-1] == ("dispatched job default/render: Meta.x added",)
