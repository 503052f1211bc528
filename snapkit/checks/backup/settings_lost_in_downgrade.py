"""Finds the settings that an object uses, and that an older release has no field for. A restore drops them silently."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import cache
from typing import Any, TypeAlias

import msgspec

from snapkit._internal.schema.types import BY_TABLE, LIST_NAMES, Field, Type, fields
from snapkit._internal.time_units import DAY, SECOND

Release: TypeAlias = tuple[int, ...]

#: The tables with settings -> what a message calls one of their records.
NOUNS = {
    "jobs": "job",
    "namespaces": "namespace",
    "node_pools": "node pool",
    "nodes": "node",
    "scheduler_config": "scheduler configuration",
    "acl_policies": "policy",
    "acl_tokens": "token",
    "acl_auth_methods": "auth method",
}
#: The name of a node, and the options of its client that only servers apply. Its other fields are fingerprints.
_NODE_COLUMNS = ("Name", "NodePool", "NodeMaxAllocs", "GCVolumesOnNodeGC")
#: The values that Nomad fills in by itself, where they are not zero or empty. An older release behaves the same.
_DEFAULTS: Mapping[str, object] = {
    "ACLAuthMethod.TokenNameFormat": "${auth_method_type}-${auth_method_name}",
    "Consul.Cluster": "default",
    "DisconnectStrategy.Reconcile": "best_score",
    "DisconnectStrategy.Replace": True,
    "Job.NodePool": "default",
    "Node.NodePool": "default",
    "NodePool.NodeIdentityTTL": DAY,
    "NUMA.Affinity": "none",
    "ScalingPolicy.Type": "horizontal",
    "Service.Cluster": "default",
    "Service.Namespace": "default",
    "Service.OnUpdate": "require_healthy",
    "Service.Provider": "consul",
    "ServiceCheck.OnUpdate": "require_healthy",
    "ServiceWeights.Passing": 1,
    "ServiceWeights.Warning": 1,
    "TaskCSIPluginConfig.HealthTimeout": 30 * SECOND,
    "TaskCSIPluginConfig.StagePublishBaseDir": "/local/csi",
    "Vault.Cluster": "default",
    "WorkloadIdentity.Audience": ["nomadproject.io"],
    "WorkloadIdentity.Name": "default",
}
#: The blocks that enable a feature even if they are empty.
_SWITCHES = ("ConsulTransparentProxy", "ConsulMeshConfigEntry", "FifoQueueConfig")


def _columns_to_read(table: str) -> tuple[str, ...]:
    if table == "nodes":
        return _NODE_COLUMNS
    known = fields(BY_TABLE[table].struct).values()
    return tuple(field.name for field in known if field.added or field.type.nested or field.name == "ParentID")


#: The columns that `newer_settings()` needs, by table.
COLUMNS = {table: _columns_to_read(table) for table in NOUNS}


def newer_settings(record: Mapping[str, Any], struct: str, target: Release) -> Iterator[tuple[str, Release]]:
    """Yield the path of each setting that the target lacks, and the release that added it. Defaults don't count.

    `record` has some columns, as `Decoding` stores them.
    """
    for field in _fields_to_search(struct, target):
        value = record.get(field.name)
        since = field.first_release(target)
        if since <= target:
            for path, inner_since in _settings_in(value, field.type, target):
                yield f"{field.name}{path}", inner_since
        elif _is_used(value, struct, field):
            yield field.name, since


def _settings_in(value: Any, type_: Type, target: Release) -> Iterator[tuple[str, Release]]:
    """Yield the newer settings in a struct, or in the items of a list or a map."""
    if isinstance(value, msgspec.Struct):
        for path, since in newer_settings(msgspec.structs.asdict(value), type_.struct, target):
            yield f".{path}", since
    elif isinstance(value, list | dict) and type_.element is not None:
        name_field = LIST_NAMES.get(type_.element.struct, "")
        for key, item in value.items() if isinstance(value, dict) else enumerate(value):
            for path, since in _settings_in(item, type_.element, target):
                yield f"[{getattr(item, name_field, None) or key}]{path}", since


@cache
def _fields_to_search(struct: str, target: Release) -> tuple[Field, ...]:
    """Return the settings of a struct that the target lacks, and those in which it lacks a nested one."""
    found = []
    for field in fields(struct).values():
        inner = field.type
        while inner.element is not None:
            inner = inner.element
        if not field.set_by_server and (
            field.first_release(target) > target or _fields_to_search(inner.struct, target)
        ):
            found.append(field)
    return tuple(found)


def _is_used(value: Any, struct: str, field: Field) -> bool:
    """Whether a field has another value than it has without any setting."""
    if isinstance(value, msgspec.Struct):
        inner = field.type.struct
        return inner in _SWITCHES or any(
            _is_used(getattr(value, name), inner, each) for name, each in fields(inner).items()
        )
    default = _DEFAULTS.get(f"{struct}.{field.name}")
    if default is True:
        return value is False
    return bool(value) and value != default
