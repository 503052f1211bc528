"""The records that the health of jobs depends on, with the fields that matter. All fields have Nomad's names.

A large cluster has 100,000 allocations, and most are healthy. So nested fields stay packed (`msgspec.Raw`) until they
are needed. `gc=False` disables garbage collector tracking, which is safe because the objects have no reference cycles.
"""

from __future__ import annotations

from functools import lru_cache
from itertools import takewhile
from typing import Any, TypeVar

import msgspec

from snapkit._internal.schema.codec import MSGSPEC_ERRORS, Buffer, moment_field, pack, unpack
from snapkit._internal.schema.task_events import with_masked_events
from snapkit._internal.time_units import SECOND
from snapkit.analysis.health.specs import Lifecycle, Network, Port, Service, Task, VolumeRequest
from snapkit.errors import RecordError
from snapkit.snapshot import Snapshot

NIL = msgspec.Raw(b"\xc0")  # msgpack's null: the field is missing or empty
_OTHER_STATES = (pack("pending"), pack("dead"))  # the states of tasks that don't run
_RESTARTING = pack("Restarting")
T = TypeVar("T")


class JobGroup(msgspec.Struct, gc=False):
    Name: str = ""
    Count: int = 0
    Constraints: msgspec.Raw = NIL
    Networks: msgspec.Raw = NIL
    Tasks: msgspec.Raw = NIL
    Volumes: msgspec.Raw = NIL
    Services: msgspec.Raw = NIL
    EphemeralDisk: msgspec.Raw = NIL
    Update: msgspec.Raw = NIL
    Migrate: msgspec.Raw = NIL

    @property
    def tasks(self) -> list[Task]:
        return decoded(self.Tasks, list[Task]) or []

    @property
    def networks(self) -> list[Network]:
        return decoded(self.Networks, list[Network]) or []

    @property
    def volumes(self) -> list[VolumeRequest]:
        return list((decoded(self.Volumes, dict[str, VolumeRequest]) or {}).values())

    @property
    def services(self) -> list[Service]:
        """The services of the group itself, without those of its tasks."""
        return decoded(self.Services, list[Service]) or []

    @property
    def all_services(self) -> list[Service]:
        """The services of the group and of its tasks."""
        services = self.services
        for task in self.tasks:
            services += task.Services or ()
        return services

    @property
    def static_ports(self) -> list[int]:
        of_tasks = [network for task in self.tasks for network in task.resources.Networks or ()]
        return [port for network in (*self.networks, *of_tasks) for port in network.ports]


class Job(msgspec.Struct, gc=False):
    Namespace: str = ""
    ID: str = ""
    ParentID: str = ""
    Type: str = ""
    Version: int = 0
    CreateIndex: int = 0
    JobModifyIndex: int = 0
    SubmitTime: int = 0
    Priority: int = 0
    Stop: bool = False
    Stable: bool = False
    NodePool: str = ""
    Dispatched: bool = False
    Datacenters: list[str] | None = None
    Periodic: msgspec.Raw = NIL
    ParameterizedJob: msgspec.Raw = NIL
    Constraints: msgspec.Raw = NIL
    TaskGroups: list[JobGroup] | None = None
    Region: str = ""

    @property
    def key(self) -> tuple[str, str]:
        return self.Namespace, self.ID

    @property
    def path(self) -> str:
        """The object path, as `snapkit show` accepts it."""
        return f"jobs/{self.Namespace}/{self.ID}"

    @property
    def version(self) -> tuple[int, int]:
        """The job's CreateIndex and version. A job that was purged and registered again restarts at version 0."""
        return self.CreateIndex, self.Version

    @property
    def is_system(self) -> bool:
        """Whether it runs once on each node."""
        return self.Type in ("system", "sysbatch")

    @property
    def is_batch(self) -> bool:
        """Whether its tasks run to completion."""
        return self.Type in ("batch", "sysbatch")

    def group(self, name: str) -> JobGroup | None:
        return next((group for group in self.TaskGroups or () if group.Name == name), None)


class Periodic(msgspec.Struct, gc=False):
    Enabled: bool = False
    ProhibitOverlap: bool = False
    Spec: str = ""
    Specs: list[str] | None = None
    TimeZone: str = ""


class TaskEvent(msgspec.Struct, gc=False):
    Type: str = ""
    Time: int = 0
    ExitCode: int = 0
    Signal: int = 0
    StartDelay: int = 0
    RestartReason: str = ""
    Message: str = ""
    DisplayMessage: str = ""
    DriverError: str = ""
    SetupError: str = ""
    DownloadError: str = ""
    ValidationError: str = ""
    VaultError: str = ""
    Details: dict[str, str] | None = None


class TaskRun(msgspec.Struct, gc=False):
    """The state of a task in an allocation."""

    State: str = ""
    Failed: bool = False
    Restarts: int = 0
    Paused: str = ""
    Events: list[TaskEvent] | None = None


class AllocatedCpu(msgspec.Struct, gc=False):
    CpuShares: int = 0
    ReservedCores: list[int] | None = None


class AllocatedMemory(msgspec.Struct, gc=False):
    MemoryMB: int = 0
    MemoryMaxMB: int = 0


class Allocated(msgspec.Struct, gc=False):
    """The resources of one task of an allocation, or those that its tasks share."""

    Cpu: AllocatedCpu = msgspec.field(default_factory=AllocatedCpu)
    Memory: AllocatedMemory = msgspec.field(default_factory=AllocatedMemory)
    DiskMB: int = 0
    Networks: list[Network] | None = None
    Ports: list[Port] | None = None

    @property
    def ports(self) -> list[int]:
        networks = [port for network in self.Networks or () for port in network.ports]
        return networks + [port.Value for port in self.Ports or ()]


class AllocatedResources(msgspec.Struct, gc=False):
    Shared: Allocated | None = None
    Tasks: dict[str, Allocated | None] | None = None
    TaskLifecycles: dict[str, Lifecycle | None] | None = None

    @property
    def tasks(self) -> dict[str, Allocated]:
        return {name: task for name, task in (self.Tasks or {}).items() if task is not None}


_AllocatedResources = AllocatedResources  # in `Alloc`, the name is that of a field


class Alloc(msgspec.Struct, gc=False):
    ID: str = ""
    Namespace: str = ""
    JobID: str = ""
    TaskGroup: str = ""
    Name: str = ""
    NodeID: str = ""
    ClientStatus: str = ""
    ClientDescription: str = ""
    DesiredStatus: str = ""
    DesiredDescription: str = ""
    PreviousAllocation: str = ""
    NextAllocation: str = ""
    FollowupEvalID: str = ""
    PreemptedByAllocation: str = ""
    EvalID: str = ""
    DeploymentID: str = ""
    CreateIndex: int = 0
    CreateTime: int = 0
    ModifyTime: int = 0
    Job: msgspec.Raw = NIL
    TaskStates: msgspec.Raw = NIL
    DeploymentStatus: msgspec.Raw = NIL
    RescheduleTracker: msgspec.Raw = NIL
    AllocatedResources: msgspec.Raw = NIL

    @property
    def is_live(self) -> bool:
        """Whether it runs, or is meant to start."""
        return self.ClientStatus in ("running", "pending", "unknown") and self.DesiredStatus == "run"

    @property
    def is_lost(self) -> bool:
        """Whether it was lost with its node. If the node reconnects, only the description still records that."""
        return self.ClientStatus == "lost" or self.DesiredDescription == "alloc is lost since its node is down"

    @property
    def version(self) -> tuple[int, int]:
        """The version of its job, as in `Job.version`."""
        job = decoded(self.Job, JobVersion) or JobVersion()
        return job.CreateIndex, job.Version

    @property
    def tasks(self) -> dict[str, TaskRun]:
        states = decoded(self.TaskStates, dict[str, TaskRun | None]) or {}
        return {name: task for name, task in states.items() if task is not None}

    @property
    def has_only_running_tasks(self) -> bool:
        """Whether no task is pending or has ended. It can also be False because of a string in an event."""
        states = bytes(self.TaskStates)
        return not any(state in states for state in _OTHER_STATES)

    @property
    def has_restarts(self) -> bool:
        """Whether an event shows a restart. It can also be True because of a string in an event."""
        return _RESTARTING in bytes(self.TaskStates)

    @property
    def reschedule_count(self) -> int:
        """How many failed allocations it has replaced in a row, as far as its record still lists them."""
        tracker = decoded(self.RescheduleTracker, RescheduleTracker) or RescheduleTracker()
        return len(tracker.Events or ())

    @property
    def was_interrupted(self) -> bool:
        """Whether it was stopped before its tasks had finished."""
        if self.DesiredStatus != "stop":
            return False
        return any(event.Type == "Killing" for task in self.tasks.values() for event in task.Events or ())

    @property
    def reschedule_failed(self) -> bool:
        """Whether the scheduler tried to reschedule it, and found no node."""
        tracker = decoded(self.RescheduleTracker, RescheduleTracker)
        return tracker is not None and tracker.LastReschedule == "no placement"

    @property
    def allocated(self) -> _AllocatedResources:
        return decoded(self.AllocatedResources, AllocatedResources) or AllocatedResources()

    @property
    def ports(self) -> set[int]:
        """The ports of the node that it uses."""
        allocated = self.allocated
        parts = (allocated.Shared, *allocated.tasks.values())
        return {port for part in parts if part is not None for port in part.ports}

    @property
    def hooks(self) -> dict[str, str]:
        """The lifecycle hook of each task that is not a main task, such as `prestart`."""
        lifecycles = self.allocated.TaskLifecycles or {}
        return {name: lifecycle.Hook for name, lifecycle in lifecycles.items() if lifecycle}

    @property
    def was_healthy(self) -> bool:
        """Whether its deployment marked it healthy."""
        status = decoded(self.DeploymentStatus, AllocHealth)
        return status is not None and status.Healthy is True

    @property
    def was_unhealthy(self) -> bool:
        """Whether its deployment marked it unhealthy."""
        status = decoded(self.DeploymentStatus, AllocHealth)
        return status is not None and status.Healthy is False


class JobVersion(msgspec.Struct, gc=False):
    """The version of the job in an allocation."""

    CreateIndex: int = 0
    Version: int = 0
    JobModifyIndex: int = 0


class RescheduleTracker(msgspec.Struct, gc=False):
    """The attempts to reschedule an allocation."""

    Events: list[msgspec.Raw] | None = None
    LastReschedule: str = ""


class AllocHealth(msgspec.Struct, gc=False):
    """The health of an allocation in its deployment."""

    Healthy: bool | None = None


class Metric(msgspec.Struct, gc=False):
    """Why the scheduler found no node for a task group."""

    ConstraintFiltered: dict[str, int] | None = None
    DimensionExhausted: dict[str, int] | None = None
    QuotaExhausted: list[str] | None = None


class Eval(msgspec.Struct, gc=False):
    ID: str = ""
    Namespace: str = ""
    JobID: str = ""
    Status: str = ""
    StatusDescription: str = ""
    TriggeredBy: str = ""
    CreateIndex: int = 0
    JobModifyIndex: int = 0
    CreateTime: int = 0
    WaitUntil: msgspec.Raw = NIL
    FailedTGAllocs: msgspec.Raw = NIL
    QueuedAllocations: msgspec.Raw = NIL

    @property
    def failed(self) -> dict[str, Metric]:
        """The task groups that the scheduler could not place completely."""
        metrics = decoded(self.FailedTGAllocs, dict[str, Metric | None]) or {}
        return {name: metric for name, metric in metrics.items() if metric is not None}

    @property
    def queued(self) -> dict[str, int] | None:
        """The number of queued allocations per task group, or None if the scheduler did not record it."""
        return decoded(self.QueuedAllocations, dict[str, int])  # type: ignore[no-any-return]


class SchedulerConfig(msgspec.Struct, gc=False):
    PauseEvalBroker: bool = False


class Rollout(msgspec.Struct, gc=False):
    """The progress of a task group in a deployment."""

    AutoPromote: bool = False
    Promoted: bool = False
    RequireProgressBy: msgspec.Raw = NIL
    DesiredCanaries: int = 0
    DesiredTotal: int = 0
    HealthyAllocs: int = 0


class Deployment(msgspec.Struct, gc=False):
    ID: str = ""
    Namespace: str = ""
    JobID: str = ""
    JobVersion: int = 0
    JobCreateIndex: int = 0
    CreateIndex: int = 0
    Status: str = ""
    StatusDescription: str = ""
    TaskGroups: msgspec.Raw = NIL

    @property
    def is_active(self) -> bool:
        """Whether it has not ended yet."""
        return self.Status in ("running", "paused", "pending", "blocked", "unblocking", "initializing")

    @property
    def groups(self) -> list[Rollout]:
        groups = decoded(self.TaskGroups, dict[str, Rollout | None]) or {}
        return [group for group in groups.values() if group is not None]

    def is_promoted(self, group: str) -> bool:
        rollout = (decoded(self.TaskGroups, dict[str, Rollout | None]) or {}).get(group)
        return rollout is not None and rollout.Promoted

    @property
    def total(self) -> int:
        """The desired number of allocations."""
        return sum(group.DesiredTotal for group in self.groups)

    @property
    def progress(self) -> str:
        """How many of its allocations are healthy, such as `1 of 3 healthy`."""
        return f"{sum(group.HealthyAllocs for group in self.groups):,} of {self.total:,} healthy"


class GroupSummary(msgspec.Struct, gc=False):
    """How many allocations a task group has had in each state. Nomad also counts garbage-collected ones."""

    Failed: int = 0
    Lost: int = 0


class JobSummary(msgspec.Struct, gc=False):
    Namespace: str = ""
    JobID: str = ""
    Summary: dict[str, GroupSummary | None] | None = None


class NodePool(msgspec.Struct, gc=False):
    Name: str = ""
    NodeIdentityTTL: int = 0


class Registration(msgspec.Struct, gc=False):
    """An instance of a service in Nomad's service discovery."""

    AllocID: str = ""
    NodeID: str = ""
    ServiceName: str = ""
    Address: str = ""


class Variable(msgspec.Struct, gc=False):
    CreateTime: int = 0
    KeyID: str = ""


class RootKey(msgspec.Struct, gc=False):
    KeyID: str = ""
    State: str = ""
    WrappedKeys: list[msgspec.Raw] | None = None


class CsiVolume(msgspec.Struct, gc=False):
    PluginID: str = ""
    AccessMode: str = ""
    ReadAllocs: dict[str, Any] | None = None  # the IDs of the allocations that claim it
    WriteAllocs: dict[str, Any] | None = None

    @property
    def has_single_writer(self) -> bool:
        return self.AccessMode in ("single-node-writer", "multi-node-single-writer")


class Capability(msgspec.Struct, frozen=True, gc=False):
    """A way in which a dynamic host volume can be mounted."""

    AccessMode: str = ""
    AttachmentMode: str = ""


class HostVolume(msgspec.Struct, gc=False):
    """A host volume as a node reports it, or the servers' record of a dynamic one."""

    ID: str = ""  # empty for a static volume
    Name: str = ""
    Namespace: str = ""
    NodeID: str = ""
    State: str = ""
    Path: str = ""
    ReadOnly: bool = False
    RequestedCapabilities: list[Capability] | None = None


class Plugin(msgspec.Struct, gc=False):
    """A task driver or a CSI plugin on a node, or an instance of a device."""

    Healthy: bool = False
    Detected: bool = False


class Device(msgspec.Struct, gc=False):
    Vendor: str = ""
    Type: str = ""
    Name: str = ""
    Instances: list[Plugin] | None = None

    @property
    def names(self) -> tuple[str, ...]:
        """The names by which a task can request it."""
        kind = f"{self.Vendor}/{self.Type}"
        return self.Type, kind, f"{kind}/{self.Name}"


class NodeAddress(msgspec.Struct, gc=False):
    Alias: str = ""
    ReservedPorts: str = ""
    Address: str = ""


class NodeNetwork(msgspec.Struct, gc=False):
    Addresses: list[NodeAddress] | None = None


class NodeResources(msgspec.Struct, gc=False):
    Devices: list[Device] | None = None
    Networks: list[Network] | None = None
    NodeNetworks: list[NodeNetwork] | None = None

    def count(self, device: str) -> int:
        """Return the number of healthy devices with a name such as `gpu` or `nvidia/gpu`."""
        matching = [each for each in self.Devices or () if device in each.names]
        return sum(instance.Healthy for each in matching for instance in each.Instances or ())


_NodeResources = NodeResources  # in `Node`, the name is that of a field


class NodeEvent(msgspec.Struct, gc=False):
    Message: str = ""
    Timestamp: msgspec.Raw = NIL


class DrainMetadata(msgspec.Struct, gc=False):
    UpdatedAt: msgspec.Raw = NIL
    Meta: dict[str, str] | None = None


class Node(msgspec.Struct, gc=False):
    ID: str = ""
    Name: str = ""
    Status: str = ""
    SchedulingEligibility: str = ""
    Drain: bool = False
    DrainStrategy: msgspec.Raw = NIL
    NodePool: str = ""
    NodeClass: str = ""
    Datacenter: str = ""
    StatusUpdatedAt: int = 0
    Events: msgspec.Raw = NIL
    Attributes: msgspec.Raw = NIL
    Meta: msgspec.Raw = NIL
    HostVolumes: msgspec.Raw = NIL
    NodeResources: msgspec.Raw = NIL
    ReservedResources: msgspec.Raw = NIL
    Drivers: msgspec.Raw = NIL
    CSINodePlugins: msgspec.Raw = NIL
    NodeMaxAllocs: int = 0
    LastDrain: msgspec.Raw = NIL

    @property
    def resources(self) -> _NodeResources:
        return decoded(self.NodeResources, NodeResources) or NodeResources()

    @property
    def addresses(self) -> list[NodeAddress]:
        return [address for network in self.resources.NodeNetworks or () for address in network.Addresses or ()]

    @property
    def host_volumes(self) -> dict[str, HostVolume]:
        return decoded(self.HostVolumes, dict[str, HostVolume]) or {}

    @property
    def drivers(self) -> dict[str, Plugin | None]:
        return decoded(self.Drivers, dict[str, Plugin | None]) or {}

    def has_healthy_plugin(self, plugin_id: str) -> bool:
        """Whether the node part of a CSI plugin works there."""
        plugin = (decoded(self.CSINodePlugins, dict[str, Plugin | None]) or {}).get(plugin_id)
        return plugin is not None and plugin.Healthy

    @property
    def is_draining(self) -> bool:
        """Whether it is being drained."""
        return self.Drain or self.DrainStrategy != NIL

    @property
    def drain_message(self) -> str:
        """The message of its last drain, unmasked."""
        drain: DrainMetadata = decoded(self.LastDrain, DrainMetadata) or DrainMetadata()
        return (drain.Meta or {}).get("message", "")

    @property
    def is_unreachable(self) -> bool:
        """Whether it is down or disconnected."""
        return self.Status in ("down", "disconnected")

    @property
    def is_eligible(self) -> bool:
        """Whether the scheduler may place allocations there."""
        return self.Status == "ready" and self.SchedulingEligibility != "ineligible" and not self.is_draining

    @property
    def since(self) -> int:
        """The time since which it has been unreachable, in Unix nanoseconds."""
        # A disconnected node gets an event for each heartbeat that it misses. The first one of these counts.
        newest_first = reversed(decoded(self.Events, list[NodeEvent]) or [])
        missed = takewhile(lambda event: event.Message == "Node heartbeat missed", newest_first)
        times = [time for event in missed if (time := nanoseconds(event.Timestamp))]
        return times[-1] if times else self.StatusUpdatedAt * SECOND


def read(snapshot: Snapshot, table: str, kind: type[T]) -> list[T]:
    """Return the records of a table."""
    decode = msgspec.msgpack.Decoder(kind).decode
    records = with_masked_events(table, (value for _, value in snapshot.raw(table)), snapshot.mask)
    try:
        return list(map(decode, records))
    except MSGSPEC_ERRORS as error:
        raise RecordError(f"A record can't be decoded ({error}).", f"{table} records") from error


def decoded(value: Buffer, kind: Any) -> Any:
    """Decode a packed value as a type, such as `dict[str, int]`. Return None if it is nil or has another type."""
    try:
        return _decoder(kind).decode(value)
    except MSGSPEC_ERRORS:
        return None


@lru_cache
def _decoder(kind: Any) -> Any:
    return msgspec.msgpack.Decoder(kind | None)


def nanoseconds(value: msgspec.Raw) -> int:
    """Return a packed time in Unix nanoseconds, or 0 if it is not set."""
    return moment_field(unpack(value)) or 0
