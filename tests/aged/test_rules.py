"""The rules that tell a cluster's past from damage."""

from __future__ import annotations

import shutil
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

import snapkit
from snapkit._internal.raftlog.entries import COMMAND, Entry
from snapkit._internal.raftlog.requests import REQUESTS
from snapkit._internal.time_units import DAY
from snapkit.checks.server.raft_log import malformed
from snapkit.investigate.fleet.missing_root_keys import keys_in
from snapkit.restore.upload.after import compare_with_backup
from tests.conftest import DATA, path_of
from tests.support import forge, samples

WITH_POINTER = {
    "JobRegister", "NodeRegister", "VarApplyState", "ACLTokenBootstrap", "RootKeyMetaUpsert", "WrappedRootKeysUpsert",
}  # fmt: skip


def reason(name: str, value: Any) -> str:
    request = next(each for each in REQUESTS if each.name == name)
    return malformed(Entry(7, 1, COMMAND, forge.record(request.byte, {request.field: value}), None))


def test_only_a_nil_pointer_makes_an_empty_request_malformed() -> None:
    assert {request.name for request in REQUESTS if reason(request.name, None)} == WITH_POINTER


@pytest.mark.parametrize("name", ["EvalUpdate", "ACLTokenUpsert", "ACLPolicyUpsert"])
def test_a_list_of_the_wrong_type_is_malformed(name: str) -> None:
    assert reason(name, []) == ""
    assert reason(name, 5).startswith(f"Entry 7 ({name}) is malformed")


@pytest.mark.parametrize(
    ("desired", "status", "is_needed"),
    [
        ("stop", "complete", False),
        ("stop", "lost", False),
        ("evict", "failed", False),
        ("stop", "running", True),
        ("run", "running", True),
        ("run", "unknown", True),
        ("run", "failed", True),
    ],
)
def test_an_allocation_needs_its_key_until_both_sides_have_ended_it(desired: str, status: str, is_needed: bool) -> None:
    alloc = {"ID": "a", "SigningKeyID": "gone", "DesiredStatus": desired, "ClientStatus": status}
    archive = samples.archive({"allocs": [alloc]})
    checks = {finding.check for finding in snapkit.verify(archive).finding_list}
    assert ("refs.identity-key" in checks) == is_needed
    assert snapkit.open(archive).keyring()["Orphaned"].to_dict() == ({"gone": "missing"} if is_needed else {})


@pytest.mark.parametrize(
    ("last_write", "key_of_variable", "check"),
    [(10**9, "new", "check.drift"), (10**9, "old", "check.missing"), (1, "new", "check.missing")],
    ids=["collected", "still needed", "never restored"],
)
def test_a_root_key_that_is_gone_after_a_restore(last_write: int, key_of_variable: str, check: str) -> None:
    variables = [{"Namespace": "default", "Path": "db", "KeyID": key_of_variable}]
    backup = snapkit.open(samples.archive({"variables": variables, "root_keys": [{"KeyID": "old"}]}))
    indexes = [{"Key": "root_keys", "Value": last_write}]
    live = snapkit.open(samples.archive({"variables": variables, "indexes": indexes}))
    findings = compare_with_backup._check_objects(
        snapkit.compare(backup, live), live, backup, datetime(2026, 1, 1, tzinfo=UTC)
    )
    assert [finding.check for finding in findings] == [check]


def root_key(index: int, state: str, created: int, published: int = 0) -> dict[str, Any]:
    times = {"CreateTime": created, "PublishTime": published}
    return {"KeyID": f"key-{index}", "State": state, "CreateIndex": index, "ModifyIndex": index, **times}


PROMOTED, MANUAL = 20_000 * DAY + 111, 20_005 * DAY + 222  # creation times


@pytest.mark.parametrize(
    ("published", "user_actions"),
    [(PROMOTED + 30 * DAY, 0), (MANUAL + 30 * DAY, 0), (MANUAL + 30 * DAY + 333, 1)],
    ids=["follows an older active key", "follows the key of a lock-out", "rotate -prepublish"],
)
def test_a_key_that_nomad_prepublishes_is_no_action_of_a_user(published: int, user_actions: int) -> None:
    keys = [root_key(1, "inactive", PROMOTED), root_key(2, "active", MANUAL)]
    new = root_key(10**9, "prepublished", MANUAL + 10 * DAY + 444, published)
    actions = snapkit.actions(samples.archive({"root_keys": keys}), samples.archive({"root_keys": [*keys, new]}))
    assert list(actions["Key"]).count((new["KeyID"],)) == user_actions


def test_a_keystore_may_have_the_copies_of_several_servers(tmp_path: Path) -> None:
    backup = path_of("v1.8.4/monday")
    [key] = (DATA / "v1.8.4" / "keystore").iterdir()
    damaged = tmp_path / "server-1" / "keystore" / key.name
    damaged.parent.mkdir(parents=True)
    damaged.write_bytes(key.read_bytes()[:-9])

    def is_missing() -> bool:
        return "refs.variable-key" in {each.check for each in snapkit.verify(backup, keystore=tmp_path).finding_list}

    assert is_missing()
    assert not keys_in(tmp_path)
    assert list(snapkit.open(backup).keyring(tmp_path)["Material"]) == ["damaged"]

    shutil.copytree(key.parent, tmp_path / "server-2" / "keystore")
    assert not is_missing()
    assert keys_in(tmp_path) == {key.name.partition(".")[0]}
    assert snapkit.open(backup).unlock(tmp_path)["Items"].notna().all()


@pytest.mark.parametrize(("release", "is_outdated"), [("0.9.0", True), ("0.10.0", False)])
def test_fleet_verifies_a_backup_again_whose_stored_finding_may_be_false(release: str, is_outdated: bool) -> None:
    [stored] = snapkit.Catalog(path_of("v1.8.4/monday")).refresh().mine
    assert "refs.identity-key" in {finding.check for finding in stored.findings}
    assert replace(stored, snapkit=release).has_outdated_verdict == is_outdated
