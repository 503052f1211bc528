"""The only program that the jobs of a practice cluster run: `task.py RECORDS VERSION`.

It describes itself in a file in RECORDS, which is locked while it lives. A task without a port then exits. The others
answer each HTTP request with their job, version and allocation, and with the text of their template.
"""

import fcntl
import json
import os
import socket
import sys
import time
from contextlib import suppress
from pathlib import Path


def listen(port: int) -> socket.socket:
    """Wait for the port. After a restore, the scheduler can assign one that a task which it does not know still has."""
    while True:
        with suppress(OSError):
            return socket.create_server(("127.0.0.1", port))
        time.sleep(1)


def serve(port: int, identity: str) -> None:
    template = Path(os.environ["NOMAD_TASK_DIR"], "greeting")
    listener = listen(port)
    while True:
        connection, _ = listener.accept()
        with connection, suppress(OSError):
            connection.settimeout(2)
            connection.recv(65536)
            greeting = template.read_text() if template.exists() else ""
            connection.sendall(f"HTTP/1.0 200 OK\r\nContent-Type: text/plain\r\n\r\n{identity} {greeting}\n".encode())


def main(records: str, version: str) -> None:
    job = os.environ["NOMAD_JOB_ID"]
    allocation = os.environ["NOMAD_ALLOC_ID"]
    port = os.environ.get("NOMAD_PORT_http")  # noqa: SIM112 - Nomad's name
    about = {"job": job, "version": version, "allocation": allocation, "client": os.environ["CLIENT"]}
    with Path(records, f"{allocation}-{os.getpid()}").open("w") as record:
        fcntl.flock(record, fcntl.LOCK_EX)
        json.dump(about | {"pid": os.getpid()}, record)
        record.flush()
        print(f"{job} {version} has started", flush=True)  # for `nomad alloc logs`
        if port:
            serve(int(port), f"{job} {version} {allocation}")


if __name__ == "__main__":
    main(*sys.argv[1:])
