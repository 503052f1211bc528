"""The endpoint that returns the statuses of jobs, for the first page of Nomad's web UI.

Source: Nomad's nomad/job_endpoint_statuses.go.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from operator import itemgetter
from typing import NamedTuple

from snapkit._internal.model.jobs import JobKey
from snapkit._internal.model.statuses import ACTIVE_DEPLOYMENT
from snapkit.emulator.api.core import Api, ApiError, Object, Request, Response, route
from snapkit.emulator.api.jobs import is_periodic_or_parameterized
from snapkit.emulator.api.lists import Page, in_namespaces, take_page
from snapkit.emulator.api.table import POSITION, Row, Table

_PAUSED_TASK = ("force_pause", "scheduled_pause")
_JOB_FIELDS = (
    "ID", "Namespace", "Name", "Type", "NodePool", "Datacenters", "Priority", "Version", "SubmitTime", "ModifyIndex",
    "ParentID", "Stop", "Status",
)  # fmt: skip
#: The fields from which a status is computed, for jobs, their children, allocations and deployments.
_JOB_PATHS = (*_JOB_FIELDS, "TaskGroups.Count", "Meta", "Periodic.Enabled", "ParameterizedJob.Payload", "Dispatched")
_CHILD_PATHS = ("ID", "Status", "ModifyIndex")
_ALLOC_PATHS = (
    "ID", "TaskGroup", "ClientStatus", "NodeID", "FollowupEvalID", "DeploymentStatus.Canary",
    "DeploymentStatus.Healthy", "TaskStates.Paused", "ModifyIndex", "Job.Version",
)  # fmt: skip
_DEPLOYMENT_PATHS = (
    "ID", "Status", "StatusDescription", "JobVersion", "ModifyIndex", "TaskGroups.AutoPromote",
    "TaskGroups.DesiredCanaries", "TaskGroups.Promoted",
)  # fmt: skip
_ORDER = ("ModifyIndex", "Namespace", "ID")


@route("/jobs/statuses", "GET", "POST", bodiless=True)
def job_statuses(api: Api, request: Request) -> Response:
    """Return the status of each job, its allocations and its latest deployment. The most recently modified is first.

    The response's index is that of the last change on the page, so changes elsewhere do not end the web UI's blocking
    query.
    """
    page = _page_of_jobs(api, request)
    # Nomad reads one job more than it returns, and the response's index includes it.
    jobs = [*page.rows, page.next_row] if page.next_row else page.rows
    statuses = [api.cache.get(("status", job[POSITION]), partial(_job_status, api, job)) for job in jobs]
    index = max((status.last_change for status in statuses), default=0)
    body = [status.body for status in statuses[: len(page.rows)]]
    return Response(body, index, page.next_token, list_index=api.index("jobs"))


def _page_of_jobs(api: Api, request: Request) -> Page:
    """Return the jobs that the body names or, if it names none, one page of all jobs."""
    body = {name.lower(): value for name, value in request.body.items()}  # Go ignores the case of JSON keys
    try:  # for the usual list errors, Nomad returns different status codes here
        with_children = request.flag("include_children") or bool(body.get("includechildren"))
    except ApiError as error:
        raise ApiError(400, error.text) from error
    selected = {_parse_job_key(job) for job in body.get("jobs") or ()}
    if request.has_body and not selected:
        raise ApiError(400, "no jobs in request")
    size = int(request.query.get("per_page") or 0)
    if selected:
        size = 0
        namespaces = {namespace for namespace, _ in selected}
        request = request.in_namespace("*" if len(namespaces) > 1 else namespaces.pop())
    selection = in_namespaces(request, "read-job", "jobs")
    table = api.table("jobs")
    newest_first = request.query.get("reverse") != "true"
    rows: Sequence[Row]
    if selected:
        rows = [row for namespace, job_id in selected for row in table.where(Namespace=namespace, ID=job_id)]
        rows = [row for row in rows if with_children or not row.get("ParentID")]
        rows = sorted(rows, key=itemgetter(*_ORDER), reverse=newest_first)
    else:
        values = selection.values if with_children else {**selection.values, "ParentID": ""}
        rows = table.sorted_by(_ORDER, values, reverse=newest_first)
    try:
        return take_page(request, table, rows, selection.predicate, ("ModifyIndex",), size, reverse=newest_first)
    except ApiError as error:
        raise ApiError(500, error.text) from error


def _parse_job_key(job: Object) -> JobKey:
    fields = {name.lower(): value for name, value in job.items()}
    return str(fields.get("namespace") or "default"), str(fields.get("id") or "")


class _Status(NamedTuple):
    body: Object  # as Nomad returns it
    last_change: int  # the highest ModifyIndex of the job and of the objects in its status


def _job_status(api: Api, row: Row) -> _Status:
    jobs, key = api.table("jobs"), (row["Namespace"], row["ID"])
    job = jobs.project(jobs.find(*key) or row, _JOB_PATHS)  # of duplicate records, the last one wins
    status = {name: job.get(name) for name in _JOB_FIELDS} | {
        "Allocs": None,
        "GroupCountSum": sum(group["Count"] for group in job["TaskGroups"] or ()),
        "ChildStatuses": None,
        "LatestDeployment": None,
        "IsPack": "pack.name" in (job.get("Meta") or ()),
    }
    if is_periodic_or_parameterized(job):
        children = _sorted_by_id(jobs, jobs.where(Namespace=key[0], ParentID=key[1]), _CHILD_PATHS)
        status["ChildStatuses"] = [child["Status"] for child in children]
        return _Status(status, _last_change(job, *children))
    allocs = _sorted_by_id(api.table("allocs"), api.rows_of_job("allocs", *key), _ALLOC_PATHS)
    status["Allocs"] = [_alloc_status(alloc) for alloc in allocs] or None
    latest = max(api.rows_of_job("deployments", *key), key=lambda row: int(row["CreateIndex"]), default=None)
    if latest is None:
        return _Status(status, _last_change(job, *allocs))
    deployment = api.table("deployments").project(latest, _DEPLOYMENT_PATHS)
    status["LatestDeployment"] = _deployment_status(deployment)
    return _Status(status, _last_change(job, deployment, *allocs))


def _sorted_by_id(table: Table, rows: Sequence[Row], paths: tuple[str, ...]) -> list[Object]:
    return sorted((table.project(row, paths) for row in rows), key=lambda item: str(item["ID"]))


def _last_change(*objects: Object) -> int:
    return max(int(item["ModifyIndex"]) for item in objects)


def _alloc_status(alloc: Object) -> Object:
    deployment = alloc.get("DeploymentStatus") or {}
    task_states = (alloc.get("TaskStates") or {}).values()
    return {
        "ID": alloc["ID"],
        "Group": alloc["TaskGroup"],
        "ClientStatus": alloc["ClientStatus"],
        "NodeID": alloc["NodeID"],
        "DeploymentStatus": {"Canary": bool(deployment.get("Canary")), "Healthy": deployment.get("Healthy")},
        "JobVersion": (alloc.get("Job") or {}).get("Version", 0),
        "FollowupEvalID": alloc.get("FollowupEvalID") or "",
        "HasPausedTask": any((task or {}).get("Paused") in _PAUSED_TASK for task in task_states),
    }


def _deployment_status(deployment: Object) -> Object:
    groups = list((deployment.get("TaskGroups") or {}).values())
    running = bool(groups) and deployment["Status"] == "running"
    return {
        "ID": deployment["ID"],
        "IsActive": deployment["Status"] in ACTIVE_DEPLOYMENT,
        "JobVersion": deployment["JobVersion"],
        "Status": deployment["Status"],
        "StatusDescription": deployment["StatusDescription"],
        "AllAutoPromote": running and all(group["AutoPromote"] for group in groups if group["DesiredCanaries"]),
        "RequiresPromotion": running and any(group["DesiredCanaries"] and not group["Promoted"] for group in groups),
    }
