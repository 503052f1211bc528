"""What `why()` knows about each kind of fault: what can cause it. Every `Kind` has one entry.

Fields of a job are named without the leading `TaskGroups.` and `Tasks.`. A name includes the fields below it.
Source: the hooks in client/allocrunner and its taskrunner, in Nomad.
"""

from __future__ import annotations

from dataclasses import dataclass

from snapkit.analysis.health.faults import Kind

#: The fields that decide whether a task counts as healthy.
HEALTH_FIELDS = (
    "Networks", "Services.Checks", "Services.PortLabel", "Services.Address", "Services.AddressMode", "Config.ports",
    "Update.HealthCheck", "Update.HealthyDeadline", "Update.MinHealthyTime", "Update.ProgressDeadline",
)  # fmt: skip
#: The fields that a client uses before it sets up the tasks of an allocation.
_ALLOCATION_SETUP = ("Volumes", "Networks", "EphemeralDisk", "Consul", "Identities", "Services.Connect")


@dataclass(frozen=True, kw_only=True)
class FaultFacts:
    """The facts about one kind of fault. The defaults describe a process that exits."""

    has_evidence: bool = True  # whether it says anything about what went wrong
    lacks_node: bool = False
    is_before_start: bool = False  # whether the task's process never starts
    is_download: bool = False
    is_registry_access: bool = False  # whether it affects all tags of an image
    is_health_check: bool = False
    is_before_templates: bool = False  # whether it can't depend on what a template renders
    can_be_routine_release: bool = True  # whether a version with only a new tag or release number is a suspect

    #: The only fields of the job that the failing step uses. Empty: it can use any.
    step_fields: tuple[str, ...] = ()
    #: The prefixes of the only properties of the node that the failing step uses. None: it can use any.
    node_properties: tuple[str, ...] | None = None
    #: The fields that Nomad's report points to, and a clause with the evidence against a version that changed one.
    reported_fields: tuple[str, ...] = ()
    version_evidence: str = "{version} changed a setting of job {job} that Nomad's error points to"


def facts_of(kind: Kind | None) -> FaultFacts:
    """Return the facts about a kind of fault. None stands for an unknown fault."""
    return _FACTS[kind or Kind.OTHER]


_FACTS = {
    Kind.UNPLACED: FaultFacts(lacks_node=True),
    Kind.NODE_LOST: FaultFacts(lacks_node=True),
    Kind.PREEMPTED: FaultFacts(lacks_node=True),
    Kind.EXITED: FaultFacts(),
    Kind.EXITED_ZERO: FaultFacts(
        reported_fields=("Lifecycle",),
    ),
    Kind.OUT_OF_MEMORY: FaultFacts(
        reported_fields=("Resources.MemoryMB", "Resources.MemoryMaxMB"),
        version_evidence="{version} lowered the memory limit of job {job}, and a task runs out of memory",
    ),
    Kind.CHECK_FAILED: FaultFacts(
        is_health_check=True,
        reported_fields=HEALTH_FIELDS,
        version_evidence="{version} affects the health check of job {job}, and that check fails",
    ),
    Kind.UNHEALTHY: FaultFacts(
        is_health_check=True,
        reported_fields=HEALTH_FIELDS,
        version_evidence="{version} changed how the health of job {job} is checked, and an allocation is unhealthy",
    ),
    Kind.IMAGE: FaultFacts(
        is_before_start=True,
        is_download=True,
        step_fields=("Config.image",),
        node_properties=("attr.cpu.arch", "attr.kernel.name"),
        reported_fields=("Config.image",),
        version_evidence="the registry does not have the image that job {job} uses since {version}",
    ),
    Kind.REGISTRY_AUTH: FaultFacts(
        is_before_start=True,
        is_download=True,
        is_registry_access=True,
        can_be_routine_release=False,
        step_fields=("Config.auth", "Config.image"),
        node_properties=(),
        reported_fields=("Config.auth", "Config.image"),
        version_evidence="{version} changed how job {job} pulls its image, and the pull fails",
    ),
    Kind.REGISTRY_DOWN: FaultFacts(
        is_before_start=True,
        is_download=True,
        is_registry_access=True,
        can_be_routine_release=False,
        step_fields=("Config.image", "Config.image_pull_timeout"),
        node_properties=(),
        reported_fields=("Config.image", "Config.image_pull_timeout"),
    ),
    Kind.VAULT: FaultFacts(
        is_before_start=True,
        is_before_templates=True,
        can_be_routine_release=False,
        step_fields=("Vault", "Identities", "Templates", "Secrets"),
        node_properties=("attr.vault.",),
        reported_fields=("Vault", "Identities"),
        version_evidence="{version} changed how job {job} accesses Vault, and that access fails",
    ),
    Kind.TEMPLATE: FaultFacts(
        is_before_start=True,
        step_fields=("Templates", "Secrets", "Consul", "Identities"),
        node_properties=("attr.consul.",),
    ),
    Kind.ARTIFACT: FaultFacts(
        is_before_start=True,
        is_download=True,
        step_fields=("Artifacts",),
        node_properties=("attr.kernel.landlock",),
        reported_fields=("Artifacts",),
        version_evidence="{version} changed an artifact of job {job}, and the download fails",
    ),
    Kind.DRIVER: FaultFacts(
        is_before_start=True,
    ),
    Kind.SETUP: FaultFacts(
        is_before_start=True,
        is_before_templates=True,
    ),
    Kind.SLOW_START: FaultFacts(
        is_before_start=True,
        step_fields=(*_ALLOCATION_SETUP, "Artifacts", "Config.image", "Templates", "Secrets", "Vault"),
        reported_fields=("Update.HealthyDeadline", "Lifecycle"),
    ),
    Kind.NOT_STARTED: FaultFacts(
        is_before_start=True,
        is_before_templates=True,
        step_fields=_ALLOCATION_SETUP,
        node_properties=("attr.plugins.cni.",),
        reported_fields=("Update.HealthyDeadline",),
    ),
    Kind.VOLUME_CLAIMED: FaultFacts(),
    Kind.COLLECTED: FaultFacts(has_evidence=False),
    Kind.NEVER_RAN: FaultFacts(has_evidence=False),
    Kind.AWAITS_PROMOTION: FaultFacts(),
    Kind.HUNG_RUN: FaultFacts(),
    Kind.TIMED_OUT: FaultFacts(),
    Kind.LOST_ADDRESS: FaultFacts(),
    Kind.STOPPED: FaultFacts(),
    Kind.UNKNOWN_VALUE: FaultFacts(),
    Kind.OTHER: FaultFacts(),
    Kind.RESTARTED: FaultFacts(),
    Kind.ROLLED_BACK: FaultFacts(),
}
