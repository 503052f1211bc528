"""Job versions that Nomad has deleted, versions across a restore, and the traces of snapkit's own restore."""

import pytest

import snapkit
from snapkit._internal.model.json_values import from_api
from snapkit._internal.model.nodes import NodeStub
from snapkit.analysis.actions.probes import LOOKALIKE
from snapkit.restore.clients.client_probe import _probe_job
from tests.support import forge, samples

SECOND = 10**9


def version(number, index, priority, **fields):
    return {
        "Namespace": "default", "ID": "web", "Type": "service", "Priority": priority, "Version": number,
        "CreateIndex": 10, "JobModifyIndex": index, "ModifyIndex": index,
        "SubmitTime": (samples.SECONDS + index) * SECOND,
    } | fields  # fmt: skip


def snapshot(index, *versions, **tables):
    tables = {"jobs": versions[-1:], "job_versions": versions} | tables
    content = forge.state(*(samples.records(table, record) for table, rows in tables.items() for record in rows))
    identity = f"2-{index}-{(samples.SECONDS + index) * 1000}"
    return forge.archive(content, forge.meta_json(len(content), Index=index, ID=identity))


FIRST = version(0, 10, 50)


def test_a_change_in_lost_versions_has_a_range_and_no_token():
    snapshots = snapshot(20, FIRST), snapshot(90, version(4, 70, 60, NomadTokenID="ci"))
    row = snapkit.history("jobs/default/web", *snapshots).frame.iloc[-1]
    assert row.Summary == "registered job default/web: one of versions 1 to 4"
    assert (row.Accessor, row.TimeEarliest < row.TimeLatest) == ("", True)
    assert snapkit.timeline(*snapshots).Summary.str.contains("one of versions 1 to 4").sum() == 1


def test_tables_have_the_kinds_of_actions_as_plain_strings():
    snapshots = snapshot(20, FIRST), snapshot(40, FIRST, version(1, 30, 60))
    for frame in (snapkit.actions(*snapshots), snapkit.timeline(*snapshots)):
        assert {type(action) for action in frame.Action.dropna()} == {str}


def test_an_allocation_narrows_the_lost_versions():
    copy = {"ID": "a1", "Namespace": "default", "JobID": "web", "CreateIndex": 31, "Job": version(1, 30, 60)}
    actions = snapkit.actions(snapshot(20, FIRST), snapshot(90, version(4, 70, 60), allocs=[copy]))
    assert [summary.partition(": ")[2] for summary in actions.Summary[1:]] == [
        "version 1, Priority 50 → 60",
        "one of versions 2 to 4",
    ]


@pytest.mark.parametrize("restored", [[snapshot(60, FIRST)], []], ids=["saved", "not saved"])
def test_history_continues_from_the_restored_version(restored):
    before = snapshot(20, FIRST), snapshot(40, FIRST, version(1, 30, 60))
    frame = snapkit.history("jobs/default/web", *before, *restored, snapshot(80, FIRST, version(1, 70, 70))).to_frame()
    assert list(frame.Action) == ["registered", "registered", "restored", "registered"]
    assert [(changes[0]["Before"], changes[0]["After"]) for changes in frame.Changes[1:]] == [
        (50, 60), (60, 50), (50, 70),
    ]  # fmt: skip


def test_a_launch_after_a_restore_is_not_called_forced():
    yearly = {"Type": "batch", "ParentID": "", "Periodic": {"Enabled": True, "SpecType": "cron", "Spec": "0 0 1 1 *"}}
    first, second = version(0, 10, 50, **yearly), version(1, 30, 60, **yearly)
    name = f"web/periodic-{samples.SECONDS + 50}"
    run = first | {"ID": name, "ParentID": "web", "CreateIndex": 50, "JobModifyIndex": 50, "ModifyIndex": 50}
    after = snapshot(60, first, jobs=[first, run], job_versions=[first, run])
    assert "forced a run of" in list(snapkit.actions(snapshot(20, first), after).Action)
    assert "forced a run of" not in list(snapkit.actions(snapshot(40, first, second), after).Action)


EVERY_SECOND = {"Enabled": True, "SpecType": "cron", "Spec": "* * * * * * *"}
PERIODIC = version(0, 10, 50, Type="batch", ParentID="", Stop=False, Periodic=EVERY_SECOND)
NEXT_VERSIONS = {
    "registration": PERIODIC | version(1, 30, 60, Type="batch"),
    "stop": PERIODIC | version(1, 30, 50, Type="batch", Stop=True),
    "stop without a time": PERIODIC | version(1, 30, 50, Type="batch", Stop=True, SubmitTime=PERIODIC["SubmitTime"]),
}


@pytest.mark.parametrize("change", NEXT_VERSIONS)
@pytest.mark.parametrize(
    ("index", "priority", "differs"),
    [(31, 50, False), (80, 50, True), (31, 99, True)],
    ids=["concurrent", "much later", "altered"],
)
def test_only_a_concurrent_launch_can_have_the_previous_version(change, index, priority, differs):
    current = NEXT_VERSIONS[change]
    name = f"web/periodic-{samples.SECONDS + index}"
    run = PERIODIC | version(0, index, priority, Type="batch", ID=name, ParentID="web", CreateIndex=index)
    after = snapshot(90, jobs=[current, run], job_versions=[PERIODIC, current, run])
    history = snapkit.history("jobs/default/web", snapshot(20, PERIODIC), after).frame
    assert history.Action.iloc[-1] == "launched"
    listed = snapkit.actions(snapshot(20, PERIODIC), after, between=True).query("Action == 'launched'")
    assert listed.Description.str.contains("differs from its job").any() == differs


NAME = "snapkit-probe-0123abcd"


def probe(**task):
    node = from_api({"ID": "n1", "Datacenter": "dc1", "Drivers": {"docker": {"Healthy": True}}}, NodeStub)
    job = _probe_job(NAME, [node])
    job["TaskGroups"][0]["Tasks"][0] |= task
    return job | {"CreateIndex": 30, "JobModifyIndex": 30, "ModifyIndex": 30, "Version": 0}


def purged(job, *, keeps_allocations=True):
    """Return the actions on a job that was registered and purged between two snapshots."""
    known = {"Namespace": "default", "JobID": NAME, "Type": job["Type"], "Priority": job["Priority"]}
    evals = [
        known | {"ID": "e1", "TriggeredBy": "job-register", "CreateIndex": 30, "JobModifyIndex": 30},
        known | {"ID": "e2", "TriggeredBy": "job-deregister", "CreateIndex": 35, "JobModifyIndex": 35},
    ]
    allocs = [{"ID": "a1", "Namespace": "default", "JobID": NAME, "CreateIndex": 31, "Job": job}] * keeps_allocations
    actions = snapkit.actions(snapshot(20, FIRST), snapshot(40, FIRST, evals=evals, allocs=allocs))
    return actions[actions.Summary.str.contains(NAME)]


def test_the_probe_is_no_user_action():
    assert purged(probe()).empty


@pytest.mark.parametrize(
    "task",
    [
        {"Config": {"snapkit_probe": True, "image": "miner"}},
        {"Driver": "lenient"},
        {"Templates": [{"EmbeddedTmpl": "x"}]},
        {"Artifacts": [{"GetterSource": "https://example.com/x"}]},
    ],
)
def test_the_name_of_the_probe_hides_no_job(task):
    assert list(purged(probe(**task)).Action) == ["registered", "purged"]


def test_a_probe_of_which_only_evaluations_remain_is_still_listed():
    (summary,) = purged(probe(), keeps_allocations=False).Summary
    assert LOOKALIKE in summary
    (summary,) = purged(probe() | {"Type": "batch"}, keeps_allocations=False).Summary
    assert LOOKALIKE not in summary
