"""Reads the API into the structs of the model. The methods of `Client` are public, and return dicts.

Each function raises `ClusterError` if the request fails, or if its response has the wrong type.
"""

from __future__ import annotations

from typing import TypeAlias, TypeVar
from urllib.parse import quote

from snapkit._internal.model.allocations import AllocStub
from snapkit._internal.model.jobs import Job, JobKey
from snapkit._internal.model.json_values import WrongTypeError, from_api
from snapkit._internal.model.nodes import NodeStub
from snapkit._internal.model.scheduling import Eval
from snapkit.client.client import Client
from snapkit.client.cluster_errors import ServerError
from snapkit.client.transfer import PROXY_ADVICE

T = TypeVar("T")
Parameter: TypeAlias = str | int | bool | None


def parse_response(client: Client, path: str, value: object, kind: type[T]) -> T:
    """Return the JSON of a response as a type. For null, that is empty: Go encodes an empty list or map so."""
    if value is None:
        return kind()
    try:
        return from_api(value, kind)
    except WrongTypeError as error:
        raise wrong_type(client, path, str(error)) from error


def wrong_type(client: Client, path: str, problem: str) -> ServerError:
    """Return the error for a response with JSON of another type than Nomad's."""
    message = f"The server's response for {path} has JSON that is not Nomad's: {problem}."
    return ServerError(message, client.address, PROXY_ADVICE, 200)


def incomplete_response(client: Client, path: str, missing: str) -> ServerError:
    """Return the error for a response that lacks something, such as `the ID of a binding rule`."""
    return ServerError(f"The server's response for {path} lacks {missing}.", client.address, PROXY_ADVICE, 200)


def get_as(client: Client, path: str, kind: type[T], **query: Parameter) -> T:
    """Return the response to a GET request as a type, such as `list[Token]`."""
    return parse_response(client, path, client.get(path, **query).value, kind)


def find_as(client: Client, path: str, kind: type[T], **query: Parameter) -> T | None:
    """Return an object, or None if it does not exist."""
    response = client.find(path, **query)
    if response is None or response.value is None:
        return None
    return parse_response(client, path, response.value, kind)


def find_job(client: Client, job: JobKey) -> Job | None:
    """Return a job, or None if it does not exist. For a response that is null, it is empty."""
    namespace, name = job
    path = f"/v1/job/{quote(name, safe='')}"
    response = client.find(path, namespace=namespace)
    return None if response is None else parse_response(client, path, response.value, Job)


def list_jobs(client: Client) -> list[Job]:
    """List the jobs of all namespaces, without their groups."""
    return get_as(client, "/v1/jobs", list[Job], namespace="*")


def list_nodes(client: Client, **query: Parameter) -> list[NodeStub]:
    """List the nodes. One without an ID is omitted: no request can name it."""
    return [node for node in get_as(client, "/v1/nodes", list[NodeStub], **query) if node.ID]


def list_allocations(client: Client) -> list[AllocStub]:
    """List the allocations of all namespaces, without their task states."""
    return get_as(client, "/v1/allocations", list[AllocStub], namespace="*", task_states="false")


def list_allocation_details(client: Client) -> list[AllocStub]:
    """List the allocations that have not ended, with their task states and resources."""
    has_not_ended = 'ClientStatus == "running" or ClientStatus == "pending" or ClientStatus == "unknown"'
    return get_as(client, "/v1/allocations", list[AllocStub], namespace="*", filter=has_not_ended, resources="true")


def list_evaluations(client: Client, status: str) -> list[Eval]:
    """List the evaluations of all namespaces that have a status."""
    return get_as(client, "/v1/evaluations", list[Eval], namespace="*", status=status)
