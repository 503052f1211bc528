"""Nomad's own writes are not taken for the work of people. The snapshots are of one small cluster of Nomad 2.0.5."""

import shutil
from collections import Counter
from pathlib import Path

import pandas as pd
import pytest

import snapkit
from snapkit import archive
from snapkit._internal.schema.types import BY_TABLE
from snapkit.analysis.actions import BY_NOMAD, Series, actions, find_actions
from snapkit.analysis.actions.jobs import JobActions
from snapkit.analysis.records.packed import is_dead
from snapkit.diff.history import history
from snapkit.investigate.fleet.catalog import Catalog
from snapkit.investigate.triage import triage
from snapkit.investigate.triage.action_index import ClusterActions
from snapkit.snapshot.edit import Edits, edited
from tests.support import forge
from tests.support.forge import pack

SNAPSHOTS = Path(__file__).parent / "own_writes"
BEFORE, AFTER, LOCKED, MARKED, COLLECTED, POOL, ROTATING, ROTATED, EXPIRED, ENDED, MISSED = SERIES = [
    SNAPSHOTS / f"{name}.snap"
    for name in (
        "before-revert",
        "after-revert",
        "lock-held",
        "person-deployment-actions",
        "after-forced-gc",
        "login-workload-nodepool",
        "before-reencryption",
        "after-reencryption",
        "expired-tokens-removed",
        "after-server-gc",
        "missed-launch",
    )
]
#: Another region of the same cluster. Nobody did anything there.
COPY = SNAPSHOTS / "copied-to-another-region.snap"


def summaries(*snapshots: Path) -> dict[str, tuple[str, str]]:
    frame = actions(*snapshots)
    return dict(zip(frame["Summary"], zip(frame["Action"], frame["Token"], strict=True), strict=True))


def test_an_automatic_rollback_is_nomads_own_work():
    frame = actions(BEFORE, AFTER)
    (rollback,) = frame[frame["Action"] == "rolled back"].to_dict("records")
    assert rollback["Summary"] == (
        "rolled back job default/web: to version 0, because the deployment of version 1 failed"
    )
    assert rollback["Token"] == rollback["Accessor"] == ""
    with snapkit.open(AFTER) as snap:
        failed = snap.deployments[snap.deployments["Status"] == "failed"].iloc[0]
    assert rollback["Time"] == failed["ModifyTime"]
    assert not any(text.startswith("registered job default/web: version 2") for text in frame["Summary"])


def test_without_the_deployment_the_reason_is_not_certain(monkeypatch):
    monkeypatch.setattr(JobActions, "_failures", {})
    text = "rolled back job default/web: to version 0, perhaps because the deployment of version 1 failed"
    assert text in summaries(BEFORE, AFTER)


def test_a_deployment_that_somebody_marked_as_failed_is_named():
    text = "rolled back job default/canary: to version 2, because somebody marked the deployment of version 3 as failed"
    assert text in summaries(AFTER, MARKED)


def test_the_revert_of_a_person_stays_their_work():
    with snapkit.open(MARKED) as snap:
        versions = history("jobs/default/web", AFTER, snap).frame
    assert list(versions["Action"]).count("rolled back") == 1
    assert "registered" in set(versions[versions["Index"] > versions["Index"].min()]["Action"])


def test_triage_does_not_report_a_rollback():
    for finding in triage(BEFORE, AFTER).finding_list:
        assert 2 not in [action.version for action in finding.actions]
        assert "rolled back" not in [action.action for action in finding.actions]


def test_triage_does_not_count_a_rollback_among_the_actions_of_users():
    with snapkit.open(BEFORE) as before, snapkit.open(AFTER) as after:
        cluster = ClusterActions(Series([before, after]), reveal=False)
    assert "rolled back" in [action.action for action in cluster.all_actions]
    assert "rolled back" not in [action.action for action in cluster.user_actions]


@pytest.mark.parametrize(
    ("snapshots", "text"),
    [((MARKED, COLLECTED), "purged job default/canary: perhaps it was only stopped, and Nomad deleted it later")],
)
def test_what_is_not_certain_is_called_so(snapshots, text):
    assert text in summaries(*snapshots)


@pytest.mark.parametrize(
    ("job", "expected"),
    [
        ({"Type": "batch", "Status": "dead"}, True),
        ({"Type": "batch", "Status": "running"}, False),
        ({"Type": "batch", "Status": "dead", "ParameterizedJob": {"Payload": ""}, "Dispatched": True}, True),
        ({"Type": "service", "Status": "dead", "Stop": True}, True),
        ({"Type": "service", "Status": "dead", "Stop": False}, False),  # all of its allocations have failed
    ],
)
def test_nomad_deletes_a_service_only_after_somebody_stopped_it(job, expected):
    assert is_dead(pack(job)) is expected


@pytest.mark.parametrize(("tag", "done"), [(None, "collected"), ({"Name": "good"}, "purged")])
def test_nomad_keeps_a_job_with_a_tagged_version(tag, done):
    """It looks at all versions (jobGC in nomad/core_sched.go)."""
    job = {"Namespace": "default", "ID": "web", "Type": "batch", "Status": "dead", "CreateIndex": 5, "ModifyIndex": 8}
    records = {"jobs": [job | {"Version": 1}], "job_versions": [job | {"Version": 0, "VersionTag": tag}]}
    packed = [forge.record(BY_TABLE[table].byte, each) for table, rows in records.items() for each in rows]
    states = forge.state(*packed), forge.state()
    before, after = (forge.archive(each, forge.meta_json(len(each), Index=i)) for i, each in enumerate(states, 10))
    with snapkit.open(before) as first, snapkit.open(after) as last:
        assert [action.action for action in find_actions(Series([first, last]), between=True, routine=True)] == [done]
        assert len(snapkit.compare(first, last).managed_objects) == (done == "purged")


def test_a_node_pool_that_a_node_created_is_no_work_of_a_person():
    assert not any("node pool gpu" in text for text in summaries(COLLECTED, POOL))


def test_what_another_region_replicated_keeps_its_verb_but_not_its_time():
    frame = actions(COPY)
    assert set(frame["Action"]) == {"created"}
    assert frame["Summary"].str.contains("replicated from the authoritative region").all()
    assert len(frame) == 7
    with snapkit.open(COPY) as snap:
        founded = snap.cluster_metadata["CreateTime"][0]
        events = snap.timeline()
    assert (frame["TimeEarliest"] >= founded - pd.Timedelta("1s")).all(), "not the time of the original"
    (token,) = events[events["Kind"] == "acl_token.created"].to_dict("records")
    assert token["Message"].endswith("in the authoritative region, and replicated")
    assert token["TimeEarliest"] >= founded - pd.Timedelta("1s")
    assert triage(COPY).ok


def test_a_run_that_does_not_fit_the_schedule_was_forced():
    assert summaries(LOCKED, MARKED)["forced a run of job default/tick"] == ("forced a run of", "")
    assert not any(text.startswith("forced") for text in summaries(ENDED, MISSED)), "the new leader made up for a run"


def test_a_leader_makes_up_for_a_run_also_after_a_restore(tmp_path):
    """A restore needs no election, so the term stays the same."""
    with snapkit.open(ENDED) as ended, snapkit.open(MISSED) as missed:
        state, path = list(edited(missed, edits=Edits())), tmp_path / "restored.snap"
        archive.write(path, missed.archive.meta | {"Term": ended.meta.term}, state, sum(map(len, state)))
    assert not any(text.startswith("forced") for text in summaries(ENDED, path))


@pytest.mark.parametrize(
    ("snapshots", "different"),
    [
        ((LOCKED, MARKED), {"canary", "dev", "dispatcher"}),  # a lock ran out
        ((ROTATING, ROTATED), set()),  # variables were encrypted again
        ((ROTATED, EXPIRED), set()),  # tokens expired
        ((ENDED, MISSED), {"own-c3"}),  # node pools have a hash; a job that had ended is gone
    ],
)
def test_what_nomad_changed_is_no_difference_that_people_manage(snapshots, different):
    managed = snapkit.compare(*snapshots).managed
    assert {name or key[-1] for name, key in zip(managed["Name"], managed["Key"], strict=True)} == different


def test_history_says_what_nomad_did_with_a_variable():
    assert list(history("variables/default/nomad/jobs/web", *SERIES).frame["Action"]) == ["created", "re-encrypted"]
    created, unlocked, deleted = history("variables/default/locks/me", *SERIES).frame.to_dict("records")
    assert (created["Action"], unlocked["Action"], deleted["Action"]) == ("created", "unlocked", "deleted")
    assert unlocked["TimeEarliest"] < unlocked["TimeLatest"], "the variable keeps the time of its last write"


def test_a_rolled_back_version_is_in_the_history_of_many_backups(tmp_path):
    for path in (BEFORE, AFTER):
        shutil.copy(path, tmp_path)
    history = Catalog(str(tmp_path)).history("jobs", "default", "web")
    assert history.states["Snapshots"].tolist() == [1, 0, 1]


def test_the_timeline_dates_a_rollback_by_the_failure():
    events = snapkit.timeline(BEFORE, AFTER)
    (event,) = events[events["Message"].str.contains("rolled back")].to_dict("records")
    assert event["Message"] == (
        "Job web in namespace default was rolled back to version 0, because the deployment of version 1 failed"
    )
    (failed,) = events[events["Message"].str.contains("failed, Failed")].to_dict("records")
    assert event["Time"] == failed["Time"]


def test_each_act_of_a_person_is_listed():
    """The people who recorded the snapshots did this, and nothing else that a snapshot shows."""
    found = actions(*SERIES)
    done = found[~found["Action"].isin(BY_NOMAD)].groupby("Table")["Action"].agg(Counter).to_dict()
    assert done == {
        "acl_auth_methods": {"created": 1},
        "acl_binding_rules": {"created": 1},
        "acl_policies": {"created": 3},
        "acl_tokens": {"bootstrapped": 1, "created": 6},  # one by a login
        "jobs": {
            "registered": 14,
            "dispatched": 4,
            "scaled": 1,
            "forced a run of": 1,
            "purged": 3,
            "tagged a version of": 1,
        },
        "root_keys": {"created": 2},
        "nodes": {"added": 1, "drained": 1, "made eligible": 1, "removed": 1},
        "scheduler_config": {"changed": 1},
        "variables": {"created": 3, "deleted": 1},
    }
