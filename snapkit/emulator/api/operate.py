"""The endpoints that change or delete existing objects, for example to revert or scale a job.

The records change as on a real server, but nothing is scheduled.
Source: Nomad's nomad/*_endpoint.go for permissions and errors, nomad/state/state_store*.go for the state
changes.
"""

from __future__ import annotations

import base64
import uuid
from collections.abc import Collection

from snapkit._internal.model.statuses import ACTIVE_DEPLOYMENT, CLIENT_TERMINAL
from snapkit._internal.schema.codec import compress_payload
from snapkit._internal.time_units import SECOND
from snapkit.emulator.api.core import Api, ApiError, Object, Request, Response, authorize, check_uuid, route
from snapkit.emulator.api.jobs import is_parameterized, is_periodic_or_parameterized, tagged_version
from snapkit.emulator.api.write_jobs import count_children, job_status, put_evaluation, put_job, register_canonical
from snapkit.emulator.go import multierror

# -- deletions


@route("/acl/policy/{name}", "DELETE")
def delete_policy(api: Api, request: Request) -> Response:
    authorize(request.acl.management)
    api.delete("acl_policies", request.path["name"])  # Nomad accepts a policy that does not exist
    return api.write_response()


@route("/acl/token/{id}", "DELETE")
def delete_token(api: Api, request: Request) -> Response:
    authorize(request.acl.management)
    accessor = request.path["id"]
    try:
        check_uuid(accessor)
    except ApiError as error:
        raise ApiError(400, f"token lookup failed: acl token lookup failed: {error.text}") from error
    return _delete(api, "acl_tokens", accessor, ApiError(400, f"Cannot delete nonexistent tokens: {accessor}"))


def _delete(api: Api, table: str, key: str, missing: ApiError) -> Response:
    api.get(table, key, missing=missing)
    api.delete(table, key)
    return api.write_response()


@route("/service/{name}/{id}", "DELETE")
def delete_service(api: Api, request: Request) -> Response:
    request.require("submit-job", "delete-service-registration")
    key = request.path["id"]
    api.get("services", key, missing=ApiError(500, "service registration not found"))
    api.delete("services", key)
    return api.write_response()


@route("/acl/role/{acl_roles}", "DELETE")
@route("/acl/auth-method/{acl_auth_methods}", "DELETE")
@route("/acl/binding-rule/{acl_binding_rules}", "DELETE")
def delete_acl_object(api: Api, request: Request) -> Response:
    """Delete an object. The name in the route's pattern is that of its table."""
    authorize(request.acl.management)
    ((table, key),) = request.path.items()
    object_type = table.removesuffix("s").removeprefix("acl_").replace("_", " ")
    return _delete(api, table, key, ApiError(500, f"ACL {object_type} not found"))


@route("/namespace/{name}", "DELETE")
def delete_namespace(api: Api, request: Request) -> Response:
    authorize(request.acl.management)
    name = request.path["name"]
    if name == "default":
        raise ApiError(500, "can not delete default namespace")
    jobs = api.objects("jobs", ["Status"], Namespace=name)
    allocs = api.objects("allocs", ["ClientStatus"], Namespace=name)
    unfinished = (alloc for alloc in allocs if alloc["ClientStatus"] not in CLIENT_TERMINAL)
    _reject_if_in_use(
        api,
        f'namespace "{name}"',
        (any(job["Status"] != "dead" for job in jobs), "non-terminal jobs"),
        (any(unfinished), "non-terminal allocations"),
        (any(api.objects("csi_volumes", Namespace=name)), "volumes associated with it"),
        (any(api.objects("variables", Namespace=name)), "variables associated with it"),
    )
    return _delete(api, "namespaces", name, ApiError(500, "namespace not found"))


def _reject_if_in_use(api: Api, subject: str, *checks: tuple[bool, str]) -> None:
    """Reject the deletion of an object that is in use. Each check is a condition and a description of the use."""
    if uses := [use for is_used, use in checks if is_used]:
        raise ApiError(500, multierror([f"{subject} has {use} in regions: [{api.server.region}]" for use in uses]))


@route("/node/pool/{name}", "DELETE")
def delete_node_pool(api: Api, request: Request) -> Response:
    name = request.path["name"]
    authorize(request.acl.allow_node_pool(name, "delete"))
    jobs = api.objects("jobs", ["Status"], NodePool=name)
    _reject_if_in_use(
        api,
        f'node pool "{name}"',
        (any(job["Status"] != "dead" for job in jobs), "non-terminal jobs"),
        (any(api.objects("nodes", NodePool=name)), "nodes"),
    )
    if name in ("all", "default"):
        raise ApiError(500, f"deleting node pool {name} is not allowed")
    return _delete(api, "node_pools", name, ApiError(500, f"node pool {name} not found"))


# -- jobs


@route("/job/{id:path}/evaluate", "PUT", "POST", bodiless=True)
def evaluate(api: Api, request: Request) -> Response:
    """Write an evaluation of a job. There is no scheduler, so it places nothing."""
    if request.body:
        _check_job_id(request, "JobID not same as job name")
    request.require("submit-job", "evaluate-job")
    job = api.get("jobs", *request.key, missing=ApiError(500, "job not found"))
    if job.get("Periodic"):
        raise ApiError(500, "can't evaluate periodic job")
    if is_periodic_or_parameterized(job):
        raise ApiError(500, "can't evaluate parameterized job")
    eval_ = _evaluate(api, job, "job-register", job["ModifyIndex"])
    body = {"EvalID": eval_["ID"], "EvalCreateIndex": api.next_index, "JobModifyIndex": job["ModifyIndex"]}
    return api.job_response(body | {"Warnings": ""})


def _evaluate(api: Api, job: Object, triggered_by: str, job_index: int) -> Object:
    """Write an evaluation, and update the status of the job: a dead job becomes pending. Return the evaluation."""
    eval_ = put_evaluation(api, job, triggered_by, JobModifyIndex=job_index)
    status = job_status(api, job, evaluated=True)
    if status != job["Status"]:
        job |= {"Status": status, "ModifyIndex": api.next_index}
        api.put("jobs", job)
        api.put("job_versions", job)
    return eval_


@route("/job/{id:path}/revert", "PUT", "POST")
def revert(api: Api, request: Request) -> Response:
    """Register an old version of a job as its newest one."""
    job_id = request.path["id"]
    _check_job_id(request)
    request.require("submit-job", "revert-job")
    job = api.get("jobs", *request.key, missing=ApiError(500, f'job "{job_id}" not found'))
    version = int(request.body.get("JobVersion") or 0)
    if version == job["Version"]:
        raise ApiError(500, "can't revert to current version")
    message = f'job "{job_id}" in namespace "{request.namespace}" at version {version} not found'
    old = api.get("job_versions", *request.key, version, missing=ApiError(500, message))
    enforced = request.body.get("EnforcePriorVersion")
    if enforced is not None and int(enforced) != job["Version"]:
        raise ApiError(500, f"Current job has version {job['Version']}; enforcing version {int(enforced)}")
    return register_canonical(api, request, old | {"VersionTag": None, "Stable": False})


def _check_job_id(request: Request, mismatch_error: str = "Job ID does not match") -> None:
    job_id = str(request.body.get("JobID") or "")
    if not job_id:
        raise ApiError(400, "JobID must be specified")
    if job_id != request.path["id"]:
        raise ApiError(400, mismatch_error)


@route("/job/{id}/versions/{name}/tag", "PUT", "POST")
def tag(api: Api, request: Request) -> Response:
    """Tag a version of a job: the newest one if the request has `Latest`."""
    name, job_id = request.path["name"], request.path["id"]
    request.require("submit-job", "tag-job-version")
    versions = api.of_job("job_versions", *request.key)
    number = int(request.body.get("Version") or 0)
    if request.body.get("Latest"):
        if number:
            raise ApiError(500, f"version must be zero when tagging latest, got: {number}")
        number = max((int(v["Version"]) for v in versions), default=0)
    tagged = tagged_version(versions, name)
    if tagged is not None and int(tagged["Version"]) != number:
        raise ApiError(500, f'tag "{name}" already exists on a different version of job "{job_id}"')
    version = next((v for v in versions if int(v["Version"]) == number), None)
    if version is None:
        raise ApiError(500, f'job "{job_id}" version {number} not found')
    new_tag = {"Name": name, "Description": str(request.body.get("Description") or ""), "TaggedTime": api.now}
    _put_version(api, version | {"VersionTag": new_tag})
    return api.job_response(new_tag)


@route("/job/{id}/versions/{name}/tag", "DELETE")
def untag(api: Api, request: Request) -> Response:
    """Remove a tag from the version of a job that has it."""
    request.require("submit-job", "tag-job-version")
    tagged = tagged_version(api.of_job("job_versions", *request.key), request.path["name"])
    if tagged is None:
        raise ApiError(500, f'tag "{request.path["name"]}" not found on job "{request.path["id"]}"')
    _put_version(api, tagged | {"VersionTag": None})
    return api.job_response({"Name": "", "Description": "", "TaggedTime": 0})


def _put_version(api: Api, version: Object) -> None:
    """Write a version of a job. If it is the newest one, write the job too, which is a copy of it."""
    job = api.lookup("jobs", version["Namespace"], version["ID"])
    if job is not None and job["Version"] == version["Version"]:
        api.edits.put("jobs", version | {"ModifyIndex": api.next_index})  # like Nomad, without the index of the table
    api.put("job_versions", version)


MAX_PAYLOAD = 16 << 10  # bytes: Nomad's DispatchPayloadSizeLimit


@route("/job/{id:path}/dispatch", "PUT", "POST")
def dispatch(api: Api, request: Request) -> Response:
    """Create a child of a parameterized job. There is no scheduler, so the child stays pending."""
    job_id = request.path["id"]
    if request.body.get("JobID") not in (None, "", job_id):
        raise ApiError(400, "Job ID does not match")
    request.require("dispatch-job", "submit-job")
    parent = api.get("jobs", *request.key, missing=ApiError(500, "parameterized job not found"))
    if not is_parameterized(parent):
        raise ApiError(500, f'Specified job "{job_id}" is not a parameterized job')
    if parent["Stop"]:
        raise ApiError(500, f'Specified job "{job_id}" is stopped')
    child = _new_child(api, request, parent)
    earlier = _find_child(api, child)
    if earlier is not None:
        index = int(earlier["ModifyIndex"])
        body = {"DispatchedJobID": earlier["ID"], "JobCreateIndex": earlier["CreateIndex"], "Index": index}
        return Response(body | {"EvalID": "", "EvalCreateIndex": 0}, index, write=True)
    index = api.next_index
    put_job(api, None, child, evaluated=True)
    eval_ = put_evaluation(api, child, "job-register", JobModifyIndex=index)
    count_children(api, child, Pending=1)
    body = {"DispatchedJobID": child["ID"], "JobCreateIndex": index, "Index": index}
    return api.write_response(body | {"EvalID": eval_["ID"], "EvalCreateIndex": index})


def _new_child(api: Api, request: Request, parent: Object) -> Object:
    """Return the job that a request dispatches, if its `parameterized` block allows the request."""
    payload = base64.b64decode(str(request.body.get("Payload") or ""))
    meta = {str(name): str(value) for name, value in (request.body.get("Meta") or {}).items()}
    priority = int(request.body.get("Priority") or parent["Priority"])
    block = parent["ParameterizedJob"]
    required, optional = set(block.get("MetaRequired") or ()), set(block.get("MetaOptional") or ())
    if block["Payload"] == "required" and not payload:
        raise ApiError(500, "Payload is not provided but required by parameterized job")
    if block["Payload"] == "forbidden" and payload:
        raise ApiError(500, "Payload provided but forbidden by parameterized job")
    if len(payload) > MAX_PAYLOAD:
        raise ApiError(500, f"Payload exceeds maximum size; {len(payload)} > {MAX_PAYLOAD}")
    if unknown := sorted(meta.keys() - required - optional):
        raise ApiError(500, f"Dispatch request included unpermitted metadata keys: [{' '.join(unknown)}]")
    if missing := sorted(required - meta.keys()):
        raise ApiError(500, f"Dispatch did not provide required meta keys: [{' '.join(missing)}]")
    if not 1 <= priority <= 100:
        raise ApiError(500, "dispatch job priority must be between [1, 100]")
    prefix = str(request.body.get("IdPrefixTemplate") or "")
    if prefix:
        prefix += "-"
    child_id = f"{parent['ID']}/dispatch-{prefix}{api.now // SECOND}-{uuid.uuid4().hex[:8]}"
    token = str(request.body.get("IdempotencyToken") or request.query.get("idempotency_token") or "")
    return parent | {
        "ID": child_id, "Name": child_id, "ParentID": parent["ID"], "Dispatched": True, "Status": "",
        "StatusDescription": "", "DispatchIdempotencyToken": token, "Priority": priority,
        "Meta": {**(parent["Meta"] or {}), **meta} or None,
        "Payload": base64.b64encode(compress_payload(payload)).decode(),
    }  # fmt: skip


def _find_child(api: Api, child: Object) -> Object | None:
    """Return the child that an earlier request with the same idempotency token created."""
    token = child["DispatchIdempotencyToken"]
    if not token:
        return None
    children = api.objects("jobs", Namespace=child["Namespace"], ParentID=child["ParentID"])
    return next((job for job in children if job.get("DispatchIdempotencyToken") == token), None)


MAX_SCALING_EVENTS = 20  # of a task group: Nomad's JobTrackedScalingEvents


@route("/job/{id:path}/scale", "PUT", "POST")
def scale(api: Api, request: Request) -> Response:
    """Set the count of a task group, or only record a scaling event if no count was sent.

    Like a real server, this makes up to three writes: the job, an evaluation and the scaling event.
    """
    name, count = _check_scaling(request)
    job = api.get("jobs", *request.key, missing=ApiError(404, f'job "{request.path["id"]}" not found'))
    group = next((group for group in job["TaskGroups"] if group["Name"] == name), None)
    if group is None:
        raise ApiError(400, f'task group "{name}" specified for scaling does not exist in job')
    event: Object = {
        "Time": api.now, "PreviousCount": group["Count"], "Count": count, "Error": bool(request.body.get("Error")),
        "Message": str(request.body.get("Message") or ""), "Meta": request.body.get("Meta"),
    }  # fmt: skip
    body: Object = {"EvalID": "", "EvalCreateIndex": 0, "JobModifyIndex": job["ModifyIndex"], "Warnings": ""}
    if count is not None:
        _check_count(api, job, group, count)
        old = api.lookup("jobs", *request.key)  # another copy, because the next line changes `job`
        group["Count"] = count
        body["JobModifyIndex"] = api.next_index
        put_job(api, old, job, evaluated=False)
        api.next_index += 1
        if not is_periodic_or_parameterized(job):
            eval_ = _evaluate(api, job, "job-scaling", body["JobModifyIndex"])
            event["EvalID"] = eval_["ID"]
            body |= {"EvalID": eval_["ID"], "EvalCreateIndex": api.next_index}
            api.next_index += 1
    _put_scaling_event(api, job, name, event)
    return api.job_response(body, known_leader=True)


def _check_scaling(request: Request) -> tuple[str, int | None]:
    """Check a request to scale a job, and return its task group and count. The count is None if none was sent."""
    target, count = request.body.get("Target") or {}, request.body.get("Count")
    if target.get("Job") not in (None, "", request.path["id"]):
        raise ApiError(400, "job ID in payload did not match URL")
    request.require("scale-job", "submit-job")
    if target.get("Namespace") not in (None, "", request.namespace):
        raise ApiError(400, "namespace in payload did not match header")
    if not target.get("Group"):
        raise ApiError(400, "missing task group name for scaling action")
    if count is None:
        return str(target["Group"]), None
    if int(count) < 0:
        raise ApiError(400, "scaling action count can't be negative")
    if request.body.get("Error"):
        raise ApiError(400, "scaling action should not contain count if error is true")
    return str(target["Group"]), int(count)


def _check_count(api: Api, job: Object, group: Object, count: int) -> None:
    if job["Type"] == "system" and count > 1:
        raise ApiError(400, 'jobs of type "system" can only be scaled between 0 and 1')
    policy = group.get("Scaling")
    if policy and count < policy["Min"]:
        raise ApiError(400, f"group count was less than scaling policy minimum: {count} < {policy['Min']}")
    if policy and count > policy["Max"]:
        raise ApiError(400, f"group count was greater than scaling policy maximum: {count} > {policy['Max']}")
    deployments = api.of_job("deployments", job["Namespace"], job["ID"])
    deployments = [d for d in deployments if d["JobCreateIndex"] == job["CreateIndex"]]
    newest = max(deployments, key=lambda d: int(d["CreateIndex"]), default=None)
    if newest is not None and newest["Status"] in ACTIVE_DEPLOYMENT:
        raise ApiError(400, "job scaling blocked due to active deployment")


def _put_scaling_event(api: Api, job: Object, group: str, event: Object) -> None:
    """Add an event to the latest scaling events of a task group."""
    names = {"Namespace": job["Namespace"], "JobID": job["ID"]}
    of_job = api.lookup("scaling_events", *names.values()) or names
    events = {**(of_job.get("ScalingEvents") or {})}
    events[group] = [event | {"CreateIndex": api.next_index}, *(events.get(group) or ())][:MAX_SCALING_EVENTS]
    api.put("scaling_events", of_job | {"ScalingEvents": events})


# -- the server


@route("/acl/bootstrap", "PUT", "POST", public=True, bodiless=True)
def bootstrap(api: Api, request: Request) -> Response:
    if not api.authority.enabled:
        raise ApiError(501, "ACLs are disabled in this state, and a served snapshot can't enable them")
    reset = api.index("acl_token_bootstrap")
    raise ApiError(400, f"ACL bootstrap already done (reset index: {reset})")


@route("/node/{id}/eligibility", "PUT", "POST")
def set_eligibility(api: Api, request: Request) -> Response:
    authorize(request.acl.allow_node("write"))
    eligibility = str(request.body.get("Eligibility") or "")
    if eligibility not in ("eligible", "ineligible"):
        raise ApiError(500, f'invalid scheduling eligibility "{eligibility}"')
    node = api.get("nodes", request.path["id"], missing=ApiError(500, "node not found"))
    if node.get("DrainStrategy") is not None and eligibility == "eligible":
        raise ApiError(500, "can not set node's scheduling eligibility to eligible while it is draining")
    if node["SchedulingEligibility"] != eligibility:
        api.put("nodes", node | {"SchedulingEligibility": eligibility})
    return api.write_response({"EvalIDs": None, "EvalCreateIndex": 0, "NodeModifyIndex": 0, "Index": api.next_index})


def fail_nodes_except(api: Api, existing: Collection[str]) -> None:
    """Mark all other nodes as down and their allocations as lost, as a server does after missed heartbeats."""
    for node in api.objects("nodes"):
        if node["Status"] != "ready" or node["ID"] in existing:
            continue
        api.put("nodes", node | {"Status": "down", "StatusUpdatedAt": api.now // SECOND})
        lost = {
            "DesiredStatus": "stop",
            "DesiredDescription": "alloc is lost since its node is down",
            "ClientStatus": "lost",
            "AllocModifyIndex": api.next_index,
            "ModifyTime": api.now,
        }
        for alloc in api.objects("allocs", NodeID=node["ID"]):
            if alloc["ClientStatus"] in ("running", "pending"):
                api.put("allocs", alloc | lost)


# -- allocations


@route("/allocation/{id}/stop", "PUT", "POST", bodiless=True)
def stop_allocation(api: Api, request: Request) -> Response:
    """Stop an allocation, and start its replacement on the same node.

    No other endpoint starts allocations. This one exists to practice restarting lost jobs after a restore.
    """
    allocation = api.get("allocs", request.path["id"], missing=ApiError(404, "alloc not found"))
    request.require("alloc-lifecycle", namespace=allocation["Namespace"])
    replacement = str(uuid.uuid4())
    ended = {"DesiredStatus": "stop", "ClientStatus": "complete", "NextAllocation": replacement}
    started = {"ID": replacement, "PreviousAllocation": allocation["ID"], "ClientStatus": "running"}
    times = {"CreateIndex": api.next_index, "CreateTime": api.now, "ModifyTime": api.now}
    api.put("allocs", allocation | ended)
    api.put("allocs", allocation | started | times)
    job = api.lookup("jobs", allocation["Namespace"], allocation["JobID"]) or allocation["Job"]
    eval_ = put_evaluation(api, job, "alloc-stop")
    return api.write_response({"EvalID": eval_["ID"], "Index": api.next_index})
