"""A wrong guess gives the right result, or an error with a call that works."""

import pickle
import re

import pandas as pd
import pytest

import snapkit
from snapkit.analysis.timeline import select
from snapkit.errors import SnapshotError
from snapkit.snapshot.flat_tables import FLAT_TABLES
from snapkit.snapshot.missing_names import column_hint
from tests.cli import run
from tests.conftest import path_of
from tests.support import samples

PATH = path_of("nightly/outage/thursday")
NODE = "13aaddc0-e947-5815-5349-e656f84a74c7"  # worker-1
ACCESSES = {
    "attribute": lambda snap, table, name: getattr(snap[table], name),
    "item": lambda snap, table, name: snap[table][name],
    "list": lambda snap, table, name: snap[table].head()[[name]],
    "loc": lambda snap, table, name: snap[table].loc[:, [name]],
    "query": lambda snap, table, name: snap[table].query(f"{name} == 1"),
    "sort": lambda snap, table, name: snap[table].sort_values(name),
    "group": lambda snap, table, name: snap[table].groupby(by=name),
    "table": lambda snap, table, name: snap.table(table, [name]),
}


@pytest.fixture(scope="module")
def snap():
    with snapkit.open(PATH) as snapshot:
        yield snapshot


@pytest.fixture(scope="module")
def events(snap):
    return snap.timeline()


def error_text(call, *args):
    with pytest.raises((AttributeError, KeyError, NameError, SnapshotError)) as caught:
        call(*args)
    return " ".join([str(caught.value), *getattr(caught.value, "__notes__", ())])


def pasted(text, **names):
    """Run the first call in a message."""
    return eval(re.search(r"snap(kit)?\.\w+\(.*?\)(\.\w+)*", text)[0], {"snapkit": snapkit, **names})


@pytest.mark.parametrize("access", ACCESSES)
@pytest.mark.parametrize(
    ("table", "guess", "column"),
    [
        ("allocs", "JobVersion", "JobVersion"),
        ("allocs", "Healthy", "DeploymentStatus.Healthy"),
        ("nodes", "MemoryMB", "CapacityMemoryMB"),
        ("jobs", "Command", "Command"),
        ("tasks", "Priority", "Priority"),
        ("job_versions", "SubmittedBy", "Name"),
    ],
)
def test_the_error_for_a_missing_column_has_a_call_that_loads_it(snap, access, table, guess, column):
    text = error_text(ACCESSES[access], snap, table, guess)
    assert pasted(text, snap=snap)[column].notna().any()


@pytest.mark.parametrize("table", ["jobs", "allocs", "nodes", "deployments", *FLAT_TABLES])
def test_each_suggested_call_works(snap, table):
    hints = [column_hint(table, guess) for guess in ("Templates", "name", "Time", "Meta", "Version", "IP", "Nothing")]
    calls = {call for hint in hints for call in re.findall(r"snap\.\w+\(.*?\)", hint)}
    assert calls
    for call in calls:
        pasted(call, snap=snap)


def test_a_similar_column_is_suggested(snap, events):
    assert "ClientStatus" in error_text(lambda: snap.allocs["Status"])
    assert "Status?" in error_text(lambda: snap.jobs.status)
    assert "Job?" in error_text(lambda: events.JobID)
    assert "reset_index()" in error_text(lambda: snap.jobs.JobID)


@pytest.mark.parametrize(("table", "label"), [("jobs", "search"), ("nodes", "worker-1")])
def test_the_error_for_a_row_has_a_call_that_selects_it(snap, table, label):
    call = re.search(r"Use (\..*)\.$", error_text(lambda: snap[table].loc[label]))[1]
    assert len(eval(f"frame{call}", {"frame": snap[table]})) == 1


def test_a_table_has_its_long_name_too(snap):
    assert snap.allocations.equals(snap.allocs)
    assert snap.table("evaluations", ["Status"]).equals(snap.evals[["Status"]])
    assert "host_volumes" in error_text(lambda: snap.volumes)
    assert pasted(error_text(lambda: snap.health), snap=snap).Down.any()


def test_a_result_names_what_it_has(snap, events):
    report = snapkit.verify(PATH)
    assert len(pasted(error_text(lambda: report.sha256), path=PATH).iloc[0]) == 64
    assert "to_frame()" in error_text(lambda: snapkit.compare(snap, snap).added)
    assert pickle.loads(pickle.dumps(report)) == report
    assert isinstance(pasted(error_text(events.plot), events=events), snapkit.Chart)


def test_a_query_still_sees_the_variables_of_its_caller(events):
    wanted = NODE
    assert set(events.query("Node == @wanted").Node) == {wanted}
    assert events.eval("Node == @wanted").any()


@pytest.mark.runs("always")
@pytest.mark.parametrize("name", ["worker-1", "db-1"])
@pytest.mark.parametrize(
    "keep",
    [
        lambda events, name: events.Node == name,
        lambda events, name: events["Node"] != name,
        lambda events, name: events.Node.isin([NODE, name]),
        lambda events, name: events[["Node", "Time"]].query("Node == @name"),
        lambda events, name: events.Node.str.contains(name, na=False),
        lambda events, name: events.query("Node.str.startswith(@name)"),
    ],
)
def test_a_filter_on_node_ids_by_a_name_is_refused(events, keep, name):
    assert "NodeName" in error_text(keep, events, name)


def test_a_node_is_found_by_its_name_and_by_its_id(events):
    by_id = events[events.Node == NODE]
    assert len(by_id) > 0
    assert events.query("NodeName == 'worker-1'").equals(by_id)
    assert events[events.Node.str.startswith(NODE[:8])].equals(by_id)
    assert len(select(events, nodes="worker-1")) == len(by_id)
    assert len(select(events.drop(columns="NodeName"), nodes=NODE[:8])) == len(by_id)
    assert events[events.Node == NODE.replace("1", "2")].empty


def test_a_short_id_leads_to_a_filter_that_works(snap, events):
    text = error_text(events.query, f"Node == '{NODE[:8]}'")
    assert len(events.query(re.search("`(.*)`", text)[1])) > 0
    for frame, column in ((snap.nodes, "ID"), (snap.allocs, "NodeID")):
        with pytest.warns(UserWarning, match="complete IDs") as warned:
            frame.query(f"{column} == '{NODE[:8]}'")
        assert len(frame.query(re.search("`(.*)`", str(warned[0].message))[1])) > 0


def test_a_placeholder_that_no_row_needs_stops_no_program(snap):
    with pytest.warns(UserWarning, match="NodeName"):
        assert (snap.allocs.NodeID.fillna("unplaced") != "unplaced").all()


def test_tokens_are_ids_in_the_timeline_and_names_in_the_actions(snap, events):
    accessor = events.Token.dropna().iloc[0]
    assert "Author" in error_text(events.query, "Token == 'Bootstrap Token'")
    assert "Accessor" in error_text(snapkit.actions(snap).query, f"Token == '{accessor}'")


@pytest.mark.parametrize("condition", ["NodeID == 'worker-1'", "NodeID ~ 'worker'"])
def test_a_condition_on_node_ids_by_a_name_gets_a_note(condition):
    assert "NodeName" in run("show", PATH, "allocs", "--where", condition).err


def test_a_deleted_node_has_the_name_that_its_allocations_keep():
    alloc = {"ID": "a", "NodeID": NODE, "NodeName": "gone", "ClientStatus": "failed", "CreateIndex": 5}
    with snapkit.open(samples.archive({"allocs": [alloc]})) as snapshot:
        assert set(snapshot.timeline().query("NodeName == 'gone'").Node) == {NODE}
        assert snapkit.failures(snapshot).NodeName.tolist() == ["gone"]


def test_durations_without_an_end_are_reported(snap):
    deployments = snap.deployments.assign(ModifyTime=lambda frame: frame.ModifyTime.where(frame.JobID == ""))
    with pytest.warns(UserWarning, match="no ModifyTime") as warned:
        deployments.ModifyTime - deployments.CreateTime
    changes = eval(re.search(r"snap\..*\)", str(warned[0].message))[0], {"snap": snap})
    assert pd.notna(changes.TimeLatest).any()


def test_a_wrong_table_leads_to_the_flat_tables(snap):
    assert {"tasks", "job_references", "ports"} <= set(re.findall(r"\w+", error_text(snap.table, "images")))


def test_a_name_in_several_namespaces_leads_to_their_keys():
    jobs = [{"Namespace": namespace, "ID": "web"} for namespace in "abcd"]
    with snapkit.open(samples.archive({"jobs": jobs})) as snapshot:
        assert "a/web, b/web, c/web, d/web" in error_text(snapshot.find, "jobs", "web").replace(" and", ",")
