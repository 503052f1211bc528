"""Makes chosen requests of every client in this process fail."""

import math
import re
from urllib.parse import unquote

from snapkit.client.cluster_errors import response_error
from snapkit.client.connection import Connection

BUSY = (429, "Your IP is issuing too many concurrent connections, please rate limit your calls")
NO_GATEWAY = (502, "<html>Bad gateway</html>")
NO_LEADER = (500, "No cluster leader")
LEADER_LOST = (500, "leadership lost while committing log")
UNKNOWN = (500, "rpc error: a failure that snapkit has never seen")
FAILURES = [BUSY, NO_GATEWAY, NO_LEADER, LEADER_LOST, UNKNOWN]


def fail_requests(monkeypatch, pattern, response=NO_GATEWAY, *, times=math.inf, is_applied=False):
    """Fail the requests that match, such as `GET /v1/jobs`, with their retries. Return the list of those that did."""
    exchange = Connection.exchange
    failed = []

    def failing(self, method, path, *args, **options):
        request = f"{method} {unquote(path)}"
        if len(failed) >= times or not re.fullmatch(pattern, request):
            return exchange(self, method, path, *args, **options)
        failed.append(request)
        if is_applied:
            with exchange(self, method, path, *args, **options):
                pass
        raise response_error(*response, "", request, self.endpoint.shown)

    monkeypatch.setattr(Connection, "exchange", failing)
    return failed
