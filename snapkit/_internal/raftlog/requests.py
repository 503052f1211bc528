"""Lists the types of Nomad's requests in the Raft log, and reads the fields of a request.

A new type in a new release needs a row in `REQUESTS`, and its number in `_INTRODUCED`.

Source: nomad/structs/structs.go (MessageType and the requests), nomad/fsm.go (the effect of each request).
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Literal, NamedTuple, TypeAlias

from snapkit._internal.raftlog.entries import COMMAND, Entry
from snapkit._internal.raftlog.verbs import Phrase, Verb
from snapkit._internal.schema.codec import Buffer, split_map, text, unpack
from snapkit._internal.schema.types import Type
from snapkit.errors import RecordError

#: Who sends requests of a type: users and their tools, or Nomad's own servers and clients.
Sender: TypeAlias = Literal["people", "nomad"]

#: The type with the fields of all requests. `snapkit._internal.schema.types` defines them.
REQUEST = Type("struct", struct="Request")


class RequestType(NamedTuple):
    """A type of request, and its effect on the state."""

    byte: int  # the first byte of a command (Nomad: structs.MessageType)
    name: str  # Nomad's name without `RequestType`
    action: Phrase = ""  # what the request did, such as `deleted`; empty if it created or changed objects
    table: str = ""  # the table of the objects; empty if they are in no table
    field: str = ""  # the field with these objects or their keys
    sender: Sender = "nomad"  # who usually sends it: users, or Nomad itself


#: Nomad's community edition does not use the numbers that are missing here.
REQUESTS: tuple[RequestType, ...] = (
    RequestType(0, "NodeRegister", Verb.REGISTERED, "nodes", "Node"),
    RequestType(1, "NodeDeregister", Verb.DELETED, "nodes", "NodeID", "people"),
    RequestType(2, "NodeUpdateStatus", Verb.UPDATED, "nodes", "NodeID"),
    RequestType(3, "NodeUpdateDrain", Verb.DRAINED, "nodes", "NodeID", "people"),
    RequestType(4, "JobRegister", Verb.REGISTERED, "jobs", "Job", "people"),
    RequestType(5, "JobDeregister", Verb.PURGED, "jobs", "JobID", "people"),
    RequestType(6, "EvalUpdate", Verb.UPDATED, "evals", "Evals"),
    RequestType(7, "EvalDelete", Verb.DELETED, "evals", "Evals"),
    RequestType(8, "AllocUpdate", Verb.UPDATED, "allocs", "Alloc"),
    RequestType(9, "AllocClientUpdate", Verb.UPDATED, "allocs", "Alloc"),
    RequestType(10, "ReconcileJobSummaries", "reconciled job summaries", sender="people"),
    RequestType(11, "VaultAccessorRegister", Verb.REGISTERED, "vault_accessors", "Accessors"),
    RequestType(12, "VaultAccessorDeregister", Verb.DELETED, "vault_accessors", "Accessors"),
    RequestType(13, "ApplyPlanResults", Verb.PLANNED, "allocs", "AllocsUpdated"),
    RequestType(14, "DeploymentStatusUpdate", Verb.UPDATED, "deployments", "DeploymentUpdate"),
    RequestType(15, "DeploymentPromote", Verb.PROMOTED, "deployments", "DeploymentID", "people"),
    RequestType(16, "DeploymentAllocHealth", Verb.SET_HEALTH, "deployments", "DeploymentID", "people"),
    RequestType(17, "DeploymentDelete", Verb.DELETED, "deployments", "Deployments"),
    RequestType(18, "JobStability", Verb.SET_STABILITY, "jobs", "JobID", "people"),
    RequestType(19, "ACLPolicyUpsert", "", "acl_policies", "Policies", "people"),
    RequestType(20, "ACLPolicyDelete", Verb.DELETED, "acl_policies", "Names", "people"),
    RequestType(21, "ACLTokenUpsert", "", "acl_tokens", "Tokens", "people"),
    RequestType(22, "ACLTokenDelete", Verb.DELETED, "acl_tokens", "AccessorIDs", "people"),
    RequestType(23, "ACLTokenBootstrap", "bootstrapped the ACLs with", "acl_tokens", "Token", "people"),
    RequestType(24, "Autopilot", "changed the Autopilot configuration", sender="people"),
    RequestType(25, "UpsertNodeEvents", Verb.UPDATED, "nodes", "NodeEvents"),
    RequestType(26, "JobBatchDeregister", Verb.DELETED, "jobs", "Jobs"),
    RequestType(27, "AllocUpdateDesiredTransition", Verb.STOPPED, "allocs", "Allocs"),
    RequestType(28, "NodeUpdateEligibility", "changed the eligibility of", "nodes", "NodeID", "people"),
    RequestType(29, "BatchNodeUpdateDrain", Verb.DRAINED, "nodes", "Updates"),
    RequestType(30, "SchedulerConfig", Verb.CHANGED, "scheduler_config", "Config", "people"),
    RequestType(31, "NodeBatchDeregister", Verb.DELETED, "nodes", "NodeIDs"),
    RequestType(32, "ClusterMetadata", Verb.CREATED, "cluster_metadata"),
    RequestType(33, "ServiceIdentityAccessorRegister", Verb.REGISTERED, "si_token_accessors", "Accessors"),
    RequestType(34, "ServiceIdentityAccessorDeregister", Verb.DELETED, "si_token_accessors", "Accessors"),
    RequestType(35, "CSIVolumeRegister", Verb.REGISTERED, "csi_volumes", "Volumes", "people"),
    RequestType(36, "CSIVolumeDeregister", Verb.DELETED, "csi_volumes", "VolumeIDs", "people"),
    RequestType(37, "CSIVolumeClaim", Verb.CLAIMED, "csi_volumes", "VolumeID"),
    RequestType(38, "ScalingEventRegister", Verb.SCALED, "jobs", "JobID", "people"),
    RequestType(39, "CSIVolumeClaimBatch", Verb.CLAIMED, "csi_volumes", "Claims"),
    RequestType(40, "CSIPluginDelete", Verb.DELETED, "csi_plugins", "ID"),
    RequestType(41, "EventSinkUpsert", "", "event_sinks", "Sink"),
    RequestType(42, "EventSinkDelete", Verb.DELETED, "event_sinks", "IDs"),
    RequestType(43, "BatchEventSinkUpdateProgress", Verb.UPDATED, "event_sinks", "Sinks"),
    RequestType(44, "OneTimeTokenUpsert", Verb.CREATED_ONE_TIME_SECRET, "acl_tokens", "AccessorID", "people"),
    RequestType(45, "OneTimeTokenDelete", Verb.USED_ONE_TIME_SECRET, "acl_tokens", "AccessorIDs", "people"),
    RequestType(46, "OneTimeTokenExpire", "deleted expired one-time secrets"),
    RequestType(47, "ServiceRegistrationUpsert", Verb.REGISTERED, "services", "Services"),
    RequestType(48, "ServiceRegistrationDeleteByID", Verb.DELETED, "services", "ID"),
    RequestType(49, "ServiceRegistrationDeleteByNodeID", Verb.DELETED_SERVICES, "nodes", "NodeID"),
    RequestType(50, "VarApplyState", "", "variables", "Var", "people"),
    RequestType(51, "RootKeyMetaUpsert", "", "root_key_meta", "RootKeyMeta", "people"),
    RequestType(52, "WrappedRootKeysDelete", Verb.DELETED, "root_keys", "KeyID", "people"),
    RequestType(53, "ACLRolesUpsert", "", "acl_roles", "ACLRoles", "people"),
    RequestType(54, "ACLRolesDeleteByID", Verb.DELETED, "acl_roles", "ACLRoleIDs", "people"),
    RequestType(55, "ACLAuthMethodsUpsert", "", "acl_auth_methods", "AuthMethods", "people"),
    RequestType(56, "ACLAuthMethodsDelete", Verb.DELETED, "acl_auth_methods", "Names", "people"),
    RequestType(57, "ACLBindingRulesUpsert", "", "acl_binding_rules", "ACLBindingRules", "people"),
    RequestType(58, "ACLBindingRulesDelete", Verb.DELETED, "acl_binding_rules", "ACLBindingRuleIDs", "people"),
    RequestType(59, "NodePoolUpsert", "", "node_pools", "NodePools", "people"),
    RequestType(60, "NodePoolDelete", Verb.DELETED, "node_pools", "Names", "people"),
    RequestType(61, "JobVersionTag", Verb.TAGGED, "jobs", "JobID", "people"),
    RequestType(62, "WrappedRootKeysUpsert", "", "root_keys", "WrappedRootKeys", "people"),
    RequestType(64, "NamespaceUpsert", "", "namespaces", "Namespaces", "people"),
    RequestType(65, "NamespaceDelete", Verb.DELETED, "namespaces", "Namespaces", "people"),
    RequestType(75, "HostVolumeRegister", "", "host_volumes", "Volume", "people"),
    RequestType(76, "HostVolumeDelete", Verb.DELETED, "host_volumes", "VolumeID", "people"),
    RequestType(77, "TaskGroupHostVolumeClaimDelete", "deleted a claim of a host volume", sender="people"),
)
_BY_BYTE = {request.byte: request for request in REQUESTS}
#: The release that introduced some types of requests. An older server panics when it applies one.
_INTRODUCED = {
    "1.0.0": (41, 42, 43, 64, 65),
    "1.1.0": (44, 45, 46),
    "1.3.0": (47, 48, 49),
    "1.4.0": (50, 51, 52, 53, 54),
    "1.5.0": (55, 56, 57, 58),
    "1.6.0": (59, 60),
    "1.9.0": (61, 62),
    "1.10.0": (75, 76, 77),
}
_SINCE = {byte: release for release, types in _INTRODUCED.items() for byte in types}
ENTERPRISE_REQUESTS = range(66, 75)
#: A flag in the byte of the message type: older servers may ignore the request.
_IGNORE_IF_UNKNOWN = 0x80


def request_type_of(entry: Entry) -> RequestType | None:
    """Return the type of the request in an entry; None for Raft's own entries.

    For a type that snapkit does not know, return a `RequestType` without a table.
    """
    if entry.type != COMMAND or not entry.data:
        return None
    byte = entry.data[0] & ~_IGNORE_IF_UNKNOWN
    return _BY_BYTE.get(byte) or RequestType(byte, f"Unknown({byte})", "wrote something that snapkit does not know")


def first_release(entry: Entry) -> str | None:
    """Return the oldest release that can apply an entry: "" if all can, and None if snapkit does not know its type."""
    if entry.type != COMMAND or (entry.data and entry.data[0] & _IGNORE_IF_UNKNOWN):
        return ""
    if not entry.data or entry.data[0] not in _BY_BYTE:
        return None
    return _SINCE.get(entry.data[0], "")


def command_type(request: RequestType) -> str:
    """Return Nomad's name of a request type, as `nomad operator raft logs` prints it."""
    if request.name in ("UpsertNodeEvents", "BatchEventSinkUpdateProgress"):
        return f"{request.name}Type"
    return f"{request.name}RequestType"


def fields_of(entry: Entry) -> Mapping[str, Buffer]:
    """Return the fields of the request in a command by name. The values are still packed: see `field_of()`."""
    try:
        return split_map(memoryview(entry.data)[1:])
    except RecordError as error:
        raise error.at(f"entry {entry.index}") from error


def field_of(fields: Mapping[str, Buffer], name: str) -> Any:
    """Return an unpacked field of a request, with bytes decoded to str. None if it is missing."""
    return text_if_bytes(unpack(fields.get(name, b"\xc0")))  # a packed None


def text_if_bytes(value: Any) -> Any:
    """Decode bytes to str, and return any other value unchanged."""
    if isinstance(value, bytes):
        return text(value)
    return value
