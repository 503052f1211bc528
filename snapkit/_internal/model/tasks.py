"""The parts of a job specification that say what its tasks need."""

from __future__ import annotations

from typing import Annotated, Any

import msgspec

from snapkit._internal.model.decoding import NIL
from snapkit._internal.opaque import hides_fields


class ConstraintSpec(
    msgspec.Struct, frozen=True, gc=False, rename={"left": "LTarget", "operand": "Operand", "right": "RTarget"}
):
    """A condition that nodes have to meet, such as `${meta.gpu}`, `=` and `h200`."""

    left: str = ""
    operand: str = "="
    right: str = ""

    @property
    def distinct_limit(self) -> int:
        """How many allocations it allows on each host, or for each value of a property. 0: it sets no limit."""
        if self.operand == "distinct_hosts":
            return 0 if self.right.lower() in ("false", "f", "0") else 1
        if self.operand == "distinct_property":
            return int(self.right) if self.right.isdecimal() and len(self.right) < 10 else 1
        return 0


class Port(msgspec.Struct, gc=False):
    Value: int = 0
    HostNetwork: str = ""
    HostIP: str = ""  # only in an allocation
    IgnoreCollision: bool = False  # whether it may be in use already, or reserved by the node
    Label: str = ""


class Network(msgspec.Struct, gc=False):
    Mode: str = ""
    ReservedPorts: list[Port] | None = None
    DynamicPorts: list[Port] | None = None
    IP: str = ""  # only in an allocation

    @property
    def ports(self) -> list[int]:
        """The static ports."""
        return [port.Value for port in self.ReservedPorts or ()]


class DeviceRequest(msgspec.Struct, gc=False):
    Name: str = ""  # such as `gpu` or `nvidia/gpu`
    Count: int = 1
    Constraints: list[ConstraintSpec] | None = None


class TaskResources(msgspec.Struct, gc=False):
    """The resources that a task requests."""

    CPU: int = 0
    Cores: int = 0
    MemoryMB: int = 0
    MemoryMaxMB: int = 0
    Networks: list[Network] | None = None
    Devices: list[DeviceRequest] | None = None


class VolumeRequest(msgspec.Struct, gc=False):
    Type: str = ""
    Source: str = ""
    ReadOnly: bool = False
    PerAlloc: bool = False
    Sticky: bool = False
    AccessMode: str = ""
    AttachmentMode: str = ""

    @property
    def first_source(self) -> str:
        """The name of the volume that the first allocation mounts."""
        return f"{self.Source}[0]" if self.PerAlloc else self.Source


class Lifecycle(msgspec.Struct, gc=False):
    Hook: str = ""
    Sidecar: bool = False


@hides_fields
class Template(msgspec.Struct, gc=False):
    EmbeddedTmpl: str = ""
    LeftDelim: str = ""
    RightDelim: str = ""


@hides_fields
class SecretBlock(msgspec.Struct, gc=False):
    Provider: str = ""
    Path: str = ""
    Config: dict[str, Any] | None = None


class Upstream(msgspec.Struct, gc=False):
    DestinationName: str = ""


class Proxy(msgspec.Struct, gc=False):
    Upstreams: list[Upstream] | None = None


class SidecarService(msgspec.Struct, gc=False):
    Proxy: Proxy | None = None


class Connect(msgspec.Struct, gc=False):
    SidecarService: SidecarService | None = None


class Check(msgspec.Struct, gc=False):
    Type: str = ""


class Service(msgspec.Struct, gc=False):
    Name: str = ""
    Provider: str = ""
    PortLabel: str = ""
    Address: str = ""
    Tags: list[str] | None = None
    Connect: Connect | None = None
    Checks: list[Check] | None = None

    @property
    def upstreams(self) -> list[str]:
        """The names of the services that it reaches through the service mesh."""
        sidecar = self.Connect and self.Connect.SidecarService
        proxy = (sidecar and sidecar.Proxy) or Proxy()
        return [each.DestinationName for each in proxy.Upstreams or ()]


class WorkloadIdentity(msgspec.Struct, gc=False):
    Env: bool = False
    File: bool = False


class CsiPlugin(msgspec.Struct, gc=False):
    ID: str = ""


class Task(msgspec.Struct, gc=False):
    Name: str = ""
    Driver: str = ""
    Kind: str = ""
    Constraints: Annotated[msgspec.Raw, list[ConstraintSpec]] = NIL
    Resources: TaskResources | None = None
    Lifecycle: Lifecycle | None = None
    Templates: list[Template] | None = None
    Secrets: list[SecretBlock] | None = None
    Services: list[Service] | None = None
    Identity: WorkloadIdentity | None = None
    CSIPluginConfig: CsiPlugin | None = None
    Leader: bool = False
    KillTimeout: int = 0
    ShutdownDelay: int = 0

    @property
    def hook(self) -> str:
        """Its lifecycle hook, such as `prestart`. Empty for a main task."""
        return self.Lifecycle.Hook if self.Lifecycle else ""

    @property
    def resources(self) -> TaskResources:
        return self.Resources or TaskResources()
