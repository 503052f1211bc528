"""Ports for the servers that tests start."""

import socket
from contextlib import suppress
from functools import cache
from itertools import cycle

# The kernel hands out ports from 32768 up, also to outgoing connections. Such a port can be taken between the moment
# at which a test chooses it and the moment at which its server binds it. So each process has its own range below.
_RANGE = 500
_FIRST_PORTS = range(12000, 32000, _RANGE)


@cache
def _own_ports():
    """Claim a range for as long as this process lives, by binding its first port. Return the others, endlessly."""
    for first in _FIRST_PORTS:
        with socket.socket() as claim, suppress(OSError):
            claim.bind(("127.0.0.1", first))
            claim.detach()  # it stays bound
            return cycle(range(first + 1, first + _RANGE))
    raise RuntimeError("Other test processes have claimed all ranges of ports.")


def free_port():
    """Return a port of 127.0.0.1 on which nothing listens, and which no other test process chooses."""
    while True:
        port = next(_own_ports())
        with socket.socket() as sock, suppress(OSError):
            sock.bind(("127.0.0.1", port))
            return port


def closed_address(scheme="http"):
    """Return a URL at which connections are refused."""
    return f"{scheme}://127.0.0.1:{free_port()}"
