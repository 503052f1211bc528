"""`recover` writes what somebody has changed, and nothing that a server has set, in known and in unknown fields."""

import copy
import io
from dataclasses import replace

import pytest

import snapkit
from snapkit import archive
from snapkit._internal.model.responses import JobPlan
from snapkit.client.cluster_errors import ServerError
from snapkit.restore import recover as module
from snapkit.restore.objects.api_objects import api_objects
from snapkit.restore.objects.live_differences import described_differences, differences
from snapkit.restore.recover import RecoverError, changed_or_omitted, recover
from snapkit.snapshot.edit import edited
from tests.conftest import path_of
from tests.support import samples
from tests.support.series_2_1 import of_2_1


def actions(backup, live, *objects, version=""):
    with snapkit.serve(of_2_1(live), version=version) as cluster, snapkit.open(of_2_1(backup)) as snap:
        client = snapkit.Client(cluster.address, token=cluster.token)
        selected = objects or changed_or_omitted(client, snap, ["jobs", "node_pools"])
        steps = recover(client, snap, selected, dry_run=True, overwrite=True).step_list
    return {step.obj.key[-1]: step.action for step in steps if step.action not in ("same", "omit")}


def test_batch_jobs_that_have_only_left_their_queue_are_not_written():
    assert actions(3, 4) == {"train-a": "update", "render": "update"}
    assert actions(3, 4, *(f"jobs/research/train-{each}" for each in "bcd")) == {}


def test_an_upgrade_changes_no_object():
    assert actions(1, 2) == {}
    assert actions(1, 2, "jobs/default/ledger", "jobs/research/indexer", "node_pools/crunch") == {}


def test_a_pool_that_has_gained_a_queue_has_changed():
    assert actions(1, 3, "node_pools/crunch") == {"crunch": "update"}


def test_a_queue_is_not_written_to_a_release_without_queues():
    assert actions(3, 1, "node_pools/crunch", version="1.11.3") == {"crunch": "blocked"}


# -- unknown fields

ABSENT = object()
WRITE = {"CreateIndex": 5, "ModifyIndex": 5}
RECORDS = {
    "jobs": {"Namespace": "n", "ID": "x", "Type": "batch", "JobModifyIndex": 5, "SubmitTime": 7},
    "node_pools": {"Name": "x"},
    "namespaces": {"Name": "x"},
    "acl_policies": {"Name": "x"},
    "acl_roles": {"ID": "x", "Name": "x"},
    "acl_auth_methods": {"Name": "x"},
    "acl_binding_rules": {"ID": "x"},
    "acl_tokens": {"AccessorID": "x", "Roles": []},
}


def saved_and_live(table, saved, live, is_rewritten):
    """Return an object of a backup and its live form, with two values of an unknown field."""
    record = RECORDS[table] | WRITE
    with snapkit.open(samples.archive({table: [record | ({} if saved is ABSENT else {"Later": saved})]})) as snap:
        [obj] = api_objects(snap, [(table, "n", "x") if table == "jobs" else (table, "x")])
    body = {name: value for name, value in copy.deepcopy(obj.body).items() if name != "Later"} | record
    if is_rewritten:
        body |= {name: 9 for name in ("ModifyIndex", "JobModifyIndex") if name in record}
    return obj, body | ({} if live is ABSENT else {"Later": live})


@pytest.mark.parametrize("table", RECORDS)
@pytest.mark.parametrize(
    ("saved", "live", "if_untouched", "if_rewritten"),
    [
        (ABSENT, "standard", False, True),
        (ABSENT, False, False, False),
        (False, ABSENT, False, False),
        (False, True, False, True),
        (3600, "1h0m0s", False, True),
        (None, False, False, True),
        (None, {}, False, True),
        ({"Fifo": None}, {"Fifo": {}}, False, True),
        ({"Fifo": {}}, None, True, True),
        (True, ABSENT, False, True),
        (8, 8, False, False),
    ],
)
def test_an_unknown_field_counts_if_somebody_may_have_set_it(table, saved, live, if_untouched, if_rewritten):
    found = [any(differences(*saved_and_live(table, saved, live, each), None)) for each in (False, True)]
    assert found == [if_untouched, if_rewritten]


@pytest.fixture
def variable():
    """Return a variable whose record has an unknown field with a secret."""

    def add_field(variable):
        variable[b"Later"] = b"saved secret"
        return True

    out = io.BytesIO()
    with snapkit.open(path_of("v2.0.5/thursday")) as snap:
        state = b"".join(edited(snap, {"variables": add_field}))
        archive.write_to(out, snap.archive.meta, [state], len(state))
    with snapkit.open(out.getvalue()) as snap:
        return api_objects(snap, "variables/payments/psp/credentials")[0]


@pytest.mark.runs("always")
def test_the_unknown_field_of_a_variable_is_sent(variable):
    assert (sorted(variable.body), variable.body["Later"]) == (["Items", "Later", "Namespace", "Path"], "saved secret")


@pytest.mark.parametrize(
    ("is_rewritten", "value", "expected"),
    [(True, "saved secret", []), (True, "live secret", ["Later"]), (False, "live secret", []), (False, "", ["Later"])],
)
def test_the_unknown_field_of_a_variable_is_compared_and_masked(variable, is_rewritten, value, expected):
    live = variable.body | variable.marks | {"Later": value, "ModifyTime": 1, "Lock": {"ID": "held"}}
    live["ModifyIndex"] += is_rewritten
    found = list(differences(variable, live, lambda _: "masked"))
    assert [path for path, *_ in found] == expected
    assert "secret" not in repr(found) + repr(described_differences(variable, live, lambda _: "masked"))


@pytest.mark.parametrize(("saved", "value"), [(0, 5), (True, False), (None, {})])
def test_the_unknown_field_of_a_variable_is_shown_like_that_of_a_pool(variable, saved, value):
    variable = replace(variable, body=variable.body | {"Later": saved})
    live = variable.body | {"Later": value, "Items": variable.body["Items"] | {"new": "1"}}
    of_pool = described_differences(*saved_and_live("node_pools", saved, value, True), None)
    assert len(of_pool) == 1
    assert described_differences(variable, live, None) == ['Items["new"]: 1 → none', *of_pool]


@pytest.fixture
def newer(monkeypatch):
    """Return a client for a cluster whose objects have the unknown field `Later`. Its job plans have `diff`."""
    find_live = module.find_live

    def find_with_field(client, obj):
        live = find_live(client, obj)
        return live and live | {"Later": "live"}

    def plan_job(client, obj):
        if client.diff is None:
            raise ServerError("Permission denied.", status=403)
        return JobPlan(Diff={"Type": client.diff})

    monkeypatch.setattr(module, "find_live", find_with_field)
    monkeypatch.setattr(module, "plan_job", plan_job)
    monkeypatch.setattr(module, "is_served_snapshot", lambda _: False)
    with snapkit.serve(of_2_1(4)) as cluster:
        yield snapkit.Client(cluster.address, token=cluster.token)


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(("diff", "expected"), [("None", []), ("Edited", ["Later"]), (None, ["Later"])])
def test_the_plan_decides_about_a_job_that_was_submitted_again(newer, diff, expected):
    newer.diff = diff
    with snapkit.open(of_2_1(3)) as snap:
        [job] = api_objects(snap, "jobs/research/indexer")
    live = module.find_live(newer, job)
    assert [path for path, *_ in module._differences(newer, job, live, None)] == expected
    other = replace(job, body=job.body | {"Priority": 7})
    assert [path for path, *_ in module._differences(newer, other, live, None)] == ["Priority", *expected]


def test_a_pool_is_recovered_although_the_server_sets_an_unknown_field(newer):
    [step] = recover(newer, of_2_1(3), "node_pools/render", overwrite=True).step_list
    assert (step.result, step.differs) == ("written", False)
    assert "Later" in step.note


def test_an_unknown_setting_that_the_server_drops_is_an_error(newer, monkeypatch):
    write = module.write

    def write_without_setting(client, obj, *live):
        return write(client, replace(obj, body={"Name": "edge"}), *live)

    monkeypatch.setattr(module, "write", write_without_setting)
    backup = samples.archive({"node_pools": [{"Name": "edge", "Setting": 3} | WRITE]})
    with pytest.raises(RecoverError, match="differs in Setting"):
        recover(newer, backup, "node_pools/edge", accept=["preflight.other-cluster"])
