"""The structs have Nomad's names and types. msgspec would ignore a misspelled field, and give it its default."""

import json
import pkgutil
import re
from importlib import import_module
from pathlib import Path
from types import NoneType, UnionType
from typing import Annotated, Any, get_args, get_origin

import msgspec
import pytest

import snapkit
from snapkit._internal import model
from snapkit._internal.model import acl, allocations, jobs, namespaces, nodes, scheduling, services, variables, volumes
from snapkit._internal.model.decoding import read
from snapkit._internal.model.json_values import from_api
from snapkit._internal.schema.types import fields
from tests.conftest import path_of

#: The outermost structs, with their names in the schema. The nested ones follow from their fields.
ROOTS = [
    (acl.AuthMethod, "ACLAuthMethod"),
    (acl.BindingRule, "ACLBindingRule"),
    (acl.Policy, "ACLPolicy"),
    (acl.Role, "ACLRole"),
    (acl.Token, "ACLToken"),
    (allocations.Alloc, "Allocation"),
    (allocations.AllocStub, "Allocation"),
    (allocations.AllocStub, "AllocListStub"),
    (jobs.Job, "Job"),
    (jobs.JobSummary, "JobSummary"),
    (jobs.JobVersion, "Job"),
    (jobs.ScalingPolicy, "ScalingPolicy"),
    (namespaces.Namespace, "Namespace"),
    (nodes.Node, "Node"),
    (nodes.NodePool, "NodePool"),
    (nodes.NodeStub, "Node"),
    (nodes.NodeWithSecret, "Node"),
    (scheduling.Deployment, "Deployment"),
    (scheduling.Eval, "Evaluation"),
    (scheduling.SchedulerConfig, "SchedulerConfiguration"),
    (services.Registration, "ServiceRegistration"),
    (variables.RootKey, "RootKey"),
    (variables.Variable, "VariableEncrypted"),
    (volumes.CsiVolume, "CSIVolume"),
    (volumes.HostVolume, "HostVolume"),
]
ONLY_IN_THE_API = ("responses", "servers")  # modules
KINDS = {str: "string", bool: "bool", int: r"u?int\d*|duration", list: "list", dict: "map"}
RECORDED = Path(__file__).parents[2] / "oracles" / "recorded" / "requests.jsonl"


def matching_fields(struct, name):
    """Yield each field of a struct and of its nested ones that the schema has, after checking its type."""
    for field in msgspec.structs.fields(struct):
        if in_schema := fields(name).get(field.encode_name):
            place = f"{struct.__name__}.{field.encode_name}"
            is_packed = isinstance(field.default, msgspec.Raw)
            if in_schema.nilable or in_schema.type.kind in ("list", "map"):
                assert is_packed or NoneType in get_args(field.type), f"{place} can be nil"
            yield place
            yield from matching_content(field.type, in_schema.type, place)


def matching_content(kind, in_schema, place):
    origin = get_origin(kind)
    if origin is Annotated:
        yield from matching_content(get_args(kind)[1], in_schema, place)
    elif origin is UnionType:
        yield from matching_content(get_args(kind)[0], in_schema, place)
    elif kind in (Any, msgspec.Raw, dict[str, Any]):
        return
    elif (origin or kind) in KINDS:
        assert re.fullmatch(KINDS[origin or kind], in_schema.kind), place
        if origin:
            yield from matching_content(get_args(kind)[-1], in_schema.element, place)
    else:
        yield from matching_fields(kind, in_schema.struct)


def declared_fields():
    for module in pkgutil.iter_modules(model.__path__):
        if module.name in ONLY_IN_THE_API:
            continue
        for struct in vars(import_module(f"{model.__name__}.{module.name}")).values():
            if isinstance(struct, type(msgspec.Struct)):
                yield from (f"{struct.__name__}.{name}" for name in struct.__struct_encode_fields__)


def test_each_field_has_the_name_and_type_of_the_schema():
    matching = {place for struct, name in ROOTS for place in matching_fields(struct, name)}
    assert set(declared_fields()) - matching == {"NodeStub.Version"}  # Only the API's list has it.


def recorded(path):
    with RECORDED.open(encoding="utf-8") as lines:
        return next(each["body"] for each in map(json.loads, lines) if each["path"].partition("?")[0] == path)


@pytest.mark.parametrize(
    ("path", "table", "kind", "names"),
    [
        ("/v1/jobs", "jobs", jobs.Job, "key is_periodic is_parameterized is_batch Stop"),
        ("/v1/nodes", "nodes", nodes.Node, "ID is_ready is_draining is_cordoned drivers"),
    ],
)
def test_a_list_of_a_real_server_reads_like_its_snapshot(path, table, kind, names):
    def facts(structs):
        return [[getattr(struct, name) for name in names.split()] for struct in structs]

    listed = facts(from_api(recorded(path), list[kind]))
    with snapkit.open(path_of("v2.0.5/friday")) as snap:
        stored = facts(read(snap, table, kind))
    assert listed
    assert [each for each in listed if each not in stored] == []
