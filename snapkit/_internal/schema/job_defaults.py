"""Fills in the defaults of a job, like a real server.

A job that came from a server is complete already, and does not change. The inner blocks of Consul, Vault and volumes
get no defaults.
Source: Nomad's api/jobs.go, api/tasks.go and api/services.go (Canonicalize), nomad/structs for the rest, and
nomad/job_endpoint_hooks.go.
"""

from __future__ import annotations

import copy
from collections.abc import Mapping, Sequence
from typing import Any, TypeAlias

from snapkit._internal.schema.types import set_by_server
from snapkit._internal.time_units import HOUR, MINUTE, SECOND

Object: TypeAlias = dict[str, Any]


_UPDATE: Mapping[str, Any] = {
    "Stagger": 30 * SECOND, "MaxParallel": 1, "HealthCheck": "checks", "MinHealthyTime": 10 * SECOND,
    "HealthyDeadline": 5 * MINUTE, "ProgressDeadline": 10 * MINUTE, "AutoRevert": False, "AutoPromote": False,
    "Canary": 0,
}  # fmt: skip
_MIGRATE: Mapping[str, Any] = {
    "MaxParallel": 1, "HealthCheck": "checks", "MinHealthyTime": 10 * SECOND, "HealthyDeadline": 5 * MINUTE,
}  # fmt: skip
_RESTART_SERVICE: Mapping[str, Any] = {
    "Attempts": 2, "Interval": 30 * MINUTE, "Delay": 15 * SECOND, "Mode": "fail", "RenderTemplates": False,
}  # fmt: skip
_RESTART_BATCH = {**_RESTART_SERVICE, "Attempts": 3, "Interval": 24 * HOUR}
_RESCHEDULE: Mapping[str, Mapping[str, Any]] = {
    "service": {
        "Attempts": 0, "Interval": 0, "Delay": 30 * SECOND, "DelayFunction": "exponential", "MaxDelay": HOUR,
        "Unlimited": True,
    },
    "batch": {
        "Attempts": 1, "Interval": 24 * HOUR, "Delay": 5 * SECOND, "DelayFunction": "constant", "MaxDelay": 0,
        "Unlimited": False,
    },
}  # fmt: skip
_JOB: Mapping[str, Any] = {"Type": "service", "Priority": 50, "Datacenters": ["*"], "NodePool": "default"}
_PERIODIC: Mapping[str, Any] = {"Enabled": True, "SpecType": "cron", "ProhibitOverlap": False, "TimeZone": "UTC"}
_DISK: Mapping[str, Any] = {"Sticky": False, "Migrate": False, "SizeMB": 300}
_LOGS: Mapping[str, Any] = {"MaxFiles": 10, "MaxFileSizeMB": 10, "Disabled": False}
_SERVICE: Mapping[str, Any] = {
    "AddressMode": "auto", "OnUpdate": "require_healthy", "Provider": "consul", "Cluster": "default",
}  # fmt: skip
_TEMPLATE: Mapping[str, Any] = {
    "ChangeMode": "restart", "Splay": 5 * SECOND, "Perms": "0644", "LeftDelim": "{{", "RightDelim": "}}",
}  # fmt: skip
_IDENTITY: Mapping[str, Any] = {"Name": "default", "Audience": ["nomadproject.io"]}
_NATIVE_SERVICES: Mapping[str, Any] = {"LTarget": "${attr.nomad.service_discovery}", "RTarget": "true", "Operand": "="}
_NATIVE_CHECKS: Mapping[str, Any] = {"LTarget": "${attr.nomad.version}", "RTarget": ">= 1.4.0", "Operand": "semver"}

#: The fields of a job whose values a server ignores when they are sent. It does use the version, for a revert.
SET_BY_SERVER = tuple(sorted(set_by_server("Job") - {"Version"}))


def with_defaults(sent: Mapping[str, Any], namespace: str, region: str) -> Object:
    """Return a copy of a job with its defaults, and without the fields that only a server sets."""
    job: Object = copy.deepcopy(dict(sent))
    for name in SET_BY_SERVER:
        job.pop(name, None)
    _fill_empty(job, {**_JOB, "Name": job["ID"]})
    job |= {"Namespace": namespace, "Region": region}
    update = _default_update(job)
    if job.get("Periodic"):
        _fill_empty(job["Periodic"], _PERIODIC)
        job["Periodic"]["Specs"] = job["Periodic"].get("Specs") or []
    if job.get("ParameterizedJob"):
        _fill_empty(job["ParameterizedJob"], {"Payload": "optional"})
    for group in job.get("TaskGroups") or ():
        _fill_group(job, group, update)
    # A server keeps only two fields of the job's own `update` block. The task groups have the complete blocks.
    job["Update"] = {}
    if update.get("MaxParallel"):
        job["Update"] = {name: update[name] for name in ("Stagger", "MaxParallel")}
    for name in ("Meta", "Constraints", "Affinities", "Spreads"):  # the state has null in place of empty ones
        job[name] = job.get(name) or None
    return job


def _default_update(job: Object) -> Object:
    """Return the complete `update` block of a job, from which its groups inherit; empty if updates don't roll."""
    update = job.get("Update")
    if update is None and job["Type"] in ("service", "system"):
        return dict(_UPDATE)
    if update is not None and any(update.values()):
        return _add_missing(update, _UPDATE)
    return {}


def _fill_group(job: Object, group: Object, update: Object) -> None:
    """Set the defaults of a task group, in place. `update` is the complete `update` block of the job."""
    scaling = group.get("Scaling")
    _fill_empty(group, {"Count": (scaling or {}).get("Min") or 1})
    if group.get("Update") is not None:
        group["Update"] = _add_missing(group["Update"], update, _UPDATE)
    elif any(update.values()):
        group["Update"] = dict(update)
    group["EphemeralDisk"] = _add_missing(group.get("EphemeralDisk"), _DISK)
    restart: Mapping[str, Any] = _RESTART_BATCH
    if job["Type"] in ("service", "system"):
        restart = _RESTART_SERVICE
    group["RestartPolicy"] = _add_missing(group.get("RestartPolicy"), restart)
    if job["Type"] in _RESCHEDULE:
        of_job = job.get("Reschedule") or {}
        group["ReschedulePolicy"] = _add_missing(group.get("ReschedulePolicy"), of_job, _RESCHEDULE[job["Type"]])
    if group.get("Migrate") is not None or job["Type"] == "service":
        group["Migrate"] = _add_missing(group.get("Migrate"), job.get("Migrate") or {}, _MIGRATE)
    if scaling:
        _fill_empty(scaling, {"Enabled": True, "Min": group["Count"], "Type": "horizontal"})
        scaling["Target"] = {"Namespace": job["Namespace"], "Job": job["ID"], "Group": group["Name"]}
    for consul in (group.get("Consul"), *(task.get("Consul") for task in group.get("Tasks") or ())):
        if consul is not None:
            _fill_empty(consul, {"Cluster": "default"})
    for network in group.get("Networks") or ():
        for port in (*(network.get("DynamicPorts") or ()), *(network.get("ReservedPorts") or ())):
            _fill_empty(port, {"HostNetwork": "default"})
    for service in group.get("Services") or ():
        _fill_service(job, service, f"{job['Name']}-{group['Name']}")
    for task in group.get("Tasks") or ():
        _fill_task(job, group, task)
    _add_service_constraints(group)
    for name in ("Meta", "Constraints", "Affinities", "Spreads"):
        group[name] = group.get(name) or None


def _fill_task(job: Object, group: Object, task: Object) -> None:
    task["Resources"] = resources = dict(task.get("Resources") or {})
    _fill_empty(resources, {"CPU": 0 if resources.get("Cores") else 100, "MemoryMB": 300})
    task["LogConfig"] = _add_missing(task.get("LogConfig"), _LOGS)
    task["RestartPolicy"] = _add_missing(task.get("RestartPolicy"), group["RestartPolicy"])
    task["KillTimeout"] = task.get("KillTimeout") or 5 * SECOND
    # A task has its default identity in a separate field, and the others in a list.
    own = [identity for identity in task.get("Identities") or () if identity.get("Name", "default") == "default"]
    task["Identity"] = _add_missing(next(iter(own), task.get("Identity")))
    _fill_empty(task["Identity"], _IDENTITY)
    task["Identities"] = [identity for identity in task.get("Identities") or () if identity not in own] or None
    for service in task.get("Services") or ():
        _fill_service(job, service, f"{job['Name']}-{group['Name']}-{task['Name']}")
        _fill_empty(service, {"TaskName": task["Name"]})
    for template in task.get("Templates") or ():
        _fill_empty(template, _TEMPLATE)
    for name in ("Meta", "Config", "Env", "Constraints", "Affinities", "VolumeMounts"):
        task[name] = task.get(name) or None


def _fill_service(job: Object, service: Object, name: str) -> None:
    _fill_empty(service, {**_SERVICE, "Name": name})
    service["Namespace"] = job["Namespace"] if service["Provider"] == "nomad" else "default"
    for check in service.get("Checks") or ():
        _fill_empty(check, {"OnUpdate": service["OnUpdate"], "Name": f'service: "{service["Name"]}" check'})


def _add_service_constraints(group: Object) -> None:
    """Add the constraints that a server adds for the services of a group."""
    owners = [group, *(group.get("Tasks") or ())]
    services = [(owner, service) for owner in owners for service in owner.get("Services") or ()]
    native = [service for _, service in services if service["Provider"] == "nomad"]
    if native:
        _add_constraint(group, _NATIVE_SERVICES)
    if any(service.get("Checks") for service in native):
        _add_constraint(group, _NATIVE_CHECKS)
    for owner, service in services:
        if service["Provider"] == "consul":
            cluster = "" if service["Cluster"] == "default" else f".{service['Cluster']}"
            version = {"LTarget": f"${{attr.consul{cluster}.version}}", "RTarget": ">= 1.8.0", "Operand": "semver"}
            _add_constraint(owner, version, ("LTarget",))  # any constraint on Consul's version is enough


def _add_constraint(
    owner: Object, constraint: Mapping[str, Any], compared: Sequence[str] = ("LTarget", "RTarget", "Operand")
) -> None:
    """Add a constraint, unless there is one that has the same values in the compared fields."""
    constraints = owner.get("Constraints") or []
    if not any(all(existing.get(name) == constraint[name] for name in compared) for existing in constraints):
        owner["Constraints"] = [*constraints, dict(constraint)]


def _fill_empty(item: Object, defaults: Mapping[str, Any]) -> None:
    """Set missing and empty fields to their defaults, in place."""
    for name, default in defaults.items():
        if item.get(name) is None or (item[name] in ("", []) and default):
            item[name] = copy.deepcopy(default)


def _add_missing(item: Mapping[str, Any] | None, *defaults: Mapping[str, Any]) -> Object:
    """Return a copy with defaults for its missing fields. The first default wins. Empty fields are kept."""
    result: Object = {}
    for fields_ in (*reversed(defaults), item or {}):
        result |= {name: value for name, value in fields_.items() if value is not None}
    return copy.deepcopy(result)
