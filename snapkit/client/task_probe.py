"""Probes a client to check whether a task is running, for clients that publish no task statistics.

The probe is `nomad alloc exec` with a command that does not exist, so nothing runs. A client hands the command to the
task's driver only if the task is running (execImpl in Nomad's client/alloc_endpoint.go).
"""

from __future__ import annotations

import base64
import json
import os
import re
from contextlib import suppress
from typing import IO
from urllib.parse import quote

from snapkit.client.client import Client
from snapkit.client.cluster_errors import ClusterError
from snapkit.client.connection import Timeouts

#: Short, because Nomad drops an error message that exceeds the 123 bytes of a close frame. No such file can exist.
COMMAND = "/dev/null/x"
TIMEOUT = 10.0  # seconds
SWITCHING_PROTOCOLS = 101
_TERMINAL = r"exec not possible, client status of allocation \S+ is (failed|complete)"  # reported by the server
#: A session ends only after stdin is closed. This is a text frame of 24 bytes, whose mask is zero.
_CLOSE_STDIN = b'\x81\x98\0\0\0\0{"stdin":{"close":true}}'
_CLOSE = 8  # the opcode of a WebSocket frame that has an error


def is_task_running(client: Client, namespace: str, allocation: str, task: str) -> bool | None:
    """Whether a task is running. None if the response is inconclusive, for example with `disable_remote_exec`."""
    for command in (COMMAND, "true"):
        with suppress(EOFError):  # A driver's error can be too long for a frame. `true` causes none.
            return _execute(client, allocation, {"namespace": namespace, "task": task}, command)
    return None


def _execute(client: Client, allocation: str, target: dict[str, str], command: str) -> bool | None:
    query = client._query(target | {"tty": "false", "command": json.dumps([command])})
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
            with suppress(OSError):  # The server may have sent its response and closed the connection.
                response.raw.connection.sock.sendall(_CLOSE_STDIN)  # type: ignore[union-attr]
            # For HTTP, this response has no body. The frames follow in the underlying buffer.
            return read_task_status(response.raw._fp.fp)  # type: ignore[union-attr]
    except (ClusterError, OSError):
        return None


def read_task_status(stream: IO[bytes]) -> bool | None:
    """Return whether the task is running, from an exec session's first WebSocket frame (RFC 6455, section 5.2).

    Raises:
        EOFError: There is no frame.
    """
    header = stream.read(2)
    if len(header) < 2:
        raise EOFError
    if header[0] & 0x0F != _CLOSE:
        # Output or an exit code: Docker reports a missing command this way.
        return True if header[0] & 0x0F in (1, 2) else None
    reason = stream.read(header[1] & 0x7F)[2:].decode("utf-8", "replace")
    if reason.endswith('" is not running.') or re.fullmatch(_TERMINAL, reason):
        return False
    return True if COMMAND in reason else None
