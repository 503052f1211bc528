"""Stands in for `snapkit.analysis.health.records`, whose names are now in several modules of the model."""

# ruff: noqa: F401

from snapkit._internal.model.allocated_resources import Allocated, AllocatedCpu, AllocatedMemory, AllocatedResources
from snapkit._internal.model.allocations import Alloc, AllocHealth, RescheduleTracker, TaskEvent, TaskRun
from snapkit._internal.model.decoding import NIL, decoded, nanoseconds, read
from snapkit._internal.model.jobs import GroupSummary, Job, JobGroup, JobSummary, JobVersion, Periodic
from snapkit._internal.model.nodes import (
    Device,
    DrainMetadata,
    Node,
    NodeAddress,
    NodeEvent,
    NodeNetwork,
    NodePool,
    NodeResources,
    Plugin,
)
from snapkit._internal.model.scheduling import Deployment, Eval, Metric, Rollout, SchedulerConfig
from snapkit._internal.model.services import Registration
from snapkit._internal.model.variables import RootKey, Variable
from snapkit._internal.model.volumes import Capability, CsiVolume, HostVolume
