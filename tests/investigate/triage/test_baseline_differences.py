"""What differs from a baseline, and gives access or runs code."""

from __future__ import annotations

import pytest

from snapkit.errors import SnapshotError
from snapkit.investigate.triage.leak_review.baseline_differences import net_differences
from snapkit.snapshot import open_snapshot
from tests.investigate.triage.builders import env, gone, job, node, periodic, policy, put, role, snapshots, template
from tests.investigate.triage.recorded_incidents import days


def between(first, last):
    with open_snapshot(first) as baseline, open_snapshot(last) as current:
        return net_differences(baseline, current)


def rule(id_="b1", selector="ops in list.groups"):
    return put("acl_binding_rules", ID=id_, AuthMethod="sso", BindType="role", BindName="ops", Selector=selector)


def method(url):
    return put("acl_auth_methods", Name="sso", Type="JWT", Config={"JWKSURL": url})


def artifact(**options):
    return job(task={"Artifacts": [{"GetterSource": "https://files.example/app", "GetterOptions": options}]})


def run(sh):
    return job("web/dispatch-1-0a1b2c3d", ParentID="web", sh=sh)


def with_meta(value, sh=""):
    return job(sh=sh, Meta={"hook": value})


WEB = "jobs/default/web"
LISTED = [
    ([], node(), "nodes/n1", "new"),
    ([], node(Status="down"), "nodes/n1", "is down"),
    (node(NodeClass="lab"), node(NodeClass="pci"), "nodes/n1", "lab → pci"),
    (node(SecretID="a"), node(SecretID="b"), "nodes/n1", "another secret"),
    (method("https://a.example"), method("https://b.example"), "acl_auth_methods/sso", "b.example"),
    (rule(), rule(selector="all in list.groups"), "acl_binding_rules/b1", "if all in list.groups"),
    (role("a"), role("a", "b"), "acl_roles/ops", "policy b"),
    ([policy("deny"), role("a", "team")], role("a"), "acl_roles/ops", "denied namespace default"),
    (policy("read"), policy("write"), "acl_policies/team", "submit jobs"),
    (policy("read"), [gone(policy("read")), policy("write")], "acl_policies/team", "submit jobs"),
    (policy("read"), policy("read", JobACL={"Namespace": "a", "JobID": "b"}), "acl_policies/team", "job a/b"),
    (policy("read"), put("acl_policies", Name="team", Rules="{{"), "acl_policies/team", "can't be read"),
    (policy("deny", "pci"), policy("deny", "lab"), "acl_policies/team", "no longer denies namespace pci"),
    ([policy("deny"), role("team")], gone(policy("deny")), "acl_policies/team", "deleted"),
    ([], put("namespaces", Name="lab"), "namespaces/lab", "new"),
    ([], job(), WEB, "image nginx:1.27"),
    (job(), job(config={"image": "nginx:1.28"}), WEB, "1.27 → 1.28"),
    (artifact(checksum="sha256:00"), artifact(), WEB, "without a checksum"),
    (job(), job(task={"Driver": "raw_exec"}), WEB, "raw_exec"),
    (job(), job(task={"User": "root"}), WEB, "root"),
    (job(), job(task={"Identity": {"Env": True}}), WEB, "Identity"),
    (job(), job(more_tasks=["side"]), WEB, 'task "side" added'),
    (env(Count="a"), env(Count="b"), WEB, "Env.Count"),
    (template("a"), template("b"), WEB, "template"),
    (periodic("@daily"), periodic("@hourly"), WEB, "@hourly"),
    (with_meta("a", "${NOMAD_META_HOOK}"), with_meta("b", "${NOMAD_META_HOOK}"), WEB, "Meta.hook"),
    (job(Stop=True), job(), WEB, "started again"),
    (job(sh="a"), [job(sh="b"), run("b"), job(sh="a")], f"{WEB}/dispatch-1-0a1b2c3d", "new"),
]
NOT_LISTED = [
    (node(), node(Status="down", SchedulingEligibility="ineligible")),
    (rule(), [gone(rule()), rule("recovered")]),
    (role("a"), [gone(role()), put("acl_roles", ID="recovered", Name="ops", Policies=[{"Name": "a"}])]),
    (role("a", "b"), role("a")),
    (policy("write"), policy("read")),
    (policy("deny"), gone(policy("deny"))),
    (job(), [job(sh="b"), job()]),
    (job(), job(Priority=70, task={"Resources": {"CPU": 200}})),
    (with_meta("a"), with_meta("b")),
    ([], job(Stop=True)),
    (job(sh="a"), run("a")),
]


@pytest.mark.parametrize(("before", "after", "path", "reason"), LISTED)
def test_a_difference_is_listed_with_its_reason(before, after, path, reason):
    [row] = between(*snapshots(before, after))
    assert row.path == path
    assert reason in row.reason


@pytest.mark.parametrize(("before", "after"), NOT_LISTED)
def test_what_gives_nothing_is_not_listed(before, after):
    assert between(*snapshots(before, after)) == []


def test_an_accepted_id_survives_a_heartbeat_but_not_another_version():
    first, second, third = snapshots([], [job(), node()], [job(sh="b"), node()])
    accepted = {row.id for row in between(first, second)}
    assert [(row.kind, row.id in accepted) for row in between(first, third)] == [("node", True), ("job", False)]


def test_secrets_are_masked():
    rows = between(*snapshots(env(KEY="a"), [env(KEY="hunter2"), job("new", sh="login hunter2")]))
    assert len(rows) == 2
    assert "hunter2" not in repr(rows)


def test_two_clusters_are_rejected():
    with pytest.raises(SnapshotError, match="different clusters"):
        between(days("thief")[0], days("worm")[-1])


@pytest.mark.parametrize(
    ("change", "is_same"), [({"Status": "down"}, True), ({"SecretID": "b"}, False), ({"HTTPAddr": "b:4646"}, False)]
)
def test_a_node_is_accepted_with_its_secret_and_its_address(change, is_same):
    fields = {"ID": "added", "Name": "added", "SecretID": "a", "HTTPAddr": "a:4646", "Status": "ready"}
    baseline, *later = snapshots([], put("nodes", **fields), put("nodes", **fields | change))
    [accepted], [changed] = (between(baseline, each) for each in later)
    assert (accepted.id == changed.id) == is_same
