"""The errors of requests to a cluster, and the meaning of a server's or proxy's error answer.

Source: Nomad's command/agent/http.go and nomad/structs/errors.go; hashicorp/raft, snapshot.go.
"""

from __future__ import annotations

from snapkit.errors import SnapshotError


class ClusterError(SnapshotError):
    """A request to a cluster failed."""


class NoRouteError(ClusterError):
    """The server can't be reached: connection refused, no route, or an unknown host name."""


class TLSError(ClusterError):
    """A certificate was refused, or one side does not use TLS."""


class ClusterTimeoutError(ClusterError):
    """The cluster did not respond in time."""


class InterruptedStreamError(ClusterError):
    """The connection was cut before the response was complete."""


class DigestError(ClusterError):
    """The archive was altered on the way: it does not match the server's Digest header."""


class NotAnArchiveError(ClusterError):
    """The content is not an archive but, for example, a proxy's page or a directory."""


class ServerError(ClusterError):
    """The server answered with an error."""

    def __init__(self, message: str, place: str = "", advice: str = "", status: int = 0, body: str = "") -> None:
        super().__init__(message, place, advice)
        self.status = status  #: The HTTP status
        self.body = body  #: The beginning of the response


class PermissionDeniedError(ServerError):
    """The token is missing, unknown, or lacks the permission."""


class NoLeaderError(ServerError):
    """The cluster has no leader."""


class RedirectError(ServerError):
    """The server redirects to another address. snapkit does not follow, so that nobody else gets the token."""


class RestoreUnclearError(ServerError):
    """A restore failed after its upload had begun. The state may have been replaced. Status 0: there was no answer."""


_OWN_ADDRESS = "set NOMAD_ADDR to a server's own address"
#: The status of a proxy's answer -> what it means, and the advice. Nomad's own answers have a text of `_OF_NOMAD`.
_OF_PROXIES = {
    401: ("A proxy requires authentication", "Set NOMAD_HTTP_AUTH."),
    403: ("A proxy refused the request", f"Ask for access, or {_OWN_ADDRESS}."),
    413: ("A proxy refused the upload, because it is too large", f"Raise the proxy's limit, or {_OWN_ADDRESS}."),
    502: ("A proxy can't reach the server", f"Check that the server runs, or {_OWN_ADDRESS}."),
    503: ("A proxy can't reach the server", f"Check that the server runs, or {_OWN_ADDRESS}."),
    504: ("A proxy timed out waiting for the server", f"Raise the proxy's timeout, or {_OWN_ADDRESS}."),
}
_TOKEN = "Set NOMAD_TOKEN to a management token of this cluster."
#: A part of Nomad's answer -> the error, and the advice.
_OF_NOMAD: dict[str, tuple[type[ServerError], str]] = {
    "token expired": (PermissionDeniedError, "Set NOMAD_TOKEN to another token."),
    "token not found": (PermissionDeniedError, _TOKEN),
    "Permission denied": (PermissionDeniedError, _TOKEN),
    "No cluster leader": (NoLeaderError, "Wait for an election. Until then, `snapkit save --stale` saves the state."),
    "failed to get conn": (NoLeaderError, "The leader may have stopped. Wait for an election."),
    "Not ready to serve consistent reads": (NoLeaderError, "The cluster has a new leader. Try again in a minute."),
    "cannot take snapshot now": (ServerError, "Type `nomad system reconcile summaries`, and try again."),
    "No path to region": (ServerError, "Check NOMAD_REGION."),
    "disabled by the scheduler configuration": (
        ServerError,
        "To allow it, type `nomad operator scheduler set-config -reject-job-registration=false`.",
    ),
    "404 page not found": (ServerError, "Check that this is a Nomad server, and that its release has this request."),
}


def answer_error(status: int, body: str, reason: str, request: str, address: str) -> ServerError:
    """Return the error for an answer that is no success. `request`: such as `GET /v1/jobs`."""
    if body.startswith("<"):
        return _proxy_error(status, "an HTML page", request, address, body)
    # If an object is missing, "token not found" is about the token that was asked for, and not about the client's own.
    is_missing = status == 404 and not request.endswith("/token/self")
    for part, (error_type, advice) in _OF_NOMAD.items():
        if part in body and not (is_missing and error_type is PermissionDeniedError):
            if advice == _TOKEN and request == "GET /v1/operator/snapshot":
                advice = "Set NOMAD_TOKEN to a management token, or to one with the capability snapshot-save."
            return error_type(f"The server returned {status} for {request}: {body:.300}", address, advice, status, body)
    excerpt = f"{body or reason:.300}" or "nothing more"
    if status in _OF_PROXIES:
        return _proxy_error(status, excerpt, request, address, body)
    advice = "See the server log for details: `nomad monitor`."
    if is_missing:
        advice = "Check its name."
    return ServerError(f"The server returned {status} for {request}: {excerpt}", address, advice, status, body)


def _proxy_error(status: int, excerpt: str, request: str, address: str, body: str) -> ServerError:
    error_type = PermissionDeniedError if status in (401, 403) else ServerError
    other = ("This is a proxy or another program, and not Nomad", "Set NOMAD_ADDR to the address of a Nomad server.")
    meaning, advice = _OF_PROXIES.get(status, other)
    message = f"{meaning}. It returned {status} for {request}: {excerpt}"
    return error_type(message, address, advice, status, body)
