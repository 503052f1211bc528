"""Asks a client whether a task is running, for clients that publish no task statistics.

The probe is `nomad alloc exec` with a command that does not exist, so nothing runs. A client hands the command to the
task's driver only if the task is running (execImpl in Nomad's client/alloc_endpoint.go).
"""

from __future__ import annotations

import base64
import json
import os
from typing import IO
from urllib.parse import quote

from snapkit.client.client import Client
from snapkit.client.cluster_errors import ClusterError
from snapkit.client.connection import Timeouts

#: Short, because Nomad drops an error message that exceeds the 123 bytes of a close frame. No such file can exist.
COMMAND = "/dev/null/x"
TIMEOUT = 10.0  # seconds
SWITCHING_PROTOCOLS = 101
_CLOSE = 8  # the opcode of a WebSocket frame that has an error


def is_task_running(client: Client, namespace: str, allocation: str, task: str) -> bool | None:
    """Whether a task is running. None if the answer proves nothing, for example with `disable_remote_exec`."""
    query = client._query({"namespace": namespace, "task": task, "tty": "false", "command": json.dumps([COMMAND])})
    headers = {
        "Connection": "Upgrade",
        "Upgrade": "websocket",
        "Sec-WebSocket-Version": "13",
        "Sec-WebSocket-Key": base64.b64encode(os.urandom(16)).decode(),
    }
    path, timeout = f"/v1/client/allocation/{quote(allocation, safe='')}/exec", Timeouts(TIMEOUT, TIMEOUT, TIMEOUT)
    try:
        with client._connection.exchange(
            "GET", path, query, timeout=timeout, headers=headers, accept=(SWITCHING_PROTOCOLS,)
        ) as response:
            if response.status_code != SWITCHING_PROTOCOLS:
                return None
            # For HTTP, this response has no body. The frames follow in the buffer below it.
            return read_answer(response.raw._fp.fp)  # type: ignore[union-attr]
    except (ClusterError, OSError):
        return None


def read_answer(stream: IO[bytes]) -> bool | None:
    """Return what the first WebSocket frame of an exec session says about the task (RFC 6455, section 5.2)."""
    header = stream.read(2)
    if len(header) < 2:
        return None
    if header[0] & 0x0F != _CLOSE:
        # Output or an exit code: Docker reports a missing command this way.
        return True if header[0] & 0x0F in (1, 2) else None
    reason = stream.read(header[1] & 0x7F)[2:].decode("utf-8", "replace")
    if reason.endswith('" is not running.'):
        return False
    return True if COMMAND in reason else None
