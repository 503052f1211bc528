"""Runs a server, and stops it when the parent process exits or is killed. `IsolatedServer` starts this file.

    guard.py '["/directory/to/delete"]' COMMAND ARGUMENT…

Only the parent can write to stdin. It writes one byte to stop the server. EOF without that byte means that the parent
was killed, so this process deletes the parent's directories.
"""

import json
import os
import select
import shutil
import subprocess
import sys

INTERVAL = 0.2  # seconds between checks that the server is still running
STOP_TIMEOUT = 10.0  # seconds between SIGTERM and SIGKILL


def main(directories: str, *command: str) -> int:
    os.environ.pop("LC_CTYPE", None)  # Python sets it for itself
    server = subprocess.Popen(command, stdin=subprocess.DEVNULL)
    while not select.select([0], [], [], INTERVAL)[0]:
        if server.poll() is not None:
            return server.returncode
    server.terminate()
    try:
        server.wait(STOP_TIMEOUT)
    except subprocess.TimeoutExpired:
        server.kill()
        server.wait()
    was_killed = not os.read(0, 1)
    if was_killed:
        for directory in json.loads(directories):
            shutil.rmtree(directory, ignore_errors=True)
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
