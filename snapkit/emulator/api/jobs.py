"""The endpoints that read jobs, allocations, evaluations, deployments, services and scaling policies."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping
from dataclasses import replace
from itertools import pairwise
from typing import Any
from urllib.parse import unquote_plus

from snapkit._internal.model.statuses import CLIENT_TERMINAL, SERVER_TERMINAL
from snapkit.emulator.api.core import Api, ApiError, Object, Request, Response, Stub, check_uuid, query_meta, route
from snapkit.emulator.api.lists import Selection, full_list, in_namespaces, namespace_filter, paginate, select_page
from snapkit.emulator.api.table import Row
from snapkit.emulator.go import TRUE, zero_struct
from snapkit.emulator.job_diff import diff_jobs

#: The fields of a job in a list, beside `JobSummary`.
JOB_STUB = (
    "ID", "ParentID", "Name", "Namespace", "Datacenters", "NodePool", "Multiregion", "Type", "Priority", "Periodic",
    "ParameterizedJob", "Stop", "Status", "StatusDescription", "CreateIndex", "ModifyIndex", "JobModifyIndex",
    "SubmitTime", "Meta",
)  # fmt: skip
#: The fields that `job_stub()` needs.
JOB_FIELDS = (*JOB_STUB, "Dispatched")


# -- jobs


@route("/jobs")
def jobs(api: Api, request: Request) -> Response:
    selection = in_namespaces(request, "list-jobs", "jobs")
    return paginate(api, request, selection, fields=JOB_FIELDS, stub=job_stub(api, request))


def job_stub(api: Api, request: Request) -> Stub:
    with_meta = request.flag("meta")

    def stub(job: Object) -> Object:
        result = {name: job.get(name) for name in JOB_STUB}
        result["Periodic"] = job.get("Periodic") is not None
        result["ParameterizedJob"] = is_parameterized(job)
        result["JobSummary"] = api.lookup("job_summaries", job["Namespace"], job["ID"])
        if not with_meta:
            result["Meta"] = None
        return result

    return stub


def is_parameterized(job_: Mapping[str, Any]) -> bool:
    """Whether a job can be dispatched. A dispatched child keeps the block of its parent (Job.IsParameterized)."""
    return job_.get("ParameterizedJob") is not None and not job_.get("Dispatched")


def is_periodic_or_parameterized(job_: Mapping[str, Any]) -> bool:
    """Whether only the children of a job run. Nomad creates no evaluations for such a job."""
    return bool(job_.get("Periodic")) or is_parameterized(job_)


@route("/job/{id:path}/allocations")
def job_allocations(api: Api, request: Request) -> Response:
    request.require("read-job")
    create_index = _create_index_of_job(api, request)
    rows = api.rows_of_job("allocs", *request.key)
    matches = [row for row in rows if create_index in (None, (row.get("Job") or {}).get("CreateIndex"))]
    return full_list(api, request, "allocs", matches, stub=alloc_stub(request), fields=alloc_fields(request))


def _create_index_of_job(api: Api, request: Request) -> int | None:
    """Return the CreateIndex of the job, by which its objects are selected.

    None means all objects with its ID: the job does not exist, or the request includes earlier jobs with this ID.
    """
    if request.query.get("all") in TRUE:
        return None
    job_ = api.lookup("jobs", *request.key, fields=["CreateIndex"])
    if job_ is None:
        return None
    return int(job_["CreateIndex"])


@route("/job/{id:path}/evaluations")
def job_evaluations(api: Api, request: Request) -> Response:
    request.require("read-job")
    return full_list(api, request, "evals", api.rows_of_job("evals", *request.key), ("Status", "ID"))


@route("/job/{id:path}/deployments")
def job_deployments(api: Api, request: Request) -> Response:
    return full_list(api, request, "deployments", _deployments_of(api, request))


@route("/job/{id:path}/deployment")
def job_deployment(api: Api, request: Request) -> Response:
    rows = _deployments_of(api, request)
    latest = None
    if rows:
        [latest] = api.table("deployments").decode([max(rows, key=lambda row: int(row["CreateIndex"]))])
    return Response(latest, api.index("deployments"))


def _deployments_of(api: Api, request: Request) -> list[Row]:
    request.require("read-job")
    create_index = _create_index_of_job(api, request)
    rows = api.rows_of_job("deployments", *request.key)
    return [row for row in rows if create_index in (None, row["JobCreateIndex"])]


@route("/job/{id:path}/services")
def job_services(api: Api, request: Request) -> Response:
    request.require("read-job")
    matches = api.rows_of_job("services", *request.key)
    if not matches and api.table("jobs").find(*request.key) is None:
        raise ApiError(404, "job not found", 0)
    return full_list(api, request, "services", matches)


@route("/job/{id:path}/actions")
def job_actions(api: Api, request: Request) -> Response:
    request.require("read-job")
    job_ = api.get("jobs", *request.key, missing=ApiError(500, f'Unknown job "{request.path["id"]}"'))
    actions = [
        {"Name": action["Name"], "TaskName": task["Name"], "TaskGroupName": group["Name"]}
        for group in job_["TaskGroups"] or ()
        for task in group["Tasks"] or ()
        for action in task.get("Actions") or ()
    ]
    return Response(actions, 0)


@route("/job/{id:path}/versions")
def job_versions(api: Api, request: Request) -> Response:
    with_diffs, version_number = request.flag("diffs"), request.number("diff_version")
    tag_name = request.query.get("diff_tag")
    request.require("read-job")
    versions = api.of_job("job_versions", *request.key)
    if not versions:
        raise ApiError(404, "job versions not found", api.index("job_versions"))
    versions.sort(key=lambda v: int(v["Version"]), reverse=True)
    diffs = None
    if with_diffs:
        diffs = _diff_versions(versions, version_number, tag_name)
    index = max(int(v["ModifyIndex"]) for v in versions)
    return Response({"Versions": versions, "Diffs": diffs, **query_meta(index)}, index)


def _diff_versions(versions: list[Object], number: int | None, tag_name: str | None) -> list[Object] | None:
    """Compare each version with the one that has a tag or a number. Without them, compare it with the one before it."""
    if tag_name:
        name = f'tag "{tag_name}"'
        old = tagged_version(versions, tag_name)
    elif number is not None:
        name = f"version {number}"
        old = next((v for v in versions if int(v["Version"]) == number), None)
    else:
        return [diff_jobs(old, new) for new, old in pairwise(versions)] or None
    if old is None:
        raise ApiError(500, f"{name} not found")
    return [diff_jobs(old, new) for new in versions]


def tagged_version(versions: Iterable[Object], tag_name: str) -> Object | None:
    return next((v for v in versions if (v.get("VersionTag") or {}).get("Name") == tag_name), None)


@route("/job/{id:path}/submission")
def job_submission(api: Api, request: Request) -> Response:
    version = request.query.get("version", "")
    if not version.isdecimal():
        raise ApiError(400, "Unable to parse job submission version parameter")
    request.require("read-job")
    submission = api.get("job_submissions", *request.key, int(version), missing="job source not found")
    submission["VariableFlags"] = {  # they are URL-encoded in the state
        name: unquote_plus(value) for name, value in (submission.get("VariableFlags") or {}).items()
    } or None
    return Response(submission, submission["JobModifyIndex"])


@route("/job/{id:path}/summary")
def job_summary(api: Api, request: Request) -> Response:
    request.require("read-job")
    summary = api.get("job_summaries", *request.key, missing="job not found")
    return Response(summary, summary["ModifyIndex"])


@route("/job/{id:path}/scale")
def job_scale(api: Api, request: Request) -> Response:
    request.require("read-job", "read-job-scaling")
    last_index = max((row["Value"] for row in api.rows("indexes")), default=0)  # a blocking query can wait for the job
    job_ = api.get("jobs", *request.key, missing=ApiError(404, "job not found", last_index))
    events = api.lookup("scaling_events", *request.key) or {}
    index = max(int(job_["ModifyIndex"]), int(events.get("ModifyIndex") or 0))
    groups = {
        group["Name"]: {
            "Desired": group["Count"],
            **dict.fromkeys(("Placed", "Running", "Healthy", "Unhealthy"), 0),
            "Events": (events.get("ScalingEvents") or {}).get(group["Name"]),
        }
        for group in job_["TaskGroups"] or ()
    }
    fields = ("TaskGroup", "DeploymentStatus", "DesiredStatus", "ClientStatus", "ModifyIndex")
    for alloc in api.of_job("allocs", *request.key, *fields):
        group, status = groups.get(alloc["TaskGroup"]), alloc.get("DeploymentStatus") or {}
        if group is None or is_terminal(alloc) or status.get("Canary"):  # Nomad does not count canaries
            continue
        group["Placed"] += 1
        group["Running"] += alloc["ClientStatus"] == "running"
        group["Healthy"] += status.get("Healthy") is True
        group["Unhealthy"] += status.get("Healthy") is False
        index = max(index, int(alloc["ModifyIndex"]))
    body = {
        "JobID": job_["ID"],
        "Namespace": job_["Namespace"],
        "JobCreateIndex": job_["CreateIndex"],
        "JobModifyIndex": job_["ModifyIndex"],
        "JobStopped": job_["Stop"],
        "TaskGroups": groups,
    }
    return Response(body, index)


@route("/job/{id:job}")
def job(api: Api, request: Request) -> Response:
    request.require("read-job")
    job_ = api.computed("jobs", *request.key, missing="job not found")
    return Response(job_, job_["ModifyIndex"])


# -- allocations, evaluations, deployments


_ALLOC_STUB = zero_struct("AllocListStub")


@route("/allocations")
def allocations(api: Api, request: Request) -> Response:
    selection = in_namespaces(request, "read-job", "allocs")
    return paginate(api, request, selection, stub=alloc_stub(request), fields=alloc_fields(request))


def alloc_fields(request: Request) -> set[str]:
    """Return the fields that `alloc_stub()` needs."""
    fields = {*_ALLOC_STUB, "Job.Type", "Job.Version"}
    if not request.flag("resources"):
        fields.remove("AllocatedResources")
    if not request.flag("task_states", default=True):
        fields.remove("TaskStates")
    return fields


def alloc_stub(request: Request) -> Stub:
    resources, task_states = request.flag("resources"), request.flag("task_states", default=True)

    def stub(alloc: Object) -> Object:
        result = {name: alloc.get(name, default) for name, default in _ALLOC_STUB.items()}
        job_ = alloc.get("Job") or {}
        result["JobType"], result["JobVersion"] = job_.get("Type", ""), job_.get("Version", 0)
        result["DesiredTransition"] = _ALLOC_STUB["DesiredTransition"] | (alloc.get("DesiredTransition") or {})
        if not resources:
            result["AllocatedResources"] = None
        if not task_states:
            result["TaskStates"] = None
        return result

    return stub


def is_terminal(alloc: Object) -> bool:
    """Whether an allocation is terminal: it has ended, or its desired status is stop or evict."""
    must_stop = alloc.get("DesiredStatus") in SERVER_TERMINAL
    return must_stop or alloc.get("ClientStatus") in CLIENT_TERMINAL


@route("/allocation/{id}")
def allocation(api: Api, request: Request) -> Response:
    alloc = api.computed("allocs", request.path["id"], missing="alloc not found")
    if not request.acl.allow_namespace(alloc["Namespace"], "read-job"):
        raise ApiError(500, f'Unknown allocation "{alloc["ID"]}"')
    return Response(alloc, alloc["ModifyIndex"])


@route("/allocation/{id}/services")
def allocation_services(api: Api, request: Request) -> Response:
    request.require("read-job")
    missing = ApiError(404, "allocation not found", 0)
    alloc = api.get("allocs", request.path["id"], missing=missing)
    if alloc["Namespace"] != request.namespace:
        raise missing
    return full_list(api, request, "services", api.rows("services", AllocID=alloc["ID"]))


@route("/evaluations")
def evaluations(api: Api, request: Request) -> Response:
    return paginate(api, request, _select_evaluations(request))


def _select_evaluations(request: Request) -> Selection:
    selection = in_namespaces(request, "read-job", "evals")
    job_id, status = request.query.get("job", ""), request.query.get("status", "")
    if (job_id or status) and request.query.get("filter"):
        raise ApiError(400, "Filter expression cannot be used with other filter parameters")
    return selection.where(JobID=job_id, Status=status)


@route("/evaluations/count")
def evaluations_count(api: Api, request: Request) -> Response:
    index = api.index("evals")
    page = select_page(api, request, _select_evaluations(request))
    return Response({"Count": len(page.rows)} | query_meta(index), index)


@route("/evaluation/{id}/allocations")
def evaluation_allocations(api: Api, request: Request) -> Response:
    return _allocations_by(api, request, "EvalID")


def _allocations_by(api: Api, request: Request, field: str) -> Response:
    """Return the allocations whose field has the ID in the path, from all namespaces."""
    check_uuid(request.path["id"])
    request.require("read-job")
    rows = api.rows("allocs", **{field: request.path["id"]})
    for row in rows:
        request.require("read-job", namespace=row["Namespace"])
    return full_list(api, request, "allocs", rows, stub=alloc_stub(request), fields=alloc_fields(request))


@route("/evaluation/{id}")
def evaluation(api: Api, request: Request) -> Response:
    read = api.computed if request.flag("related") else api.get
    eval_ = read("evals", request.path["id"], missing="eval not found")
    request.require("read-job", namespace=eval_["Namespace"])
    return Response(eval_, eval_["ModifyIndex"])


@route("/deployments")
def deployments(api: Api, request: Request) -> Response:
    return paginate(api, request, in_namespaces(request, "read-job", "deployments"))


@route("/deployment/allocations/{id}")
def deployment_allocations(api: Api, request: Request) -> Response:
    return _allocations_by(api, request, "DeploymentID")


@route("/deployment/{id}")
def deployment(api: Api, request: Request) -> Response:
    deployment_ = api.get("deployments", request.path["id"], missing="deployment not found")
    if not request.acl.allow_namespace(deployment_["Namespace"], "read-job"):
        raise ApiError(404, "deployment not found", api.index("deployments"))
    return Response(deployment_, deployment_["ModifyIndex"])


# -- services and scaling


@route("/services")
def services(api: Api, request: Request) -> Response:
    tags: dict[str, dict[str, set[str]]] = {}
    selection = in_namespaces(request, "read-job", "services")
    for service_ in filter(selection.predicate, api.rows("services", **selection.values)):
        names = tags.setdefault(service_["Namespace"], {})
        names.setdefault(service_["ServiceName"], set()).update(service_["Tags"] or ())
    body = [
        {"Namespace": ns, "Services": [{"ServiceName": name, "Tags": sorted(t)} for name, t in sorted(names.items())]}
        for ns, names in sorted(tags.items())
    ]
    return Response(body, api.index("services"))


@route("/service/{name}")
def service(api: Api, request: Request) -> Response:
    selection = in_namespaces(request, "read-job", "services").where(ServiceName=request.path["name"])
    response = paginate(api, request, selection, ("Namespace", "ID"), reversible=False, by_prefix=False)
    choice = request.query.get("choose")
    if choice:
        return replace(response, body=_choose_services(choice, response.body))
    return response


def _choose_services(choice: str, services_: list[Object]) -> list[Object]:
    """Return a subset of the services that is stable for a key, by rendezvous hashing.

    `choice` has the form `NUMBER|KEY`.
    """
    number, bar, key = choice.partition("|")
    if not (bar and number.isdecimal() and "|" not in key):
        raise ApiError(400, "failed to choose services: Parameter for choose must be in form '<number>|<key>'")

    def weight(service_: Object) -> bytes:
        names = ("AllocID", "ID", "Namespace", "Address", "ServiceName")
        parts = (*(service_[name] for name in names), *(service_["Tags"] or ()), key)
        return hashlib.sha256(int(service_["Port"]).to_bytes(8, "big") + "".join(parts).encode()).digest()

    return sorted(services_, key=weight)[: int(number)]


@route("/scaling/policies")
def scaling_policies(api: Api, request: Request) -> Response:
    names = ("ID", "Enabled", "Type", "Target", "CreateIndex", "ModifyIndex")
    may_list = namespace_filter(request, "list-scaling-policies")
    policies = [row for row in api.rows("scaling_policies") if may_list(row["Target"].get("Namespace", "default"))]
    if request.query.get("job"):
        policies = [policy for policy in policies if policy["Target"].get("Job") == request.query["job"]]
    if request.query.get("type"):
        policies = [policy for policy in policies if policy["Type"].startswith(request.query["type"])]
    return full_list(api, request, "scaling_policies", policies, fields=names)


@route("/scaling/policy/{id}")
def scaling_policy(api: Api, request: Request) -> Response:
    policy = api.get("scaling_policies", request.path["id"], missing="policy not found")
    request.require("read-scaling-policy", namespace=policy["Target"].get("Namespace", "default"))
    return Response(policy, policy["ModifyIndex"])
