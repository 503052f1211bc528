"""Runs a command with all three of its streams on a terminal."""

import os
import subprocess
import sys
from contextlib import suppress


def at_terminal(arguments, typed, environment):
    """Type ahead, followed by Ctrl-D. Return the exit status, and what stays on the screen."""
    ours, theirs = os.openpty()
    os.write(ours, f"{typed}\x04".encode())
    command = [sys.executable, "-m", "snapkit", *map(str, arguments)]
    variables = os.environ | {"COLUMNS": "100"} | environment
    output = b""
    with subprocess.Popen(command, stdin=theirs, stdout=theirs, stderr=theirs, env=variables) as process:
        os.close(theirs)
        with suppress(OSError):  # Linux reports the end of the output as an error.
            while chunk := os.read(ours, 4096):
                output += chunk
    os.close(ours)
    lines = [line.rpartition("\r\x1b[K")[2] for line in output.decode().split("\r\n")]
    return process.returncode, "\n".join(lines)
