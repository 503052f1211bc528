"""A Raft log follows `job run -preserve-counts` and `-preserve-resources`, or says that the values are unknown."""

from __future__ import annotations

import json

import pytest

import snapkit
from snapkit._internal.schema.codec import unpack
from snapkit.analysis.actions import Series
from snapkit.analysis.actions.ledger import ledger
from snapkit.errors import SnapshotError
from snapkit.restore.objects.object_files import write_files
from snapkit.restore.objects.older_states import open_from_log
from tests.analysis.actions.made_logs import BY_CI, log_after, opened
from tests.investigate.triage.builders import job

pytestmark = pytest.mark.filterwarnings("ignore:Entries .* are missing")

WEB = ("jobs", "default", "web")
BOTH = {"counts": True, "resources": True}


def web(count, cpu, image="web:1", groups=("g",)):
    task = {"Name": "app", "Driver": "docker", "Config": {"image": image}, "Resources": {"CPU": cpu, "MemoryMB": 64}}
    return job(TaskGroups=[{"Name": name, "Count": count, "Tasks": [task]} for name in groups])


def run(write, counts=False, resources=False):
    record = {name: value for name, value in write.record.items() if name != "source"}
    return "JobRegister", {"Job": record, "PreserveCounts": counts, "PreserveResources": resources} | BY_CI


def values(log):
    groups = unpack(log.record(*WEB, index=log.last))[b"TaskGroups"]
    return [(group[b"Count"], group[b"Tasks"][0][b"Resources"][b"CPU"]) for group in groups]


def changed_values(first, log):
    """Return the changes of counts and resources in each action of the log."""
    actions = [action for action in ledger(Series([first], log)) if action.latest_index > first.meta.index]
    changes = ([each for each in action.changes if each.path.startswith("TaskGroups")] for action in actions)
    return [[each.values(None) for each in found if "image" not in each.path] for found in changes]


@pytest.mark.parametrize(
    ("flags", "expected"),
    [({}, (1, 20)), ({"counts": True}, (6, 20)), ({"resources": True}, (1, 300)), (BOTH, (6, 300))],
)
def test_the_job_has_the_values_that_the_servers_store(flags, expected):
    [first] = opened(web(6, 300))
    assert values(log_after(first, [run(web(1, 20, groups=("g", "new")), **flags)])) == [expected, (1, 20)]


@pytest.mark.runs("always")
def test_the_count_changes_only_without_the_flag():
    [first] = opened(web(6, 20))
    log = log_after(first, [run(web(1, 20, "web:2"), counts=True), run(web(1, 20, "web:3"))])
    assert changed_values(first, log) == [[], [(6, 1)]]


def test_a_new_job_and_a_request_of_an_older_release_have_their_own_values():
    [first] = opened([])
    assert values(log_after(first, [run(web(1, 20), **BOTH)])) == [(1, 20)]
    name, request = run(web(6, 20), counts=True)
    del request["PreserveResources"]
    assert "unknown" not in log_after(first, [None, (name, request)]).writes["Description"].iloc[-1]


@pytest.mark.parametrize("earlier", [[], web(6, 300)], ids=["no version", "a version before a gap"])
def test_no_change_from_or_to_an_unknown_value_is_invented(earlier):
    [first] = opened(earlier)
    requests = [run(web(0, 20, "web:2"), **BOTH), run(web(2, 30, "web:3"), **BOTH), run(web(900, 40, "web:4"))]
    log = log_after(first, [None, *requests, run(web(4, 40, "web:5"))])
    assert changed_values(first, log) == [[], [], [], [(900, 4)]]
    assert ["unknown" in text for text in log.writes["Description"]] == [True, True, True, False]
    assert ["Count" in text or "CPU" in text for text in log.writes["Summary"]] == [False, False, False, True]
    assert not [each.check for each in snapkit.triage(first, log=log).finding_list if "scaled" in each.check]


def test_a_later_snapshot_has_the_values():
    first, _ = opened([], [])
    _, later = opened([], [web(6, 300), web(6, 300, "web:2")])
    log = log_after(first, [None, run(web(1, 20), **BOTH)], later)
    assert values(log) == [(6, 300)]


@pytest.mark.runs("always")
def test_a_recovery_leaves_unknown_values_to_the_operator(tmp_path):
    [first] = opened([])
    log = log_after(first, [None, run(web(1, 20), counts=True)])
    with pytest.raises(SnapshotError, match=r"The counts of job default/web .* are unknown.* --to DIR"):
        open_from_log(log, [WEB], log.last)
    with open_from_log(log, [WEB], log.last, for_files=True) as snapshot:
        [file] = write_files(snapshot, [WEB], tmp_path)
    [group] = json.loads(file.path.read_text())["Job"]["TaskGroups"]
    assert (group["Count"], group["Tasks"][0]["Resources"]["CPU"]) == ("UNKNOWN (submitted as 1)", 20)
    assert "snapkit" not in file.path.read_text()
    assert "counts of the job are unknown" in file.notes[0]
