"""`actions()` lists what people did, in the recorded week and in a real server's Raft log."""

from __future__ import annotations

import io
from pathlib import Path

import pandas as pd
import pytest

import snapkit
from snapkit import archive
from snapkit._internal.display.text import told_apart
from snapkit._internal.schema.types import BY_TABLE
from snapkit.errors import SnapshotError
from tests._internal.raftlog.servers import SERVERS, data_directory, snapshot_path
from tests.conftest import DATA, path_of
from tests.support import forge, samples
from tests.support.indexed_archives import archive as archive_at
from tests.support.indexed_archives import tokens_at

WEEK = [path_of(f"v2.0.5/{day}") for day in ("monday", "tuesday", "wednesday", "thursday", "friday")]


def between(frame: pd.DataFrame, first: int, last: int) -> list[str]:
    return frame[(frame["Index"] > first) & (frame["Index"] <= last)]["Summary"].tolist()


def test_an_intrusion_gives_three_actions() -> None:
    frame = snapkit.actions(*WEEK[:3])
    assert between(frame, 136, 148) == [
        "created token svc-backup: may do everything (management)",
        "changed policy anonymous: everybody, even without a token, may submit jobs, run commands in allocations in "
        "all namespaces; drain nodes (before: see jobs in namespace default)",
        "registered job default/metrics-agent: version 0",
    ]
    (job,) = frame[frame["Key"] == ("default", "metrics-agent")].to_dict("records")
    assert (job["Token"], job["Rights"], job["Consequences"]) == ("svc-backup", False, 3)


def test_each_ordinary_change_gives_one_action() -> None:
    found = between(snapkit.actions(*WEEK[:2]), 96, 136)
    assert "scaled job shop/web: group cache from 1 to 5 (warm caches)" in found
    assert "registered job shop/web: version 1, front Count 3 → 4, Env.IMAGE changed" in found
    assert (
        "changed variable shop/nomad/jobs/web: item unicode removed, item db_password changed to a new value" in found
    )
    assert len(found) == 10


def test_a_job_in_no_snapshot_is_found_through_its_evaluations() -> None:
    frame = snapkit.actions(WEEK[0], WEEK[3])
    assert "purged job default/metrics-agent: neither of these two snapshots has it" in frame["Summary"].tolist()
    (policy,) = frame[(frame["Key"] == ("anonymous",)) & (frame["Action"] == "changed")].to_dict("records")
    assert "it may have been different in between" in policy["Summary"]
    assert policy["Token"] == ""


def test_a_job_that_was_registered_again_was_purged_before_that() -> None:
    """The purge of a parameterized job leaves no evaluation."""
    job = {"Namespace": "shop", "ID": "report", "Status": "running", "Type": "batch"}
    days = []
    for at, registered in ((10, 5), (30, 20)):
        written = {"CreateIndex": registered, "ModifyIndex": registered, "JobModifyIndex": registered}
        tables = {"jobs": [job | written], "job_versions": [job | written | {"Version": 0}]}
        days.append(archive_at(tables, at, f"2-{at}-1795471711682"))
    frame = snapkit.actions(*days)
    assert frame["Action"].tolist() == ["registered", "purged", "registered"]


@pytest.mark.parametrize(
    ("table", "key"), [("acl_roles", "ID"), ("acl_tokens", "AccessorID"), ("acl_policies", "Name")]
)
def test_rights_that_were_written_again_may_have_been_different(table: str, key: str) -> None:
    bootstrapped = {"indexes": [{"Key": "acl_token_bootstrap", "Value": 1}]}
    days = [
        archive_at(
            bootstrapped | {table: [{key: "ops", "CreateIndex": 5, "ModifyIndex": at}]},
            at + 1,
            f"2-{at + 1}-1795471711682",
        )
        for at in (5, 20)
    ]
    report = snapkit.triage(*days)
    assert "same content as before" in snapkit.actions(*days)["Summary"].iloc[-1]
    assert [finding.title for finding in report.finding_list] == ["An ACL object was rewritten with the same content"]


def test_tokens_with_the_same_name_can_be_told_apart() -> None:
    assert told_apart({"7b01fcb4-98bf": "ci", "d00f278b-b17f": "ci", "e6a4a76d-72ff": "bob", "87b5996a-70f6": ""}) == {
        "7b01fcb4-98bf": "ci (7b01fcb4)",
        "d00f278b-b17f": "ci (d00f278b)",
        "e6a4a76d-72ff": "bob",
    }


def test_a_job_named_like_a_periodic_run_is_listed() -> None:
    """Nomad starts runs by itself, so they are not actions. An intruder could choose such a name."""
    job = {"Namespace": "default", "ID": "backup/periodic-1795471740", "Version": 0, "JobModifyIndex": 5}
    records = [forge.record(BY_TABLE[table].byte, job) for table in ("jobs", "job_versions")]
    found = snapkit.actions(forge.archive(forge.state(*records)))["Summary"].tolist()
    assert found == ["registered job default/backup/periodic-1795471740: version 0"]


def test_time_windows_are_valid_and_the_order_of_snapshots_does_not_matter() -> None:
    frame = snapkit.actions(*reversed(WEEK))
    pd.testing.assert_frame_equal(frame, snapkit.actions(*WEEK))
    bounded = frame.dropna(subset=["TimeEarliest", "TimeLatest"])
    assert len(bounded) > 40
    assert (bounded["TimeEarliest"] <= bounded["TimeLatest"]).all()
    assert frame["Index"].dropna().is_monotonic_increasing


@pytest.mark.parametrize("release", ["v0.12.12", "v1.4.14", "v1.8.4", "every-table"])
def test_actions_works_for_every_release(release: str) -> None:
    archives = sorted((DATA / release).glob("*.snap"))
    assert len(snapkit.actions(*archives)) > 5


def test_snapshots_of_two_clusters_are_refused() -> None:
    with pytest.raises(SnapshotError, match="are from different clusters"):
        snapkit.actions(WEEK[0], path_of("v1.8.4/monday"))


@pytest.mark.runs("ci", cases=1)
@pytest.mark.parametrize("server", SERVERS)
def test_the_raft_log_confirms_times_and_authors(server: str) -> None:
    """Everything that snapshots alone say must agree with the log."""
    days = [snapshot_path(server, day) for day in ("monday", "tuesday", "wednesday", "thursday", "friday")]
    alone = snapkit.actions(*days)
    with snapkit.open_log(data_directory(server), *days) as log:
        confirmed = snapkit.actions(*days, log=log)
        entries = log.entries
    is_registration = (confirmed["Table"] == "nodes") & (confirmed["Action"] == "changed")  # before the first snapshot
    assert alone["Index"].tolist() == confirmed["Index"][~is_registration].tolist()
    authors = 0
    for claim in alone[alone["Index"].isin(entries.index)].to_dict("records"):
        writes = entries.loc[[claim["Index"]]]
        moment, tolerance = writes["Time"].iloc[0], pd.Timedelta("1s")
        assert claim["TimeEarliest"] - tolerance <= moment <= claim["TimeLatest"] + tolerance, claim["Summary"]
        assert claim["Table"] in set(writes["Table"]), claim["Summary"]
        if claim["Accessor"]:
            assert claim["Accessor"] in set(writes["Accessor"]), claim["Summary"]
            authors += 1
    assert authors >= 4


@pytest.mark.filterwarnings("ignore:The Raft log dates entry")  # The forged snapshots have a fixed time.
def test_a_log_that_begins_later_does_not_hide_a_deletion() -> None:
    """The token may have been deleted before the log begins, although its table was last written to after that."""
    server = data_directory("v2.0.5-wal-short")  # its log begins at index 103
    before, after = tokens_at(10, 5, a=5), tokens_at(192, 162)
    with snapkit.open_log(server, before, after) as log:
        assert "deleted token a" in set(snapkit.actions(before, after, log=log)["Summary"])


@pytest.mark.filterwarnings("ignore::snapkit.snapshot.series_arguments.SeriesWarning")  # on the made-up times
def test_a_later_write_of_an_object_does_not_hide_its_deletion() -> None:
    """The token was deleted before the log begins. The log only knows a token with the same ID that came later."""
    accessor = "96ee051b-3955-e21f-a825-a43cd5761779"
    before, after = tokens_at(10, 5, **{accessor: 5}), tokens_at(140, 120)
    with snapkit.open_log(data_directory("v2.0.5-wal-short"), before, after) as log:
        frame = snapkit.actions(before, after, log=log)
    deleted = frame[(frame["Action"] == "deleted") & (frame["Key"] == (accessor,))]
    assert deleted["Index"].tolist() == [120, 162]


def test_a_creation_in_the_log_does_not_hide_an_earlier_deletion() -> None:
    """The variable was deleted before the log begins at index 103, and created again at 128."""
    name = {"Namespace": "shop", "Path": "nomad/jobs/web"}
    before, after = (
        samples.archive({"indexes": [{"Key": "variables", "Value": at}],
                         "variables": [name | {"CreateIndex": at, "ModifyIndex": at}]})
        for at in (5, 128)
    )  # fmt: skip
    with snapkit.open_log(data_directory("v2.0.5-wal-short"), before, after) as log:
        frame = snapkit.actions(before, after, log=log)
    assert "deleted" in frame[frame["Key"] == ("shop", "nomad/jobs/web")]["Action"].tolist()


@pytest.mark.filterwarnings("ignore:The Raft log dates entry")  # The forged snapshots have a fixed time.
def test_a_raft_log_does_not_hide_new_and_changed_nodes() -> None:
    """Nodes register themselves, so the log has no write of people for it. What people did to a node is listed once."""
    with snapkit.open_log(data_directory("v2.0.5")) as log:
        (event,) = log.writes[log.writes["Action"] == "made ineligible"].reset_index().to_dict("records")
        entries = log.entries.reset_index()
        is_registered = (entries["Type"] == "NodeRegisterRequestType") & (entries["Key"] == event["Key"])
        key, index = event["Key"], int(entries[is_registered]["Index"].min())
        listed = {"Message": "Node marked as ineligible for scheduling", "CreateIndex": event["Index"]}
        new = {"ID": key[0], "Name": "new", "CreateIndex": index, "ModifyIndex": index, "Events": [listed]}
        new["SchedulingEligibility"] = "ineligible"
        old = {"ID": "old", "Name": "old", "CreateIndex": 5, "ModifyIndex": 5}
        before = archive_at({"nodes": [old]}, 10, "2-10-1795471711682")
        after = archive_at({"nodes": [old | {"Meta": {"rack": "r1"}}, new]}, 200, "2-200-1795471901682")
        frame = snapkit.actions(before, after, log=log)
    nodes = frame[(frame["Table"] == "nodes") & frame["Key"].isin([key, ("old",)])]
    assert nodes["Action"][nodes["Key"] == ("old",)].tolist() == ["changed"]
    assert nodes["Action"][nodes["Action"] != "changed"].tolist() == ["added", "made ineligible"]


def test_with_a_raft_log_each_action_has_an_author() -> None:
    days = [snapshot_path("v2.0.5", day) for day in ("monday", "friday")]
    with snapkit.open_log(data_directory("v2.0.5"), *days) as log:
        frame = snapkit.actions(*days, log=log)
    assert frame["Time"].notna().all()
    by_intruder = frame[frame["Token"] == "svc-backup"]
    assert by_intruder["Action"].tolist() == ["changed", "registered", "purged", "changed"]


def test_records_lost_in_a_damaged_snapshot_are_not_reported_as_deleted() -> None:
    whole = path_of("v2.0.5/thursday").read_bytes()
    with snapkit.open(io.BytesIO(whole[: len(whole) // 10]), salvage=True) as cut:
        frame = snapkit.actions(path_of("v2.0.5/wednesday"), cut)
    assert frame[frame["Action"].isin(["purged", "removed", "deleted"]) & (frame["Key"] != ())].empty


def test_what_a_salvaged_snapshot_lost_is_not_deleted_and_created_again() -> None:
    content = path_of("v2.0.5/wednesday").read_bytes()
    whole = snapkit.actions(*WEEK[1:4])
    with snapkit.open(io.BytesIO(content[: len(content) * 2 // 3]), salvage=True) as cut:
        assert cut.salvage is not None
        frame = snapkit.actions(WEEK[1], cut, WEEK[3])
    for action in ("created", "deleted"):
        found, expected = (set(each[each["Action"] == action]["Key"]) for each in (frame, whole))
        assert found - {()} <= expected


def test_a_restore_between_two_snapshots_is_one_action() -> None:
    """The older versions of objects are not new writes."""
    with snapkit.open(WEEK[1]) as tuesday:
        state = b"".join(map(bytes, tuesday.chunks()))
        meta = dict(tuesday.archive.meta) | {"ID": "5-230-1795479999000", "Index": 230, "Term": 5}
    later = io.BytesIO()
    archive.write_to(later, meta, [state], len(state))
    frame = snapkit.actions(WEEK[3], later.getvalue())
    (restored,) = frame[
        frame["Index"].isna() & (frame["TimeEarliest"] > pd.Timestamp("2026-11-23 22:09", tz="UTC"))
    ].to_dict("records")
    assert restored["Summary"] == (
        "restored the cluster: 1 object went back to an earlier version, of index 15 or before"
    )


def test_a_creation_is_not_described_with_what_was_written_later() -> None:
    """Monday's snapshot shows that the policy was created for one namespace only."""
    first, second = (frame[frame["Key"] == ("shop-deploy",)]["Summary"].tolist()
                     for frame in (snapkit.actions(*WEEK[1:3]), snapkit.actions(*WEEK[:3])))  # fmt: skip
    assert first[0] == "created policy shop-deploy"
    assert first[1].endswith("in all namespaces")
    assert "in namespace shop;" in second[0]
    created, changed = snapkit.history("variables/shop/nomad/jobs/web", WEEK[1], reveal=True).to_frame()["Changes"]
    assert created == []
    assert "rotated" in {change["After"] for change in changed}


def test_deletions_have_the_order_of_the_snapshot() -> None:
    names = ["web", "api", "batch", "infra", "shop", "test", "tools", "data"]
    records = [forge.record(BY_TABLE["variables"].byte, {"Namespace": "default", "Path": name}) for name in names]
    before, after = forge.archive(forge.state(*records)), forge.archive(forge.state())
    found = snapkit.actions(before, after)
    assert [key[1] for key in found[found["Action"] == "deleted"]["Key"]] == names


@pytest.mark.parametrize(
    ("rules", "expected"),
    [
        (
            'namespace "*" { policy = "write" } namespace "prod" { policy = "read" }',
            "submit jobs, run commands in allocations in all namespaces except prod; see jobs in namespace prod",
        ),
        (
            'namespace "*" { policy = "read" } namespace "prod" { policy = "write" }',
            "see jobs in all namespaces; submit jobs, run commands in allocations in namespace prod",
        ),
        (
            'namespace "a" { variables { path "*" { capabilities = ["list"] } path "b" { capabilities = ["deny"] } } }',
            "see the names of variables in namespace a, except b; nothing at b in namespace a",
        ),
    ],
    ids=["narrower", "wider", "variables"],
)
def test_the_summary_of_a_policy_names_where_a_wildcard_does_not_apply(rules, expected):
    policy = {"Name": "p1", "Rules": rules, "CreateIndex": 5}
    (summary,) = snapkit.actions(samples.archive({"acl_policies": [policy]}))["Summary"]
    assert summary == f"created policy p1: its tokens may {expected}"


def test_a_policy_that_is_attached_to_a_job_names_the_job():
    attached = {"Namespace": "team-a", "JobID": "app"}
    policy = {"Name": "p1", "Rules": 'namespace "team-b" { policy = "read" }', "JobACL": attached, "CreateIndex": 5}
    (summary,) = snapkit.actions(samples.archive({"acl_policies": [policy]}))["Summary"]
    assert summary.startswith("created policy p1: the tasks of job team-a/app, and its tokens, may ")


def test_two_forced_runs_in_one_second_are_two_actions() -> None:
    """They have the same ID, so the second one is version 1 of the first."""
    frame = snapkit.actions(Path(__file__).parent / "forced-twice-1.7.7.snap")
    assert frame["Index"][frame["Action"] == "forced a run of"].tolist() == [31, 35]
