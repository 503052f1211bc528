"""The columns with which the display of each table starts."""

from __future__ import annotations

from typing import TYPE_CHECKING

from snapkit._internal.display.frame_layout import with_layout

if TYPE_CHECKING:
    import pandas as pd

#: For each table: the columns that have to be on the screen beside its key, and those that come next.
COLUMNS = {
    "acl_auth_methods": ("Type Default MaxTokenTTL", "TokenLocality ModifyTime"),
    "acl_binding_rules": ("AuthMethod Selector BindType BindName", "Description"),
    "acl_policies": ("Description Rules", "ModifyIndex"),
    "acl_roles": ("Name Policies", "Description ModifyIndex"),
    "acl_tokens": ("Name Type Policies ExpirationTime", "Roles CreateTime Global"),
    "allocs": ("JobID ClientStatus NodeName", "DesiredStatus ModifyTime TaskGroup Namespace"),
    "csi_plugins": ("Provider NodesHealthy NodesExpected", "ControllersHealthy ControllersExpected"),
    "csi_volumes": ("PluginID Schedulable AccessMode", "NodesHealthy NodesExpected Name"),
    "deployments": ("JobID Status JobVersion ModifyTime", "Namespace StatusDescription"),
    "evals": ("JobID Status TriggeredBy", "ModifyTime Namespace Type StatusDescription"),
    "host_volumes": ("Name State", "NodeID NodePool CapacityBytes CreateTime"),
    "job_submissions": ("Format Source", "Variables"),
    "job_versions": ("Stable SubmitTime", "Stop Type Status Priority"),
    "jobs": ("Type Status", "Stop Version SubmitTime Priority NodePool ParentID"),
    "namespaces": ("Description", "Quota ModifyIndex"),
    "node_pools": ("Description", "ModifyIndex"),
    "nodes": ("Name Status SchedulingEligibility", "NodePool Datacenter NodeClass StatusUpdatedAt"),
    "periodic_launches": ("Launch", ""),
    "root_key_meta": ("State CreateTime", "Algorithm"),
    "root_keys": ("State CreateTime", "Algorithm"),
    "scaling_policies": ("Type Enabled Min Max", ""),
    "scheduler_config": ("SchedulerAlgorithm", "MemoryOversubscriptionEnabled PauseEvalBroker RejectJobRegistration"),
    "services": ("ServiceName Address Port", "JobID Namespace AllocID NodeID"),
    "si_token_accessors": ("TaskName AllocID", "NodeID"),
    "variables": ("ModifyTime", "CreateTime KeyID"),
    "vault_accessors": ("Task AllocID", "NodeID"),
    # The flat tables
    "alloc_resources": ("JobID ClientStatus CPU MemoryMB", "NodeName TaskGroup Namespace HoldsResources"),
    "job_counts": ("Namespace JobID TaskGroup Desired Running", ""),
    "job_references": ("Namespace JobID Kind Name", "Via"),
    "node_resources": ("Name Status FreeCPU FreeMemoryMB", "Schedulable Allocs CapacityCPU CapacityMemoryMB NodePool"),
    "placement_failures": ("JobID Kind Reason Nodes", "TaskGroup Namespace"),
    "ports": ("JobID Label Address Port", "To Static NodeName HoldsResources Namespace"),
    "task_events": ("Time JobID Type Message", "Task NodeName Namespace"),
    "task_groups": ("Namespace JobID TaskGroup Count", ""),
    "task_states": ("JobID Task State Restarts", "Failed LastExitCode NodeName ClientStatus Namespace"),
    "tasks": ("JobID Task Image MemoryMB", "CPU Driver Command Namespace"),
}
#: For the tables whose content is nested, and so not among their columns.
HINTS = {
    "job_summaries": "The table job_counts has the numbers of running, queued and failed allocations.",
    "scaling_events": 'To load the events, use snap.table("scaling_events", ["ScalingEvents"]).',
}


def with_table_layout(frame: pd.DataFrame, table: str) -> pd.DataFrame:
    """Set the layout of a whole table, and return it. One that is not listed is displayed in its own order."""
    hint = HINTS.get(table, "")
    if table not in COLUMNS:
        return with_layout(frame, frame.columns, hint=hint)
    main, secondary = COLUMNS[table]
    return with_layout(frame, main.split(), secondary.split(), hint)
