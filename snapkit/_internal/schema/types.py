"""Lists Nomad's record types and their fields. For a record type of a new release, add a row to `TYPES`.

`nomad_types.json` has the fields of each type, with their Go types and the releases that have them. It was made from
Nomad's struct definitions by reflection, for each of the `releases()`.

In `snapshot/` and `checks/`, a `kind` is a `RecordType`, and a `type_` the `Type` of a value.
"""

from __future__ import annotations

import dataclasses
import json
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cache
from importlib.resources import files
from typing import Literal, TypeAlias, cast


@dataclass(frozen=True, slots=True)
class RecordType:
    """Everything that snapkit knows about one type of record in state.bin."""

    byte: int  # the type byte before each record (Nomad: nomad/fsm.go, SnapshotType)
    name: str  # Nomad's name, as in `nomad operator snapshot inspect`
    table: str  # the name of its table in snapkit
    struct: str  # the Go struct of a record
    key: tuple[str, ...]  # the fields that identify a record. Empty for a table without a key
    since: str  # the first release whose servers know the type byte
    group: str = "Internals"  # the heading under which it appears in lists of tables
    position: int = 0  # its position in the stream that servers write, from 1. 0: no release writes it
    #: The table's name in the Index table. None: the same name. Empty: the Index table does not list it.
    index_row: str | None = None
    stamped: bool = False  # each write to the table raises its row in the Index table. So can a deletion of nothing
    #: Servers and clients never change its records, so `diff` and `triage` list its changes as user actions.
    only_people_write: bool = False
    tracks_writes: bool = False  # each write of a record raises its ModifyIndex
    #: The key is a name that users choose, so a deleted record can return as a different one.
    reuses_names: bool = False
    #: The release from which every state has a record, such as (1, 6). Empty: a state may have none.
    required_since: tuple[int, ...] = ()
    event: str = ""  # the first word of its events in the timeline, as in `node.created`. Empty: it has no events
    #: The name of a record in the timeline, with fields in braces. Empty: `timeline/events.py` has a function.
    label: str = ""
    time_may_be_older: bool = False  # the times of a record may be those of an earlier write
    description: tuple[str, ...] = ()  # the fields that describe a record whose key is not human-readable
    past_times: tuple[str, ...] = ()  # the times that can't be later than the snapshot
    #: The fields in other records with the key of a record of this type: `Field`, or `Struct.Field`.
    named_by: tuple[str, ...] = ()
    #: The fields with the keys of the records to which a record belongs, by the table of those records.
    belongs_to: Mapping[str, str] = field(default_factory=dict, hash=False)
    #: The preflight check that reports what a restore does to its records. Empty: users don't manage them.
    preflight: str = ""
    api_path: str = ""  # the path of one record in Nomad's API. Empty: it can't be written back individually
    #: The capability that users need to write a record: `submit-job`, or `node write` with its scope. Empty: only
    #: servers and clients write it.
    write_right: str = ""

    @property
    def type(self) -> Type:
        """The Go type of a record. The time table is a single record, which is a list."""
        struct = Type("struct", struct=self.struct)
        if self.table == "time_table":
            return Type("list", struct)
        return struct

    @property
    def settable(self) -> tuple[str, ...]:
        """The fields that users set through the API. The server sets the others."""
        if not self.api_path:
            return ()
        return tuple(name for name, field in fields(self.struct).items() if not field.set_by_server)


# fmt: off
TYPES: tuple[RecordType, ...] = (
    RecordType(
        0, "Node", "nodes", "Node", ("ID",), "0.1",
        group="Machines", position=3,
        event="node", description=("Name",), past_times=("StatusUpdatedAt",),
        named_by=("NodeID", "PrevNodeID"),
        belongs_to={"node_pools": "NodePool"},
        preflight="preflight.nodes",
        write_right="node write",
    ),
    RecordType(
        1, "Job", "jobs", "Job", ("Namespace", "ID"), "0.1",
        group="Workloads", position=5, stamped=True, tracks_writes=True, reuses_names=True,
        event="job", past_times=("SubmitTime",),
        named_by=("JobID", "ParentID", "Job.ID", "PeriodicLaunch.ID"),
        belongs_to={
            "jobs": "ParentID", "node_pools": "NodePool", "acl_tokens": "NomadTokenID", "namespaces": "Namespace",
        },
        preflight="preflight.jobs", api_path="/v1/job/{}",
        write_right="submit-job",
    ),
    RecordType(
        2, "Index", "indexes", "IndexEntry", ("Key",), "0.1",
        position=2, index_row="", required_since=(0, 1),
    ),
    RecordType(
        3, "Eval", "evals", "Evaluation", ("ID",), "0.1",
        group="Workloads", position=6, stamped=True,
        event="eval", description=("JobID", "TriggeredBy"), past_times=("CreateTime", "ModifyTime"),
        named_by=("BlockedEval", "EvalID", "FollowupEvalID", "NextEval", "PreviousEval", "EvaluationStub.ID"),
        belongs_to={"nodes": "NodeID", "jobs": "JobID", "deployments": "DeploymentID"},
    ),
    RecordType(
        4, "Alloc", "allocs", "Allocation", ("ID",), "0.1",
        group="Workloads", position=7,
        event="alloc", description=("Name",), past_times=("CreateTime", "ModifyTime"),
        named_by=("AllocID", "AllocationID", "NextAllocation", "PreemptedAllocations", "PreemptedByAllocation",
            "PrevAllocID", "PreviousAllocation", "AllocListStub.ID", "Allocation.ID"),
        belongs_to={"nodes": "NodeID", "jobs": "JobID", "evals": "EvalID", "deployments": "DeploymentID"},
    ),
    RecordType(
        5, "TimeTable", "time_table", "TimeTableEntry", (), "0.1",
        position=1, index_row="",
    ),
    RecordType(
        6, "PeriodicLaunch", "periodic_launches", "PeriodicLaunch", ("Namespace", "ID"), "0.3",
        group="Workloads", position=8, index_row="periodic_launch", stamped=True,
        event="periodic",
        belongs_to={"jobs": "ID"},
    ),
    RecordType(
        7, "JobSummary", "job_summaries", "JobSummary", ("Namespace", "JobID"), "0.4",
        group="Workloads", position=9, index_row="job_summary", stamped=True,
        belongs_to={"jobs": "JobID"},
    ),
    RecordType(
        8, "VaultAccessor", "vault_accessors", "VaultAccessor", ("Accessor",), "0.5",
        group="Access", position=10,
        event="vault_accessor", label="Vault accessor {Accessor:.8}",
        belongs_to={"nodes": "NodeID", "allocs": "AllocID"},
    ),
    RecordType(
        9, "JobVersion", "job_versions", "Job", ("Namespace", "ID", "Version"), "0.6",
        group="Workloads", position=12, index_row="job_version", stamped=True, tracks_writes=True,
        event="job_version", past_times=("SubmitTime",),
        belongs_to={"jobs": "ID"},
        write_right="submit-job",
    ),
    RecordType(
        10, "Deployment", "deployments", "Deployment", ("ID",), "0.6",
        group="Workloads", position=13, index_row="deployment", stamped=True,
        event="deployment", description=("JobID", "JobVersion"), past_times=("CreateTime", "ModifyTime"),
        named_by=("DeploymentID",),
        belongs_to={"jobs": "JobID"},
    ),
    RecordType(
        11, "ACLPolicy", "acl_policies", "ACLPolicy", ("Name",), "0.7",
        group="Access", position=18, index_row="acl_policy", stamped=True, only_people_write=True, tracks_writes=True,
        reuses_names=True,
        event="acl_policy", label="ACL policy {Name}",
        named_by=("ACLRolePolicyLink.Name", "ACLToken.Policies"),
        preflight="preflight.policies", api_path="/v1/acl/policy/{}",
        write_right="management",
    ),
    RecordType(
        12, "ACLToken", "acl_tokens", "ACLToken", ("AccessorID",), "0.7",
        group="Access", position=19, index_row="acl_token", stamped=True, only_people_write=True, tracks_writes=True,
        event="acl_token", description=("Name",), past_times=("CreateTime",),
        named_by=("NomadTokenID", "DrainMetadata.AccessorID"),
        belongs_to={"acl_policies": "Policies", "acl_roles": "Roles"},
        preflight="preflight.tokens", api_path="/v1/acl/token/{}",
        write_right="management",
    ),
    RecordType(
        13, "SchedulerConfig", "scheduler_config", "SchedulerConfiguration", (), "0.9",
        position=21, index_row="", required_since=(0, 9),
        event="scheduler_config", label="The scheduler configuration",
        preflight="preflight.scheduler",
        write_right="operator write",
    ),
    RecordType(
        14, "ClusterMetadata", "cluster_metadata", "ClusterMetadata", (), "0.10.4",
        position=22, index_row="",
        past_times=("CreateTime",),
        preflight="preflight.other-cluster",
    ),
    RecordType(
        15, "ServiceIdentityTokenAccessor", "si_token_accessors", "SITokenAccessor", ("AccessorID",), "0.10.4",
        group="Access", position=11, index_row="si_accessors",
        event="si_token_accessor", label="Consul service identity {AccessorID:.8}",
        belongs_to={"nodes": "NodeID", "allocs": "AllocID"},
    ),
    RecordType(
        16, "ScalingPolicy", "scaling_policies", "ScalingPolicy", ("ID",), "0.11",
        group="Workloads", position=14, index_row="scaling_policy", stamped=True,
        event="scaling_policy", label="Scaling policy {ID:.8}", description=("Type",),
        preflight="preflight.scaling-policies",
        write_right="submit-job",
    ),
    RecordType(
        17, "CSIPlugin", "csi_plugins", "CSIPlugin", ("ID",), "0.11",
        group="Machines", position=16,
        event="csi_plugin", label="CSI plugin {ID}", time_may_be_older=True,
        named_by=("CSIVolume.PluginID",),
    ),
    RecordType(
        18, "CSIVolume", "csi_volumes", "CSIVolume", ("Namespace", "ID"), "0.11",
        group="Machines", position=17, reuses_names=True,
        event="volume", label="CSI volume {ID}", time_may_be_older=True, description=("Name",),
        belongs_to={"csi_plugins": "PluginID"},
        preflight="preflight.volumes",
        write_right="csi-write-volume",
    ),
    RecordType(
        19, "ScalingEvents", "scaling_events", "JobScalingEvents", ("Namespace", "JobID"), "0.11",
        group="Workloads", position=15, index_row="scaling_event", stamped=True,
        belongs_to={"jobs": "JobID"},
    ),
    RecordType(
        20, "EventSink", "event_sinks", "EventSink", ("ID",), "1.0",
        event="event_sink", label="Event sink {ID}",
    ),
    RecordType(
        21, "ServiceRegistration", "services", "ServiceRegistration", ("ID",), "1.3",
        group="Workloads", position=23, index_row="service_registrations", stamped=True,
        event="service", label="Service {ServiceName} of job {JobID}", description=("ServiceName",),
        belongs_to={"jobs": "JobID", "nodes": "NodeID", "allocs": "AllocID"},
    ),
    RecordType(
        22, "Variables", "variables", "VariableEncrypted", ("Namespace", "Path"), "1.4",
        group="Secrets", position=24, stamped=True, tracks_writes=True, reuses_names=True,
        event="variable", label="Variable {Path}", past_times=("CreateTime", "ModifyTime"),
        belongs_to={"root_keys": "KeyID", "root_key_meta": "KeyID", "namespaces": "Namespace"},
        preflight="preflight.variables", api_path="/v1/var/{}",
        write_right="variable write",
    ),
    RecordType(
        23, "VariablesQuota", "variables_quotas", "VariablesQuota", ("Namespace",), "1.4",
        group="Secrets", position=25, index_row="variables",
        event="variables_quota", label="The variables quota",
    ),
    RecordType(
        24, "RootKeyMeta", "root_key_meta", "RootKeyMeta", ("KeyID",), "1.4",
        group="Secrets", position=26, stamped=True,
        event="root_key", label="Root key {KeyID:.8}", time_may_be_older=True,
        preflight="preflight.root-keys",
        write_right="keyring-rotate",
    ),
    RecordType(
        25, "ACLRole", "acl_roles", "ACLRole", ("ID",), "1.4",
        group="Access", position=28, stamped=True, only_people_write=True, tracks_writes=True,
        event="acl_role", label="ACL role {Name} ({ID:.8})", description=("Name",),
        named_by=("ACLTokenRoleLink.ID",),
        belongs_to={"acl_policies": "Policies"},
        preflight="preflight.policies", api_path="/v1/acl/role/name/{}",
        write_right="management",
    ),
    RecordType(
        26, "ACLAuthMethod", "acl_auth_methods", "ACLAuthMethod", ("Name",), "1.5",
        group="Access", position=29, stamped=True, only_people_write=True, tracks_writes=True, reuses_names=True,
        event="acl_auth_method", label="Auth method {Name}", past_times=("CreateTime", "ModifyTime"),
        named_by=("AuthMethod",),
        preflight="preflight.policies", api_path="/v1/acl/auth-method/{}",
        write_right="management",
    ),
    RecordType(
        27, "ACLBindingRule", "acl_binding_rules", "ACLBindingRule", ("ID",), "1.5",
        group="Access", position=30, stamped=True, only_people_write=True, tracks_writes=True,
        event="acl_binding_rule", label="Binding rule {ID:.8} of auth method {AuthMethod}",
        description=("AuthMethod", "BindName"), past_times=("CreateTime", "ModifyTime"),
        belongs_to={"acl_auth_methods": "AuthMethod"},
        preflight="preflight.policies", api_path="/v1/acl/binding-rule/{}",
        write_right="management",
    ),
    RecordType(
        28, "NodePool", "node_pools", "NodePool", ("Name",), "1.6",
        group="Machines", position=4, stamped=True, only_people_write=True, tracks_writes=True, reuses_names=True,
        required_since=(1, 6),
        event="node_pool", label="Node pool {Name}",
        named_by=("NodePool",),
        preflight="preflight.node-pools", api_path="/v1/node/pool/{}",
        write_right="node_pool write",
    ),
    RecordType(
        29, "JobSubmission", "job_submissions", "JobSubmission", ("Namespace", "JobID", "Version"), "1.6.6",
        group="Workloads", position=31, index_row="",
        belongs_to={"jobs": "JobID"},
        write_right="submit-job",
    ),
    RecordType(
        30, "WrappedRootKeys", "root_keys", "RootKey", ("KeyID",), "1.9.0",
        group="Secrets", position=27, stamped=True,
        event="root_key", label="Root key {KeyID:.8}", time_may_be_older=True, past_times=("CreateTime",),
        named_by=("IdentitySigningKeyID", "KeyID", "SigningKeyID"),
        preflight="preflight.root-keys",
    ),
    RecordType(
        31, "HostVolumeSnapshot", "host_volumes", "HostVolume", ("Namespace", "ID"), "1.10",
        group="Machines", position=32, stamped=True,
        event="volume", label="Host volume {Name} ({ID:.8})", time_may_be_older=True, description=("Name",),
        past_times=("CreateTime", "ModifyTime"),
        belongs_to={"nodes": "NodeID", "node_pools": "NodePool"},
        preflight="preflight.volumes",
        write_right="host-volume-create",
    ),
    RecordType(
        64, "Namespace", "namespaces", "Namespace", ("Name",), "1.0",
        group="Access", position=20, stamped=True, only_people_write=True, tracks_writes=True, reuses_names=True,
        required_since=(1, 0),
        event="namespace", label="Namespace {Name}",
        named_by=("Namespace",),
        preflight="preflight.namespaces", api_path="/v1/namespace/{}",
        write_right="management",
    ),
)
# fmt: on
#: The tables of `snapshot/flat_tables.py`, for code that can't wait for the import of pandas.
FLAT_TABLE_NAMES = (
    *("task_groups", "job_counts", "tasks", "task_states", "task_events"),
    *("alloc_resources", "node_resources", "ports", "job_references", "placement_failures"),
)
BY_BYTE: Mapping[int, RecordType] = {t.byte: t for t in TYPES}
BY_TABLE: Mapping[str, RecordType] = {t.table: t for t in TYPES}

#: The type bytes in the order in which servers write them. The order of Enterprise's own types is not known.
STREAM_ORDER = tuple(t.byte for t in sorted(TYPES, key=lambda t: t.position) if t.position)

TIME_TABLE = BY_TABLE["time_table"].byte
TIME_TABLE_UNTIL = "1.9.2"  # the first release without a time table

#: The structs whose empty fields Nomad omits (`codec:",omitempty"`). So a missing field may be empty, and does not mean
#: that an older release wrote the record.
OMIT_EMPTY = frozenset({"AllocatedPortMapping", "Allocation", "Evaluation", "NetworkResource", "Port", "VaultAccessor"})
#: The pointers for which Nomad acts the same with nil and with zero, as `Struct.Field`, or `Struct` for all its fields.
_ZERO_MEANS_UNSET = frozenset({"DesiredTransition", "TaskGroup.MaxRunDuration", "TaskGroup.ShutdownDelay"})

#: How sensitive the text in a field is:
#:
#: - `always`: a secret. Masked by default.
#: - `may`: often contains secrets. Masked by default.
#: - `url`: text with URLs that may contain credentials. Only these are masked.
#: - `identifies`: identifies a person or a host.
#: - `free`: text that users or programs write, which may contain anything.
Sensitivity: TypeAlias = Literal["", "always", "may", "url", "identifies", "free"]
#: The kind of content in a string, where it affects masking. `masking.shown_text()` has the rules.
Content: TypeAlias = Literal["", "free", "metadata", "template", "config", "image", "command", "address", "tag"]

#: The meaning of a field that only servers set:
#:
#: - `age`: when, or at which index, the object was last written. Every routine update changes it.
#: - `rewrite`: it changes if the object is written again, even with the same content.
#: - `state`: the state of the object, or something that is computed from its content.
#: - `identity`: which object it is, or where it comes from. Unlike the others, a change of it matters to users.
SetByServer: TypeAlias = Literal["", "age", "rewrite", "state", "identity"]


@dataclass(frozen=True, slots=True)
class Type:
    """A Go type, as far as it matters for msgpack."""

    #: What Go calls its kind: `string`, `bytes`, `bool`, `time`, `duration`, `any`, `list`, `map`, `struct`, or the
    #: name of an integer or float type.
    kind: str
    element: Type | None = None  # the type of the items of a list or map
    struct: str = ""  # the name of the struct
    content: Content = dataclasses.field(default="", compare=False)
    #: Whether 0, false or an empty block differs from nil, as in a template's `uid = 0`.
    zero_is_set: bool = dataclasses.field(default=False, compare=False)

    @property
    def nested(self) -> bool:
        """Whether a value can contain other values."""
        return self.kind in ("list", "map", "struct", "any")


ANY = Type("any")


@dataclass(frozen=True, slots=True)
class Field:
    name: str  # Go's name, which is the key in msgpack
    type: Type  # its type in the newest release that has it
    json: str | None  # its name in Nomad's JSON. None if it is omitted there
    since: str = ""  # the first of the `releases()` that has it. Empty if all have it
    last: str = ""  # the last of the `releases()` that has it. Empty if the newest has it
    time_unit: str = ""  # "ns" or "s" if it is an integer that is a time. Otherwise empty
    sensitivity: Sensitivity = ""  # the sensitivity of its text and of everything nested in it
    secret: bool = False  # whether it is masked by default: `always` or `may`
    text_duration: bool = False  # whether it is a duration that is text in Nomad's JSON
    nilable: bool = False  # whether it is a pointer in Go, which is nil without a value
    set_by_server: SetByServer = ""  # why users can't set it. Empty if they can
    #: The exact first release that has it, or that of each series if it was backported. Empty if all have it.
    added: tuple[tuple[int, ...], ...] = ()
    removed: tuple[int, ...] = ()  # the exact first release that no longer has it. Or empty

    def first_release(self, release: tuple[int, ...]) -> tuple[int, ...]:
        """Return the release that added this field to the series of another one, such as (1, 6, 6) for (1, 6, 2)."""
        return next((each for each in self.added if each[:2] >= release[:2]), max(self.added, default=()))

    def exists_in(self, release: tuple[int, ...]) -> bool:
        """Whether a release, such as (1, 7, 7), has this field."""
        return self.first_release(release) <= release and not (self.removed and self.removed <= release)


@cache
def parse_type(text: str, content: Content = "") -> Type:
    """Parse a type such as `map[string][]ScalingEvent?`. The `?` for pointers is ignored: any value can be nil."""
    if text.startswith("[]"):
        return Type("list", parse_type(text[2:], content), content=content)
    if text.startswith("map["):
        return Type("map", parse_type(text[text.index("]") + 1 :], content), content=content)
    text = text.removesuffix("?")
    if text in _load_definitions()["structs"]:
        return Type("struct", struct=text)
    return Type(text, content=content)


def _parse_field(struct: str, name: str, definition: str) -> Field:
    """Parse a definition in nomad_types.json, such as `uint64 (in JSON: flags); since 1.4.14; time in ns`."""
    go_type, *marks = definition.split("; ")
    in_json: str | None = name
    if go_type.endswith(" (not in JSON)"):
        in_json = None
    elif renamed := re.search(r" \(in JSON: (.+)\)", go_type):
        in_json = renamed[1]
    go_type = go_type.partition(" (")[0]
    sensitivity = cast("Sensitivity", _value_of("sensitive: ", definition))
    content = _value_of("content: ", definition) or ("free" if sensitivity in ("free", "url") else "")
    type_ = parse_type(go_type, cast("Content", "" if content == "names" else content))
    is_pointer = go_type.endswith("?") and type_.element is None  # in a list or map, the items are the pointers
    if is_pointer and _ZERO_MEANS_UNSET.isdisjoint((struct, f"{struct}.{name}")):
        type_ = dataclasses.replace(type_, zero_is_set=True)
    return Field(
        name,
        type_,
        in_json,
        since=_value_of("since ", definition),
        last=_value_of("last in ", definition),
        time_unit=_value_of("time in ", definition),
        sensitivity=sensitivity,
        secret=sensitivity in ("always", "may"),
        text_duration="text in JSON" in marks,
        nilable=go_type.endswith("?"),
        set_by_server=cast("SetByServer", _value_of("set by server: ", definition)),
        added=_releases_after("added in ", definition),
        removed=min(_releases_after("removed in ", definition), default=()),
    )


def _releases_after(mark: str, definition: str) -> tuple[tuple[int, ...], ...]:
    names = _value_of(mark, definition).split(",")
    return tuple(tuple(map(int, name.split("."))) for name in names if name)


def _value_of(mark: str, definition: str) -> str:
    """Return the word after a mark in a definition. Empty if the field does not have the mark."""
    return definition.partition(mark)[2].partition(" ")[0].rstrip(";")


@cache
def _load_definitions() -> dict[str, dict[str, dict[str, str]]]:
    text = files(__package__).joinpath("nomad_types.json").read_text(encoding="utf-8")
    definitions: dict[str, dict[str, dict[str, str]]] = json.loads(text)
    return definitions


def _fields_with_mark(mark: str) -> dict[str, str]:
    """Return the fields that have a mark, as `Struct.Field`, with the word after the mark."""
    return {
        f"{struct}.{name}": _value_of(mark, definition)
        for struct, known in _load_definitions()["structs"].items()
        for name, definition in known.items()
        if mark in definition
    }


#: The sensitivity of each field that has one: `Struct.Field` -> sensitivity.
SENSITIVE = cast("Mapping[str, Sensitivity]", _fields_with_mark("sensitive: "))
#: The fields that are masked by default.
SECRETS = frozenset(place for place, sensitivity in SENSITIVE.items() if sensitivity in ("always", "may"))
#: The integer fields that are times: `Struct.Field` -> unit, as in NumPy. The data itself does not show it.
INTEGER_TIMES: Mapping[str, str] = _fields_with_mark("time in ")
#: The durations that are text in Nomad's JSON, as `Struct.Field`.
TEXT_DURATIONS = frozenset(_fields_with_mark("text in JSON"))
#: The fields that identify the items of a list: struct -> field. It is unique in each list that users write.
LIST_NAMES: Mapping[str, str] = dict(place.rsplit(".", 1) for place in _fields_with_mark("names the item"))


@cache
def releases() -> tuple[str, ...]:
    """Return the releases that `Field.since` and `Field.last` name, oldest first."""
    return tuple(_load_definitions()["releases"])


#: The comparisons in the version range of a snapshot.
_COMPARISONS = {">=": "{} or newer", ">": "newer than {}", "<": "older than {}"}


def format_version_range(specifier: str) -> str:
    """Return a version specifier as words, such as `newer than 1.8.4, older than 1.10.5`."""
    words = re.sub(r"([<>]=?)([^,]+)", lambda bound: _COMPARISONS[bound[1]].format(bound[2]), specifier)
    return words.replace(",", ", ")


@cache
def fields(struct: str) -> Mapping[str, Field]:
    """Return the fields of a struct by name, from all known releases. Empty for an unknown struct."""
    definitions = _load_definitions()["structs"].get(struct, {})
    return {name: _parse_field(struct, name, definition) for name, definition in definitions.items()}


@cache
def set_by_server(struct: str, *kinds: SetByServer) -> frozenset[str]:
    """Return the fields of a struct that only servers set: all, or those of some kinds."""
    marked = {name: field.set_by_server for name, field in fields(struct).items() if field.set_by_server}
    return frozenset(name for name, kind in marked.items() if not kinds or kind in kinds)


def names_set_by_server(*kinds: SetByServer) -> frozenset[str]:
    """Return the names of such fields in all structs, for code that has a path but not its type."""
    return frozenset(
        place.rpartition(".")[2] for place, kind in _fields_with_mark("set by server: ").items() if kind in kinds
    )


def type_name(byte: int) -> str:
    """Return the name of a type byte, as `nomad operator snapshot inspect` prints it."""
    return record_type(byte).name


def record_type(byte: int) -> RecordType:
    """Return the record type of a type byte. An unknown byte gets a type without fields and key."""
    return BY_BYTE.get(byte) or RecordType(byte, f"Unknown({byte})", f"unknown_{byte}", "", (), "")


def index_row(table: str) -> str:
    """Return the name of a table in the Index table. Empty if that does not list it."""
    row = BY_TABLE[table].index_row if table in BY_TABLE else None
    if row is None:
        return table
    return row


#: Aliases from the Nomad CLI, and their tables.
_OTHER_NAMES = {"allocation": "allocs", "evaluation": "evals", "ns": "namespaces", "var": "variables"}


def table_name(text: str) -> str:
    """Return the table that a user means: `jobs` for `job`, `acl_policies` for `policy`. Others are unchanged."""
    word = text.lower().replace("-", "_")
    for kind in TYPES:
        singular = re.sub("ies$", "y", kind.table).removesuffix("s")
        names = {kind.table, singular, kind.name.lower()}
        if word in names | {name.removeprefix("acl_") for name in names}:
            return kind.table
    return _OTHER_NAMES.get(word) or _OTHER_NAMES.get(word.removesuffix("s"), text)


def table_type(table: str) -> RecordType | None:
    """Return the record type of a table, including `unknown_<byte>`, or None if there is no such table."""
    if table.startswith("unknown_"):  # there is no `unknown_1`, because type 1 has a name
        return next((kind for kind in map(record_type, range(256)) if kind.table == table), None)
    return BY_TABLE.get(table)
