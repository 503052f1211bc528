"""`open_log()`: the entries of a Raft log, compared with what Nomad prints for the same servers."""

from __future__ import annotations

import base64
import json
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

import snapkit
from snapkit._internal.raftlog.entries import Entries, Entry, read_entries, write_entries
from snapkit._internal.raftlog.requests import REQUESTS
from snapkit._internal.schema.codec import go_duration, pack, text, unpack
from snapkit._internal.schema.types import BY_TABLE
from snapkit.analysis.actions import Series
from snapkit.analysis.actions.ledger import ledger
from snapkit.analysis.log import Log
from snapkit.analysis.log.written_objects import objects_of, request_json
from snapkit.errors import NotInSnapshotError, RecordError, SnapshotError
from tests._internal.raftlog.servers import SERVERS, data_directory, printed, snapshot_path, tokens
from tests.support import forge

ZERO_TIME = "0001-01-01T00:00:00Z"
#: Wrapped keys are protobuf messages, whose JSON has other names: `Ciphertext` is `ciphertext`.
PROTOBUF = ("WrappedDataEncryptionKey", "WrappedRSAKey")
#: Nomad's JSON leaves this field out. `raft logs` does not use its JSON.
LEFT_OUT = "SignedIdentities"


@pytest.fixture(params=SERVERS)
def server(request: pytest.FixtureRequest) -> str:
    return str(request.param)


def differences(ours: Any, theirs: Any, path: str = "") -> Iterator[str]:
    """Yield where an entry differs from what `nomad operator raft logs` prints.

    It prints the log without Nomad's types. So these are equal: bytes in base64 and as text, no time and Go's zero
    time, a duration as text and in nanoseconds.
    """
    if isinstance(ours, dict) and isinstance(theirs, dict):
        for name in sorted(ours.keys() | theirs.keys()):
            if name in PROTOBUF:
                a, b = (sorted(key.replace("_", "").lower() for key in side[name]) for side in (ours, theirs))
                yield from differences(a, b, f"{path}.{name}")
            elif name != LEFT_OUT:
                yield from differences(ours.get(name, "missing"), theirs.get(name, "missing"), f"{path}.{name}")
    elif isinstance(ours, list) and isinstance(theirs, list) and len(ours) == len(theirs):
        for place, pair in enumerate(zip(ours, theirs, strict=True)):
            yield from differences(*pair, f"{path}[{place}]")
    elif ours != theirs and not (
        (ours is None and theirs == ZERO_TIME)
        or (isinstance(theirs, int) and ours == (go_duration(theirs) if theirs else ""))
        or (isinstance(ours, str) and text(_bytes(ours)) == theirs)
    ):
        yield f"{path}: {ours!r:.80} is {theirs!r:.80}"


def _bytes(value: str) -> bytes:
    try:
        return base64.b64decode(value, validate=True)
    except ValueError:
        return b""


@pytest.mark.runs("ci", cases=1)
def test_every_entry_equals_nomad_s_output(server: str) -> None:
    with snapkit.open_log(data_directory(server)) as log:
        assert [log.first, log.last] == [min(printed(server)), max(printed(server))]
        assert log.gaps == []
        assert log.notes == ()
        for index, theirs in printed(server).items():
            ours = {name: value for name, value in log.get(index, reveal=True).items() if name in theirs}
            assert ours.keys() == theirs.keys()
            assert list(differences(ours, theirs)) == []


@pytest.mark.runs("ci", cases=1)
def test_every_write_names_its_token(server: str) -> None:
    known = tokens(server)
    signed = {
        index: known[secret]
        for index, entry in printed(server).items()
        if isinstance(entry.get("Body"), dict) and (secret := entry["Body"].get("AuthToken")) in known
    }
    with snapkit.open_log(data_directory(server)) as log:
        for index, token in signed.items():
            rows = log.writes.loc[[index]]
            assert set(rows["Token"]) == {token["Name"]}
            assert set(rows["Accessor"]) == {token["AccessorID"]}
        # A scaling event has no token. It names the evaluation of a registration, which has one.
        signed_or_scaled = log.writes.index[(log.writes["Token"] != "") & (log.writes["Action"] != "scaled")]
        assert set(signed_or_scaled) == set(signed)
        assert "" not in set(log.writes["Token"][log.writes["Action"] == "scaled"])


def test_secrets_are_masked_by_default(server: str) -> None:
    with snapkit.open_log(data_directory(server)) as log:
        shown = log.entries.to_string() + json.dumps([log.get(index) for index in printed(server)])
        assert [secret for secret in tokens(server) if secret in shown] == []
        assert "eyJ" not in shown  # the start of every JWT


def test_summaries_describe_the_recorded_week() -> None:
    with snapkit.open_log(data_directory("v2.0.5")) as log:
        sentences = dict(zip(log.writes.index, log.writes["Summary"], strict=True))
        by_intruder = log.writes[log.writes["Token"] == "svc-backup"]["Summary"]
    assert sentences[105] == "registered shop/web, version 1: front Count 3 → 4, Env.IMAGE changed"
    assert sentences[110] == "scaled shop/web, group cache to 5 (warm caches)"
    assert sentences[119] == "made node client2 ineligible"
    assert sentences[121] == "created token intern"
    assert sentences[175] == "deleted variable payments/psp/credentials"
    assert list(by_intruder) == [
        "changed policy anonymous: Rules changed",
        "registered default/metrics-agent, version 0",
        "purged default/metrics-agent",
        "changed policy anonymous: Rules changed",
    ]


def test_writes_by_nodes_and_servers_are_not_attributed_to_people() -> None:
    with snapkit.open_log(data_directory("v2.0.5")) as log:
        kinds = log.entries.groupby("Type")["By"].agg(set)
        periodic = log.entries[log.entries["Summary"].str.contains("/periodic-")]
    assert kinds["ServiceRegistrationUpsertRequestType"] == {"node"}
    assert kinds["NodeUpdateStatusRequestType"] == {"node"}
    assert kinds["SchedulerConfigRequestType"] == {"server"}
    assert set(periodic["By"]) == {"server"}


def test_a_snapshot_provides_the_name_of_a_deleted_token() -> None:
    """The token was deleted on Tuesday. This log begins later, so only Monday's snapshot has its name."""
    folder, monday = data_directory("v1.8.4"), snapshot_path("v1.8.4", "monday")
    with snapkit.open_log(folder) as alone, snapkit.open_log(folder, monday) as helped:
        assert "deleted token ops dashboard" in set(helped.writes["Summary"])
        assert "deleted token ops dashboard" not in set(alone.writes["Summary"])


def test_an_older_state_beside_the_log_provides_the_name_of_a_deleted_token(tmp_path: Path) -> None:
    """A server keeps two states. The token was deleted between them."""
    token = forge.record(12, {"AccessorID": "a1", "Name": "mallory", "SecretID": "secret"})
    for index, state in ((5, forge.state(token)), (9, forge.state())):
        copy = tmp_path / "snapshots" / f"2-{index}-1797490449000"
        copy.mkdir(parents=True)
        (copy / "meta.json").write_bytes(forge.meta_json(len(state), Index=index, ID=copy.name))
        (copy / "state.bin").write_bytes(state)
    request = b"\x05" + pack({"JobID": "web", "Namespace": "shop", "Purge": True, "AuthToken": "secret"})
    write_entries(tmp_path / "raft.db", [Entry(6, 2, 0, request, None)])  # 0x05: JobDeregister
    with snapkit.open_log(tmp_path) as log:
        assert log.notes == ()
        assert log.writes["Token"].tolist() == ["mallory"]


@pytest.mark.runs("ci", cases=1)
@pytest.mark.parametrize("server", ["v2.0.5", "v2.0.5-wal"])
def test_a_snapshot_of_another_cluster_is_an_error(server: str) -> None:
    other = snapshot_path("v1.8.4", "friday")
    with pytest.raises(SnapshotError, match="different clusters"):
        snapkit.open_log(data_directory(server), other)
    with snapkit.open_log(data_directory(server)) as log:
        for function in (snapkit.actions, snapkit.triage):
            with pytest.raises(SnapshotError, match="different clusters"):
                function(other, log=log)
        entries = read_entries(data_directory(server))
        assert Log(entries, []).cluster_id == log.cluster_id  # a young server has no state beside its log


def test_what_snapshots_show_is_kept_if_the_log_lacks_its_entry() -> None:
    """In entry 157, the intruder changed the policy."""
    days = [snapshot_path("v2.0.5", day) for day in ("tuesday", "wednesday")]
    entries = read_entries(data_directory("v2.0.5"))
    damaged = replace(entries, entries=tuple(entry for entry in entries.entries if entry.index != 157))
    with pytest.warns(UserWarning, match="157 are missing"):
        done = snapkit.actions(*days, log=Log(damaged, []))
    assert done[done["Index"] == 157]["Key"].tolist() == [("anonymous",)]


@pytest.mark.runs("ci", cases=1)
def test_the_log_has_no_complete_allocation(server: str) -> None:
    """Clients send only the state of their allocations, and servers plan them without their job."""
    with snapkit.open_log(data_directory(server)) as log:
        allocations = set(log.entries["Key"][log.entries["Table"] == "allocs"])
        assert allocations
        for key in allocations:
            with pytest.raises(NotInSnapshotError, match="no version"):
                log.record("allocs", *key, index=log.last)


def test_deleted_entries_are_shown_on_request() -> None:
    with snapkit.open_log(data_directory("v2.0.5-wal-short"), recovered=True) as log:
        assert (log.first, log.last) == (1, 192)
        assert log.entries["Recovered"].sum() >= 102
        assert log.get(9)["Recovered"] is True
        assert "created namespace shop" in set(log.writes["Summary"])


TOKENS = ("AuthToken", "EvalToken")


def test_values_that_are_not_secret_are_readable() -> None:
    with snapkit.open_log(data_directory("v2.0.5")) as log:
        body = log.get(162)["Body"]
        assert (body["JobID"], body["Region"], body["Namespace"]) == ("metrics-agent", "global", "default")
        entries = [log.get(index) for index in printed("v2.0.5")]
    shown = {path for entry in entries for path in masked(entry.get("Body"), entry.get("CommandType", ""))}
    plain = {path for path in shown if path.rpartition(".")[2] not in TOKENS and path.count(".") == 1}
    assert plain == set()


def masked(value: Any, path: str) -> Iterator[str]:
    """Yield the paths of masked values."""
    if isinstance(value, dict):
        for name, item in value.items():
            yield from masked(item, f"{path}.{name}")
    elif isinstance(value, list):
        for item in value:
            yield from masked(item, path)
    elif isinstance(value, str) and value.startswith("masked:"):
        yield path


def test_jobs_that_are_deleted_together_are_listed() -> None:
    """The keys of their map are maps themselves."""
    jobs = b"\x81" + pack({"ID": "web", "Namespace": "shop"}) + pack({"Purge": True})
    request = next(request for request in REQUESTS if request.name == "JobBatchDeregister")
    assert [write[:3] for write in objects_of(request, {"Jobs": jobs})] == [("jobs", ("shop", "web"), "deleted")]
    assert request_json({"Jobs": jobs}, None) == {"Jobs": {"shop/web": {"Purge": True}}}
    with pytest.raises(RecordError, match="no map of jobs"):
        list(objects_of(request, {"Jobs": pack(["web"])}))


def test_the_objects_before_the_damage_in_a_request_are_listed() -> None:
    damaged = b"\x81" + pack(["a list as a name"]) + pack("ops")
    request = b"\x13\x81" + pack("Policies") + b"\x92" + pack({"Name": "dev"}) + damaged  # 0x13: ACLPolicyUpsert
    log = Log(Entries(Path("raft.db"), (Entry(1, 1, 0, request, None),)), [])
    summaries = list(log.writes["Summary"])
    assert summaries[0] == "created policy dev"
    assert [summary[:22] for summary in summaries[1:]] == ["sent a damaged request"]


def test_a_deployment_that_fails_can_roll_back_its_job() -> None:
    """Nomad writes the last stable version of the job in the request about the deployment."""

    def entry(index: int, kind: int, **fields: Any) -> Entry:
        return Entry(index, 1, 0, bytes([kind]) + pack(fields), None)

    def job(image: str) -> dict[str, Any]:
        return {"Namespace": "shop", "ID": "web", "Meta": {"image": image}}

    failed = {"DeploymentID": "d1", "Status": "failed"}
    entries = (
        entry(1, 4, Job=job("old")),  # JobRegister
        entry(2, 4, Job=job("new")),
        entry(3, 14, DeploymentUpdate=failed, Job=job("old")),  # DeploymentStatusUpdate
        entry(4, 4, Job=job("newer")),
        entry(5, 16, DeploymentID="d2", Job=job("old")),  # DeploymentAllocHealth
        entry(6, 14, DeploymentUpdate=failed, Job=None),
    )
    log = Log(Entries(Path("raft.db"), entries), [])
    images = [unpack(log.record("jobs", "shop", "web", index=index))[b"Meta"][b"image"] for index in range(1, 7)]
    assert images == [b"old", b"new", b"old", b"newer", b"old", b"old"]
    assert unpack(log.records("jobs", 3)["shop", "web"])[b"Meta"] == {b"image": b"old"}
    rollback = log.entries.query("Action == 'rolled back'")
    assert rollback["Summary"].tolist()[0] == "rolled back shop/web, version 2"


def test_a_conditional_write_that_servers_refused_changes_nothing() -> None:
    """Nomad writes the request to the log before it compares the ModifyIndex (varSetCASTxn)."""

    def write(index: int, op: str, data: str, expected: int) -> Entry:
        variable = {"Namespace": "shop", "Path": "k/v", "ModifyIndex": expected, "Data": data}
        return Entry(index, 1, 0, b"\x32" + pack({"Op": op, "Var": variable}), None)  # VarApplyState

    entries = (
        write(1, "cas", "a=1", 0),
        write(2, "cas", "a=2", 0),  # refused: it exists
        write(3, "cas", "a=3", 1),
        write(4, "delete-cas", "", 1),  # refused: it is of index 3
        write(5, "delete-cas", "", 3),
        write(6, "cas", "a=6", 3),  # refused: it is deleted
    )
    log = Log(Entries(Path("raft.db"), entries), [])
    refused = "tried to write"
    assert list(log.writes["Action"]) == ["created", refused, "changed", refused, "deleted", refused]
    assert unpack(log.record("variables", "shop", "k/v", index=4))[b"Data"] == b"a=3"
    assert [action.action for action in ledger(Series([], log))] == ["created", "changed", "deleted"]
    later = Log(Entries(Path("raft.db"), entries[2:4]), [])  # perhaps the variable was locked before
    assert list(later.writes["Action"]) == ["wrote", "deleted"]


def test_only_the_holder_of_a_lock_can_write_a_variable() -> None:
    variable = {"Namespace": "shop", "Path": "k/v", "CreateIndex": 5, "ModifyIndex": 5, "Lock": {"ID": "1"}}
    entries = [
        Entry(index, 1, 0, b"\x32" + pack({"Op": op, "Var": variable | {"ModifyIndex": expected, "Lock": lock}}), None)
        for index, op, expected, lock in ((11, "set", 0, None), (12, "cas", 5, {"ID": "1"}), (13, "delete", 0, None))
    ]
    state = forge.state(forge.record(BY_TABLE["variables"].byte, variable))
    meta = forge.meta_json(len(state), Index=10)
    with snapkit.open(forge.archive(state, meta)) as before:
        log = Log(Entries(Path("raft.db"), tuple(entries)), [before])
        assert list(log.writes["Action"]) == ["tried to write", "changed", "tried to write"]
        assert log.writes.loc[13, "Summary"] == "tried to delete variable shop/k/v, rejected because it was locked"


def test_every_view_has_the_doubt_about_an_undecidable_write() -> None:
    entry = Entry(50, 1, 0, b"\x14" + pack({"Names": ["dev"]}), None)  # ACLPolicyDelete
    log = Log(Entries(Path("raft.db"), (entry,)), [])
    expected = ["deleted policy dev (perhaps it did not exist)"]
    assert list(log.writes["Summary"]) == expected
    assert list(snapkit.actions(log=log)["Summary"]) == expected
    assert list(snapkit.history("acl_policies/dev", log=log).frame["Summary"]) == expected


def test_a_log_that_begins_long_after_the_snapshot_does_not_say_what_was_created() -> None:
    entry = Entry(50, 1, 0, b"\x13" + pack({"Policies": [{"Name": "dev"}]}), None)  # ACLPolicyUpsert
    state = forge.state()
    with snapkit.open(forge.archive(state, forge.meta_json(len(state), Index=10))) as before:
        log = Log(Entries(Path("raft.db"), (entry,)), [before])
        assert list(log.writes["Summary"]) == ["wrote policy dev"]
