"""A plan names who can read a task's secrets while its sticky disk is saved."""

import pytest
from msgspec.structs import replace

import snapkit
from snapkit._internal.schema.codec import UNIX_EPOCH
from snapkit.findings import Report
from snapkit.restore.planning.job_effect_prediction import job_effects
from snapkit.restore.planning.preflight import Predicted, run_checks
from snapkit.restore.sticky_disks.exposed_secrets import exposure_findings
from tests.restore.node_states import DB, WRITTEN, alloc, job, state
from tests.restore.preflight_inputs import inputs_of
from tests.support import forge

READ_FS = 'namespace "default" { capabilities = ["read-fs"] }'
POLICIES = [
    {"Name": "files", "Rules": READ_FS},
    {"Name": "jobs", "Rules": 'namespace "default" { policy = "read" }'},
    {"Name": "elsewhere", "Rules": 'namespace "shop" { policy = "write" }'},
    {"Name": "denied", "Rules": 'namespace "default" { policy = "deny" }'},
]
ROOT = {"AccessorID": "root", "Name": "root", "Type": "management"}


def token(name, *policies, **fields):
    return {"AccessorID": name, "Name": name, "Type": "client", "Policies": list(policies)} | fields


def nodes(**versions):
    return [
        {"ID": name, "Name": name, "Status": "ready", "Attributes": {"nomad.version": version}} | WRITTEN
        for name, version in versions.items()
    ]


def cluster(allocs, **tables):
    usual = {"nodes": nodes(one="2.1.1"), "acl_tokens": [ROOT, token("viewer", "files")], "acl_policies": POLICIES}
    return state(allocs, **usual | tables)


def readers(live, backup=None, *, new_servers="", save="unsaved"):
    """Return those that the plan names. `new_servers` is their release."""
    with snapkit.open(live) as now, snapkit.open(backup or cluster([alloc("old", DB)])) as then:
        jobs = job_effects(now, then, (), are_new_servers=bool(new_servers))
        jobs = [replace(each, disks=tuple(replace(disk, save=save) for disk in each.disks)) for each in jobs]
        findings = list(exposure_findings(now, then, jobs, new_servers))
    return {name for finding in findings for name in finding.message.rpartition(": ")[2].rstrip(".").split(", ")}


@pytest.mark.runs("always")
def test_each_kind_of_reader_is_named_and_nobody_who_gains_nothing():
    tokens = [
        ROOT,
        token("viewer", "files"),
        token("by role", Roles=[{"ID": "r"}]),
        token("jobs only", "jobs"),
        token("other namespace", "elsewhere"),
        token("denied", "files", "denied"),
        token("expired", "files", ExpirationTime=forge.go_time(UNIX_EPOCH + 1_600_000_000)),
    ]
    attached = {"Name": "attached", "Rules": READ_FS, "JobACL": {"Namespace": "default", "JobID": "shipper"}}
    live = cluster(
        [alloc("new", DB, ModifyTime=1_800_000_000 * 10**9)],
        acl_tokens=tokens,
        acl_policies=[*POLICIES, attached, {"Name": "anonymous", "Rules": READ_FS}],
        acl_roles=[{"ID": "r", "Name": "support", "Policies": [{"Name": "files"}]}],
    )
    backup = cluster([alloc("old", DB)], acl_tokens=[*tokens, token("comes back", "files")])
    tokens_named = {"token viewer", "token by role", "token comes back"}
    assert readers(live, backup) == {"anybody without a token", "job default/shipper", *tokens_named}


@pytest.mark.parametrize(
    ("version", "is_exposed"),
    [
        *((each, False) for each in ("1.4.9", "1.9.17+ent", "1.10.15+ent", "1.11.3", "1.11.9+ent", "2.0.5")),
        *((each, True) for each in ("1.10.16+ent", "1.11.10+ent", "2.0.6", "2.1.0-rc.1", "3.0.0", "")),
    ],
)
def test_the_release_of_the_client_that_has_the_disk_decides(version, is_exposed):
    live = cluster([alloc("new", DB, node="two")], nodes=nodes(one="2.1.1", two=version))
    assert readers(live) == ({"token viewer"} if is_exposed else set())


@pytest.mark.parametrize(
    ("connected", "in_backup", "servers", "is_exposed"),
    [
        ({}, "2.1.1", "2.1.1", True),
        ({}, "1.11.3", "1.11.3", False),
        ({}, "1.11.3", "2.1.1", True),
        ({"one": "1.11.3"}, "1.11.3", "2.1.1", False),
        ({"one": "1.11.3", "two": "2.1.1"}, "1.11.3", "2.1.1", True),
    ],
    ids=["new release", "old release", "perhaps upgraded", "not upgraded", "perhaps moved"],
)
def test_on_new_servers_each_client_may_have_the_disk(connected, in_backup, servers, is_exposed):
    live = cluster([], nodes=nodes(**connected), acl_tokens=[ROOT])
    backup = cluster([alloc("old", DB)], nodes=nodes(one=in_backup))
    assert readers(live, backup, new_servers=servers) == ({"token viewer"} if is_exposed else set())


@pytest.mark.parametrize("tokens", [[], [ROOT]], ids=["no ACLs", "only management"])
def test_without_a_token_that_gains_access_there_is_no_warning(tokens):
    live, backup = (cluster([alloc(name, DB)], acl_tokens=tokens) for name in ("new", "old"))
    assert readers(live, backup) == set()


def test_only_a_disk_that_the_script_saves_is_a_reason_to_warn():
    replaced = cluster([alloc("new", DB)])
    assert readers(replaced, save="saved") == {"token viewer"}
    assert readers(replaced, save="gone") == set()
    assert readers(cluster([alloc("old", DB)])) == readers(cluster([alloc("new", job("db"))])) == set()


def test_a_corrupt_token_stops_no_plan():
    live = cluster([alloc("new", DB)], acl_tokens=[ROOT, token("corrupt", Policies=7)])
    assert readers(live) == {"each token with read-fs"}


def test_the_checks_of_a_plan_include_the_warning():
    with snapkit.open(cluster([alloc("new", DB)])) as live, snapkit.open(cluster([alloc("old", DB)])) as backup:
        inputs = inputs_of(live=live, backup=backup, verified=Report("backup", ()))
        findings = run_checks(inputs, Predicted((), job_effects(live, backup, ()))).finding_list
    exposed = [(each.severity, each.place) for each in findings if each.check == "preflight.secrets-exposed"]
    assert exposed == [("warning", "namespace default")]
