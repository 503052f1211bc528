"""Each user write in a Raft log is an action, unless servers rejected it. So is a periodic run that only it has."""

from __future__ import annotations

import pytest

import snapkit
from snapkit._internal.raftlog.requests import REQUESTS
from snapkit._internal.schema.types import BY_TABLE
from snapkit.analysis.actions import Series
from snapkit.analysis.actions.ledger import ledger
from snapkit.diff.action_screen import ActionScreen
from snapkit.diff.compare import compare_objects
from tests.analysis.actions.made_logs import BY_CI, BYTES, log_after, opened
from tests.investigate.triage.builders import NEXT_3_AM, job, periodic, put

pytestmark = pytest.mark.filterwarnings("ignore:Entries .* are missing")

REPLICATED = {"Region": ""}
DAY = 24 * 3600


def example_body(name):
    """Return a request of a type with one object, if it has objects."""
    request = next((each for each in REQUESTS if each.name == name), None)
    if name == "JobBatchDeregister" or request is None or request.table not in BY_TABLE:
        return {}
    record = dict.fromkeys(BY_TABLE[request.table].key, "x") | {"VolumeID": "x", "DeploymentID": "x"}
    if request.field in ("Allocs", "NodeEvents", "Updates"):
        return {request.field: {"x": {}}}
    return {request.field: record, "Name": "tag", "Tag": {"Name": "tag"}}


def assert_listed(first, log, index):
    """Check that the actions, the timeline, triage and diff have the write at an index."""
    assert index in list(snapkit.actions(first, log=log)["Index"])
    assert index in list(snapkit.timeline(first, log=log).dropna(subset="Action")["Index"])
    found = snapkit.triage(first, log=log)
    assert index in [action.index for line in found.lines for action in line.actions]
    screen = ActionScreen(compare_objects(first, first), [first, first], Series([first], log))
    assert index in [action.index for action in screen.later]
    assert list(screen.sections(screen.later))


@pytest.mark.parametrize("name", [name for name in BYTES if name != "NodeRegister"])  # Only clients register nodes.
def test_every_type_of_request_with_a_user_s_token_is_listed(name):
    [first] = opened([])
    index = first.meta.index + 2  # After a gap, the object may exist.
    assert_listed(first, log_after(first, [None, (name, example_body(name) | BY_CI)]), index)


EVALUATION = {"Namespace": "default", "JobID": "base"}
LOCKED = {"Namespace": "default", "Path": "leader", "Lock": {"ID": "1"}}


@pytest.mark.parametrize(
    ("name", "by_user", "by_nomad"),
    [
        ("Autopilot", {"Region": "global"}, {"Region": ""}),
        ("EvalDelete", {"Evals": ["e"], "UserInitiated": True}, {"Evals": ["e"], "UserInitiated": False}),
        (
            "AllocUpdateDesiredTransition",
            {"Evals": [EVALUATION | {"TriggeredBy": "job-register"}]},
            {"Evals": [EVALUATION | {"TriggeredBy": "deployment-watcher"}]},
        ),
        (
            "VarApplyState",
            {"Op": "lock-release", "Var": LOCKED},
            {"Op": "lock-release", "Var": LOCKED | {"Lock": None}},
        ),
        ("ServiceRegistrationDeleteByID", {"ID": "s"}, {"ID": "s", "AuthToken": "secret of a client"}),
    ],
)
def test_a_user_s_request_without_a_token_is_told_from_nomad_s_own(name, by_user, by_nomad):
    [first] = opened([])
    by_server = ("NodeUpdateStatus", {"NodeID": "n", "AuthToken": "secret of a client"})
    log = log_after(first, [None, by_server, (name, by_nomad), None, (name, by_user)])
    assert_listed(first, log, log.last)
    assert [index for index in snapkit.actions(first, log=log)["Index"] if index > first.meta.index] == [log.last]


def test_a_write_without_a_table_has_its_sentence_and_its_token():
    [first] = opened([])
    log = log_after(first, [("Autopilot", BY_CI)])
    assert 'Somebody changed the Autopilot configuration with token "ci"' in snapkit.triage(first, log=log).to_text()
    assert list(snapkit.actions(first, log=log)["Summary"])[-1] == "changed the Autopilot configuration"


# -- rejected writes

SHOP, LAB, GPU = put("namespaces", Name="shop"), put("namespaces", Name="lab"), put("node_pools", Name="gpu")
CART = job("cart", Namespace="shop")
VOLUME = put("csi_volumes", Namespace="shop", ID="data")


def delete_namespaces(*names, sender=REPLICATED):
    return "NamespaceDelete", {"Namespaces": names} | sender


def write_namespace(name, **fields):
    return "NamespaceUpsert", {"Namespaces": [{"Name": name} | fields]} | BY_CI


def configure(name, expected):
    return name, {"CAS": expected is not None, "Config": {"ModifyIndex": expected or 0}} | BY_CI


def outcomes(state, *requests, later=None):
    """Return the first letter of the outcome of each write: accepted, rejected or undecidable."""
    first, *others = opened(state) if later is None else [*opened(state), opened(later, *[[]] * 20)[-1]]
    log = log_after(first, requests, *others)
    rows = list(log.rows(people=True))
    rejected = {row.entry.index for row in rows if row.was_refused}
    assert not rejected & {action.index for action in ledger(Series([first], log))}
    return "".join(row.write.verdict.outcome[0] for row in rows)


def test_a_built_in_object_fails_its_whole_request():
    pools = [{"Name": "gpu"}, {"Name": "all"}]
    assert outcomes(GPU, ("NodePoolUpsert", {"NodePools": pools} | REPLICATED)) == "rr"
    assert (
        outcomes(GPU, *(("NodePoolDelete", {"Names": names} | BY_CI) for names in (["gpu", "default"], ["gpu"])))
        == "rra"
    )
    assert outcomes(LAB, delete_namespaces("lab", "default"), write_namespace("default")) == "rra"
    assert outcomes(LAB, delete_namespaces("lab", "missing", sender=BY_CI)) == "rr"


def test_a_deletion_after_a_gap_is_uncertain():
    deletion = "NodePoolDelete", {"Names": ["gpu"]} | BY_CI
    write = "NodePoolUpsert", {"NodePools": [{"Name": "gpu"}]} | BY_CI
    assert outcomes(GPU, write, None, deletion) == "au"
    assert outcomes(GPU, write_namespace("lab"), None, deletion) == "au"
    assert outcomes(GPU, write_namespace("lab"), None, write, deletion) == "aaa"


def test_the_deletion_of_a_namespace_in_use_is_uncertain():
    assert outcomes([SHOP, LAB], delete_namespaces("lab", "shop")) == "aa"
    assert outcomes([SHOP, LAB, CART], delete_namespaces("lab", "shop")) == "uu"
    assert outcomes([SHOP, CART], delete_namespaces("shop", sender=BY_CI)) == "a"  # The API has checked the jobs.
    assert outcomes([SHOP, VOLUME], delete_namespaces("shop", sender=BY_CI)) == "u"
    assert outcomes(SHOP, None, delete_namespaces("shop")) == "u"
    purge = "JobDeregister", {"Namespace": "shop", "JobID": "cart", "Purge": True} | BY_CI
    assert outcomes([SHOP, CART], purge, delete_namespaces("shop")) == "aa"


def test_a_later_request_or_snapshot_decides_the_deletion_of_a_namespace():
    deletion = delete_namespaces("shop")
    assert outcomes([SHOP, CART], deletion, deletion) == "ru"
    assert outcomes([SHOP, CART], deletion, None, deletion) == "uu"
    assert outcomes([SHOP, CART], deletion, later=[SHOP, CART]) == "r"
    assert outcomes([SHOP, CART], deletion, later=[]) == "a"
    assert outcomes([SHOP, CART], deletion, write_namespace("shop"), deletion, later=[]) == "uaa"


@pytest.mark.runs("always")
def test_a_service_can_be_deleted_once_and_only_in_its_namespace():
    def delete(namespace="shop", sender=BY_CI):
        return "ServiceRegistrationDeleteByID", {"ID": "s", "Namespace": namespace} | sender

    by_client = {"AuthToken": "secret of a client"}
    register = "ServiceRegistrationUpsert", {"Services": [{"ID": "s", "Namespace": "shop"}]} | by_client
    assert outcomes([], delete(), register, delete("default"), delete(), delete()) == "rrur"
    assert outcomes(put("services", ID="s", Namespace="shop"), delete("default"), delete()) == "ru"
    assert outcomes([], register, delete(sender=by_client), delete()) == "r"
    assert outcomes([], None, delete()) == "u"


def test_a_namespace_with_a_quota_needs_a_snapshot():
    assert outcomes([], write_namespace("shop", Quota="small")) == "u"
    assert outcomes([], write_namespace("shop", Quota="small"), later=[]) == "r"


@pytest.mark.parametrize("name", ["Autopilot", "SchedulerConfig"])
def test_a_stale_check_and_set_of_a_configuration_is_rejected(name):
    written = opened([])[0].meta.index + 2
    assert outcomes([], configure(name, 3), configure(name, None), *[configure(name, written)] * 2) == "uaar"


def write_variable(operation, expected=0):
    variable = {"Namespace": "default", "Path": "db", "ModifyIndex": expected}
    return "VarApplyState", {"Op": operation, "Var": variable} | BY_CI


def tag(name, version):
    fields = {"Namespace": "default", "JobID": "base", "Name": name, "Tag": {"Name": name}, "Version": version}
    return "JobVersionTag", fields | BY_CI


POLICY_DELETION = "ACLPolicyDelete", {"Names": ["dev"]} | BY_CI
PURGE = "JobDeregister", {"Namespace": "default", "JobID": "base", "Purge": True} | BY_CI
REGISTRATION = "JobRegister", {"Job": {"Namespace": "default", "ID": "base"}} | BY_CI


@pytest.mark.runs("always")
@pytest.mark.parametrize(
    ("earlier", "write"),
    [
        pytest.param([POLICY_DELETION], POLICY_DELETION, id="deleted policy"),
        pytest.param([write_variable("delete")], write_variable("delete"), id="deleted variable"),
        pytest.param([write_variable("set")], write_variable("cas", expected=1), id="check-and-set"),
        pytest.param([PURGE], tag("good", 0), id="purged job"),
        pytest.param([PURGE, REGISTRATION], tag("good", 5), id="newest version"),
        pytest.param([tag("good", 1)], tag("good", 0), id="tag in use"),
        pytest.param([], tag("saved", 0), id="tag in the snapshot"),
    ],
)
def test_the_entries_before_a_gap_prove_no_rejection_after_it(earlier, write):
    state = [put("acl_policies", Name="dev"), put("variables", Namespace="default", Path="db")]
    state.append(put("job_versions", Namespace="default", ID="base", Version=2, VersionTag={"Name": "saved"}))
    assert outcomes(state, *earlier, write)[-1] == "r"
    assert outcomes(state, *earlier, None, write)[-1] != "r"


# -- periodic runs


def run_at(seconds):
    record = job(f"web/periodic-{seconds}", ParentID="web", Type="batch").record
    return "JobRegister", {"Job": record, "Region": ""}


def test_a_history_has_the_runs_that_only_the_log_has():
    [first] = opened(periodic("0 3 * * *"))
    times = NEXT_3_AM, NEXT_3_AM + DAY, NEXT_3_AM + DAY + 60, NEXT_3_AM + 3 * DAY + 60
    log = log_after(first, list(map(run_at, times)))
    assert list(snapkit.history("jobs/default/web", first, log=log).frame["Summary"])[1:] == [
        "launched job default/web: 2 runs by its schedule, the last one at this time",
        "forced a run of job default/web",
        "launched job default/web: late by a new leader, or somebody forced it",
    ]


def test_scheduled_runs_follow_the_logged_schedule_and_are_routine():
    [first] = opened(periodic("0 3 * * *"))
    hourly = "JobRegister", {"Job": periodic("0 * * * *").record} | BY_CI
    log = log_after(first, [run_at(NEXT_3_AM), hourly, run_at(NEXT_3_AM + 3600), None, run_at(NEXT_3_AM + 3660)])
    assert list(snapkit.history("jobs/default/web", first, log=log).frame["Action"]).count("launched") == 3
    listed = {action.action for line in snapkit.triage(first, log=log).lines for action in line.actions}
    assert listed <= {"registered", "created", "bootstrapped"}
    assert "launched" not in list(snapkit.actions(first, log=log)["Action"])


def test_a_run_that_a_snapshot_has_too_is_listed_once():
    first, last = opened(periodic("0 3 * * *"), job(f"web/periodic-{NEXT_3_AM}", ParentID="web", Type="batch"))
    log = log_after(first, [run_at(NEXT_3_AM)], last)
    summaries = snapkit.history("jobs/default/web", first, last, log=log).frame["Summary"]
    assert list(summaries)[1:] == ["launched job default/web: by its schedule"]
