"""Ports for the servers that tests start."""

import os
import socket
from contextlib import suppress
from itertools import cycle

# The kernel hands out ports from 32768 up, also to outgoing connections. Such a port can be taken between the moment
# at which a test chooses it and the moment at which its server binds it. So each worker has its own range below.
_WORKER = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
_FIRST = 12000 + _WORKER % 20 * 1000
_PORTS = cycle(range(_FIRST, _FIRST + 1000))


def free_port():
    """Return a port of 127.0.0.1 on which nothing listens, and which no other worker chooses."""
    while True:
        with socket.socket() as sock, suppress(OSError):
            sock.bind(("127.0.0.1", next(_PORTS)))
            return sock.getsockname()[1]


def closed_address(scheme="http"):
    """Return a URL at which connections are refused."""
    return f"{scheme}://127.0.0.1:{free_port()}"
