"""The values that Nomad's API computes, on every surface that shows objects."""

from __future__ import annotations

import base64
import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

import snapkit
from snapkit._internal.schema.codec import compress_payload
from snapkit._internal.schema.types import fields
from snapkit.errors import NotInSnapshotError, SnapshotError
from snapkit.snapshot import Snapshot
from snapkit.snapshot.computed_fields import MAX_PAYLOAD, MAX_RELATED_EVALS
from snapkit.snapshot.field_paths import locate
from tests.cli import output_of, run
from tests.support import samples

Open = Callable[..., Snapshot]
PAYLOAD = b"clip 7, clip 7, clip 7, clip 7, made-up-payload"
RULES = 'namespace "shop" { capabilities = ["read-job"] }'
TOPOLOGY = "NodeResources.Processors.Topology"
RUN = {"Namespace": "n", "ID": "run", "Version": 3, "Type": "batch", "Payload": compress_payload(PAYLOAD)}


def alloc(id_: str, node: str = "n1", status: str = "running", **request: Any) -> dict[str, Any]:
    groups = [
        {"Name": "other", "Volumes": {"v": {"Type": "host", "Source": "unused"}}},
        {"Name": "g", "Volumes": {"v": {"Type": "host", "Source": "data", **request}}},
    ]
    job = RUN | {"TaskGroups": groups}
    return {"ID": id_, "Name": "run.g[1]", "NodeID": node, "TaskGroup": "g", "ClientStatus": status, "Job": job}


TASKS = {"t": {"Networks": [{"IP": "10.0.0.1", "DynamicPorts": [{"Label": "http", "Value": 20001}]}]}}
STATE: dict[str, list[Any]] = {
    "acl_policies": [{"Name": "read", "Rules": RULES}, {"Name": "broken", "Rules": "{{"}],
    "acl_roles": [{"ID": "r1", "Name": "dev", "Policies": [{"Name": "read"}]}],
    "acl_tokens": [
        {"AccessorID": "t1", "Name": "member", "Roles": [{"ID": "gone", "Name": ""}, {"ID": "r1", "Name": "old"}]},
        {"AccessorID": "t2", "Name": "direct", "Policies": ["read"], "Roles": None},
    ],
    "allocs": [
        alloc("a1") | {"ModifyIndex": 1, "AllocatedResources": {"Shared": {}, "Tasks": TASKS}},
        alloc("a2", PerAlloc=True) | {"ModifyIndex": 2},
        alloc("ended", status="complete"),
        alloc("elsewhere", node="n2"),
        alloc("csi", Type="csi"),
    ],
    "csi_plugins": [
        {
            "ID": "p",
            "Provider": "hostpath",
            "Version": "2.0",
            "ControllerRequired": True,
            "NodesHealthy": 1,
            "Controllers": {"n1": {"AllocID": "a1"}},
            "Nodes": {"n1": {"AllocID": "a1"}, "n2": {"AllocID": "a2"}, "n3": {"AllocID": "gone"}},
        }
    ],
    "csi_volumes": [
        {"Namespace": "n", "ID": "v", "PluginID": "p", "ProviderVersion": "1.0", "Schedulable": True},
        {"Namespace": "n", "ID": "orphan", "PluginID": "gone", "Provider": "last", "Schedulable": True},
    ],
    "evals": [
        {"ID": "e1", "BlockedEval": "e2"},
        {"ID": "e2", "PreviousEval": "e1", "NextEval": "e3", "BlockedEval": "gone"},
        {"ID": "e3", "PreviousEval": "e2"},
        {"ID": "alone"},
    ],
    "host_volumes": [
        {"Namespace": "n", "ID": name, "Name": name, "NodeID": "n1"} for name in ("data", "data[1]", "unused")
    ],
    "job_submissions": [{"Namespace": "n", "JobID": "run", "Version": 3, "VariableFlags": {"image": "a%2Fb%3A1+x"}}],
    "job_versions": [RUN | {"Meta": {"image": "a/b:1 x"}}],
    "jobs": [RUN, RUN | {"ID": "empty", "Payload": compress_payload(b"")}],
    "nodes": [
        {
            "ID": "n1",
            "DrainStrategy": {"Deadline": 1},
            "NodeResources": {"Processors": {"Topology": {"Nodes": b"\0\1", "Distances": [[10, 20], b"\x14\n"]}}},
        },
        {"ID": "n2", "DrainStrategy": None},
    ],
}  # fmt: skip
#: A table, a path, and its value in each row.
VALUES = [
    ("acl_policies", "RulesJSON.Namespaces.Capabilities", [["read-job"], []]),
    ("acl_tokens", "Roles.Name", [["dev"], []]),
    ("allocs", "AllocatedResources.Shared.Ports.Value", [[20001], [], [], [], []]),
    ("allocs", "Job.Payload", [PAYLOAD] * 5),
    ("csi_plugins", "Allocations.ID", [["a2", "a1"]]),
    ("csi_plugins", "Allocations.JobVersion", [[3, 3]]),
    ("csi_volumes", "Provider", ["hostpath", "last"]),
    ("csi_volumes", "ProviderVersion", ["2.0", None]),
    ("csi_volumes", "ControllerRequired", [True, None]),
    ("csi_volumes", "Schedulable", [False, False]),
    ("evals", "RelatedEvals.ID", [["e2", "e3"], ["e3", "e1"], ["e2", "e1"], []]),
    ("host_volumes", "Allocations.ID", [["a1"], ["a2"], []]),
    ("job_submissions", "VariableFlags.image", ["a/b:1 x"]),
    ("job_versions", "Payload", [PAYLOAD]),
    ("jobs", "Payload", [PAYLOAD, None]),
    ("nodes", "Drain", [True, False]),
    ("nodes", f"{TOPOLOGY}.Nodes", [[0, 1], []]),
    ("nodes", f"{TOPOLOGY}.Distances[1]", [[20, 10], []]),
]


@pytest.fixture
def file(tmp_path: Path) -> Path:
    path = tmp_path / "state.snap"
    path.write_bytes(samples.archive(STATE))
    return path


def found(value: Any) -> list[Any]:
    """Return the values in nested lists, with bytes as in JSON."""
    if isinstance(value, list):
        return [inner for item in value for inner in found(item)]
    if isinstance(value, bytes):
        return [base64.b64encode(value).decode()]
    return [] if value is None else [value]


@pytest.mark.parametrize(("table", "path", "expected"), VALUES, ids=[f"{each[0]}.{each[1]}" for each in VALUES])
def test_all_surfaces_have_the_value_of_the_api(table: str, path: str, expected: list[Any], file: Path) -> None:
    wanted = list(map(found, expected))
    with snapkit.open(file) as snap:
        column = snap.table(table, [path], reveal=True)[path]
        assert list(map(found, column.astype(object).where(column.notna(), None))) == wanted
        snapkit.export(snap, file.with_suffix(".jsonl"), tables=[table], reveal=True)
        surfaces = {
            "key": [snap._as_in_api(table, (key,), reveal=True) for key in column.index],
            "position": [snap._as_in_api(table, position, reveal=True) for position in range(len(column))],
            "export": list(map(json.loads, file.with_suffix(".jsonl").read_text().splitlines())),
        }
    for name, records in surfaces.items():
        assert [found(locate(record, path)) for record in records] == wanted, name
    rows = json.loads(output_of("show", file, table, "--columns", path, "--reveal", "--json"))
    assert [found(row[path]) for row in rows] == wanted


def test_default_and_flat_tables_have_computed_values(file: Path, open_: Open) -> None:
    snap = open_(file)
    assert snap.nodes.Drain.to_dict() == {"n1": True, "n2": False}
    assert snap.arrow("csi_volumes")["Provider"].to_pylist() == ["hostpath", "last"]
    assert snap.table("jobs", reveal=True).Payload["n", "run"] == PAYLOAD
    nodes = snap.table("node_resources", ["Drain", f"{TOPOLOGY}.Nodes"])
    assert (list(nodes.Drain), repr(nodes.iloc[0, 1])) == ([True, False], "[0, 1]")
    assert snap.table("allocs", ['Job["payload"]'], reveal=True).iloc[0, 0] == base64.b64encode(PAYLOAD).decode()


def test_objects_and_records_stay_as_they_are_stored(file: Path, open_: Open) -> None:
    snap = open_(file)
    assert next(snap.objects("acl_tokens"))["Roles"] == STATE["acl_tokens"][0]["Roles"]
    assert snap.get("job_submissions", "n", "run", 3, reveal=True)["VariableFlags"] == {"image": "a%2Fb%3A1+x"}
    assert snap.get("acl_tokens", "t1")["Roles"] == STATE["acl_tokens"][0]["Roles"]


def test_an_object_has_its_payload_decompressed(file: Path, open_: Open) -> None:
    assert base64.b64decode(open_(file).get("jobs", "n", "run", reveal=True)["Payload"]) == PAYLOAD


def test_tokens_and_roles_have_their_policies_by_default(file: Path, open_: Open) -> None:
    snap = open_(file)
    roles = [[{"ID": "r1", "Name": "dev"}], []]
    assert snap.acl_tokens.Roles.tolist() == snap.table("acl_tokens", ["Roles"]).Roles.tolist() == roles
    assert snap.acl_tokens.Policies.tolist() == [[], ["read"]]
    assert snap.acl_roles.Policies.tolist() == [[{"Name": "read"}]]
    assert '"dev"' in output_of("show", file, "acl_tokens")
    assert '"read"' in output_of("show", file, "acl_roles")


@pytest.mark.runs("always")
def test_a_link_to_a_role_is_not_compared_with_its_name(file: Path, open_: Open) -> None:
    tokens = open_(file).acl_tokens
    for roles in (tokens.Roles, tokens.explode("Roles").Roles):
        with pytest.raises(SnapshotError, match=r"Roles\.Name"):
            _ = roles == "dev"


@pytest.mark.parametrize(
    ("table", "where", "names"),
    [
        ("acl_tokens", "'dev' in Roles", ["member"]),
        ("acl_tokens", "'r1' in Roles", ["member"]),
        ("acl_tokens", "Roles.Name == 'dev'", ["member"]),
        ("acl_tokens", "Roles == 'dev'", ["member"]),
        ("acl_tokens", "'old' in Roles", []),
        ("acl_tokens", "Roles == null", ["direct"]),
        ("acl_roles", "'read' in Policies", ["dev"]),
        ("acl_roles", "Policies.Name == 'read'", ["dev"]),
        ("acl_roles", "Policies ~ '^re'", ["dev"]),
        ("host_volumes", "Allocations == null", ["unused"]),
    ],
)
def test_conditions_see_computed_values(table: str, where: str, names: list[str], file: Path) -> None:
    assert [row["Name"] for row in json.loads(run("show", file, table, "--where", where, "--json").out)] == names


def test_a_column_that_needs_no_other_table_reads_none(file: Path, open_: Open) -> None:
    snap = open_(file)
    for table in ("evals", "host_volumes", "csi_plugins", "job_submissions", "allocs"):
        snap.table(table)
    snap.table("csi_volumes", ["PluginID"])
    assert snap._links.by_key == {}


def test_a_row_has_the_nearest_evaluations_of_a_long_chain_and_an_object_has_all(open_: Open) -> None:
    chain = [{"ID": str(number), "PreviousEval": str(number - 1)} for number in range(MAX_RELATED_EVALS + 2)]
    snap = open_(samples.archive({"evals": chain}))
    earlier = [each["ID"] for each in reversed(chain[:-1])]
    with pytest.warns(UserWarning, match="nearest 20"):
        assert snap.table("evals", ["RelatedEvals.ID"]).iloc[-1, 0] == earlier[:-1]
    assert [stub["ID"] for stub in snap._as_in_api("evals", len(chain) - 1, reveal=False)["RelatedEvals"]] == earlier
    whole = open_(samples.archive({"evals": chain[:-1]})).table("evals", ["RelatedEvals"])  # without a warning
    assert len(whole.iloc[-1, 0]) == MAX_RELATED_EVALS


def test_a_payload_has_the_same_mask_in_a_search(file: Path, open_: Open) -> None:
    snap = open_(file)
    hits = snap.search("clip 7, clip 7, clip 7", tables=["jobs"])
    assert list(hits.Context) == [snap.get("jobs", "n", "run")["Payload"]]
    assert snap.get("jobs", "n", "empty")["Payload"] is None


def test_flags_that_the_server_did_not_encode_stay(open_: Open) -> None:
    submission = STATE["job_submissions"][0] | {"VariableFlags": {"sum": "1+1"}}
    snap = open_(samples.archive({"job_submissions": [submission]}))
    assert snap._as_in_api("job_submissions", 0, reveal=True)["VariableFlags"] == {"sum": "1+1"}


@pytest.mark.runs("always")
def test_a_payload_that_would_be_too_large_stays_compressed(open_: Open) -> None:
    bomb = compress_payload(bytes(MAX_PAYLOAD + 1))
    snap = open_(samples.archive({"jobs": [RUN | {"Payload": bomb}]}))
    assert snap.table("jobs", ["Payload"], reveal=True).Payload.tolist() == [bomb]


@pytest.mark.runs("always")
def test_computed_values_are_masked_like_their_sources(open_: Open) -> None:
    secret = "q8Zr2LmX9vTb4KpW7nYd3HsC6fJg1AeU"
    free_text = f"rejected {secret}"
    event = {"Type": "Driver Failure", "DisplayMessage": 'binary "made-up-argument" could not be found'}
    failed = alloc("a1") | {"ClientDescription": free_text, "TaskStates": {"t": {"Events": [event]}}}
    failed["Job"]["TaskGroups"][1]["Tasks"] = [{"Name": "t", "Config": {"args": ["made-up-argument"]}}]
    rules = f'namespace "n" {{ variables {{ path "{secret}" {{ capabilities = ["read"] }} }} }}'
    state = STATE | {
        "allocs": [failed],
        "evals": [{"ID": "e1", "NextEval": "e2"}, {"ID": "e2", "StatusDescription": free_text}],
        "acl_policies": [{"Name": "p", "Rules": rules}],
    }
    snap = open_(samples.archive(state))

    def shown(reveal: bool) -> str:
        objects = [snap._as_in_api(table, 0, reveal=reveal) for table in state]
        return repr([objects, [snap.arrow(table, nested=True, reveal=reveal).to_pylist() for table in state]])

    revealed, masked = shown(True), shown(False)
    for value in (secret, "made-up-argument", "made-up-payload", base64.b64encode(PAYLOAD).decode(), "a/b:1 x"):
        assert (value in revealed, value in masked) == (True, False), value


@pytest.mark.parametrize(("stub", "source"), [("AllocListStub", "Allocation"), ("EvaluationStub", "Evaluation")])
def test_the_fields_of_a_stub_are_as_sensitive_as_those_of_its_record(stub: str, source: str) -> None:
    for name in fields(stub).keys() & fields(source).keys():
        assert fields(stub)[name].sensitivity == fields(source)[name].sensitivity, name


def test_a_damaged_record_does_not_prove_that_a_link_is_gone(open_: Open) -> None:
    snap = open_(samples.archive(STATE | {table: [7] for table in ("acl_roles", "csi_plugins", "allocs")}))
    assert [link["ID"] for link in snap.acl_tokens.Roles["t1"]] == ["gone", "r1"]
    assert snap.csi_volumes.Schedulable.isna().all()
    assert snap.table("host_volumes", ["Allocations"]).Allocations.isna().all()


def with_odd_value(value: Any, odd: Any) -> list[Any]:
    """Return each variant of a value in which one part is replaced."""
    variants = [odd]
    if isinstance(value, dict):
        variants += [value | {key: each} for key in value for each in with_odd_value(value[key], odd)]
    elif isinstance(value, list) and value:
        variants += [[*value[:-1], each] for each in with_odd_value(value[-1], odd)]
    return variants


@pytest.mark.parametrize("odd", [None, -7, 1.5, b"\xff%", [None, [1]], {1: {"ID": []}}], ids=repr)
def test_an_odd_record_never_stops_an_object_from_being_shown(odd: Any) -> None:
    for changed, (first, *rest) in STATE.items():
        with snapkit.open(samples.archive(STATE | {changed: [*rest, *with_odd_value(first, odd)[1:]]})) as snap:
            for table in STATE:
                count = len(list(snap.raw(table)))
                assert len([snap._as_in_api(table, position, reveal=False) for position in range(count)]) >= len(
                    STATE[table]
                )


def test_a_request_for_the_items_of_variables_says_how_to_decrypt_them(file: Path, open_: Open) -> None:
    snap = open_(file)
    for column in ("Items", "Items.password"):
        with pytest.raises(NotInSnapshotError, match=r"unlock\(\)"):
            snap.table("variables", [column])
    with pytest.raises(AttributeError, match=r"unlock\(\)"):
        _ = snap.variables.Items
    for options in (("--columns", "Items"), ("--where", "Items.password == 'x'")):
        ran = run("show", file, "variables", *options)
        assert (ran.status, "--reveal" in ran.err) == (2, True)
