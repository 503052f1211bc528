"""A cluster takes the backups of its earlier servers, and refuses those of a clone."""

import json
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

import pytest

import snapkit
from snapkit.restore.journal import Journal
from snapkit.restore.messages import OTHER_CLUSTER
from snapkit.restore.objects import other_cluster_note
from snapkit.restore.planning import clone_check
from snapkit.restore.planning.preflight_inputs import AUTOPILOT
from tests.cli import run
from tests.restore.accidents import live
from tests.support import forge, samples

pytestmark = pytest.mark.runs("always")

CLUSTER = "0123abcd"
PAST, FUTURE = 1_700_000_000_000, 9_000_000_000_000


def archive(server, index, policies, *, jobs=("web",), taken=PAST, changed_servers_at=1):
    """Return a state with the index of the last write to each policy."""
    state = forge.state(
        samples.records("cluster_metadata", {"ClusterID": CLUSTER}),
        samples.records("jobs", *({"Namespace": "default", "ID": name} for name in jobs)),
        samples.records(
            "acl_policies",
            *({"Name": name, "Description": server, "ModifyIndex": at} for name, at in policies.items()),
        ),
        samples.records("indexes", {"Key": "acl_policy", "Value": max(policies.values())}),
    )
    servers = {"Servers": [{"Suffrage": 0, "ID": server, "Address": "127.0.0.1:4647"}]}
    fields = {"Index": index, "Configuration": servers, "ConfigurationIndex": changed_servers_at}
    return forge.archive(state, forge.meta_json(len(state), ID=f"2-{index}-{taken}", **fields))


BACKUP = archive("other", 20, {"shared": 10, "newest": 20})
CONTINUED = {"shared": 10, "newest": 20, "later": 30}
DIVERGED = {"shared": 10, "own": 15, "later": 30}


@pytest.fixture(autouse=True)
def _real_cluster(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    for module in (clone_check, other_cluster_note):
        monkeypatch.setattr(module, "is_served_snapshot", lambda _: False)


def is_refused(state, backup=BACKUP, *, restored_at=25, release="1.11.3"):
    client = SimpleNamespace(get={AUTOPILOT: SimpleNamespace(value={"CreateIndex": restored_at})}.get)
    with (
        snapkit.open(state) as current,
        snapkit.open(backup) as saved,
        mock.patch.object(clone_check, "live_release", return_value=release),
    ):
        return clone_check.is_from_clone(client, current, saved, "journals")


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    ("state", "cluster", "expected"),
    [
        pytest.param(archive("own", 30, DIVERGED), {}, True, id="diverged"),
        pytest.param(archive("own", 15, {"shared": 10}), {}, True, id="behind"),
        pytest.param(archive("own", 30, {"shared": 30}), {"restored_at": 4}, True, id="overwritten"),
        pytest.param(archive("own", 30, CONTINUED), {"restored_at": 4, "release": "9.0.0"}, False, id="later release"),
        pytest.param(archive("own", 30, CONTINUED), {}, False, id="restored from a later backup"),
        pytest.param(archive("own", 30, CONTINUED, changed_servers_at=25), {"restored_at": 4}, False, id="replaced"),
        pytest.param(archive("other", 30, DIVERGED), {}, False, id="same servers"),
        pytest.param(archive("own", 30, DIVERGED, jobs=()), {}, False, id="empty"),
    ],
)
def test_only_a_cluster_that_never_had_the_state_refuses_it(state, cluster, expected):
    assert is_refused(state, **cluster) == expected


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    ("folder", "change", "expected"),
    [
        ("journals", {}, False),
        (".", {}, False),
        ("snapkit-incidents/today", {}, False),
        (".", {"source": "third"}, True),
        (".", {"target": "third"}, True),
        (".", {"status": "rolled back"}, True),
        (".", {"taken": FUTURE}, True),  # The source has gone on, so this cluster is the clone.
    ],
)
def test_a_journal_admits_a_newer_backup_of_the_lost_servers(folder, change, expected):
    facts = {"source": "other", "target": "own", "status": "restored", "taken": PAST} | change
    Path(folder).mkdir(parents=True, exist_ok=True)
    Path(folder, "other.jsonl").write_text(json.dumps({"not": "a journal"}))
    with Journal(Path(folder, "restore.jsonl"), new=True) as journal:
        plan = {"archive": {"server_ids": [facts["source"]]}, "live": {"server_ids": [facts["target"]]}}
        journal.write("begin", "done", plan=plan)
        journal.end(facts["status"], "")
    newer = archive("other", 20, {"shared": 10, "newest": 20}, taken=facts["taken"])
    assert is_refused(archive("own", 30, DIVERGED), newer) == expected


@contextmanager
def diverged_cluster():
    Path("clone.snap").write_bytes(BACKUP)
    Path("live.snap").write_bytes(archive("own", 30, DIVERGED))
    with live(Path("live.snap")) as client:
        yield client


def description(client):
    return client.get("/v1/acl/policy/shared").value["Description"]


def test_a_restore_needs_consent():
    with diverged_cluster() as client:
        plan = snapkit.plan_restore(client, "clone.snap")
        about_origin = [finding for finding in plan.report.finding_list if finding.check == OTHER_CLUSTER]
        assert [finding.severity for finding in about_origin] == ["error"]
        refused = run("restore", "clone.snap", "--confirm", CLUSTER)
        assert (refused.status, "from a CLONE" in refused.err, description(client)) == (2, True, "own"), refused


def test_a_recovery_needs_consent_only_to_replace_an_object():
    with diverged_cluster() as client:
        command = "recover", "clone.snap", "--confirm", client.address
        assert run(*command, "acl_policies/newest").status == 0
        refused = run(*command, "acl_policies/shared", "--overwrite")
        assert (refused.status, "from a CLONE" in refused.err, description(client)) == (2, True, "own"), refused
        run(*command, "acl_policies/shared", "--overwrite", "--accept", OTHER_CLUSTER)
        assert description(client) == "other"
