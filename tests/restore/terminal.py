"""Runs a command with all three of its streams on a terminal."""

import os
import signal
import subprocess
import sys
from contextlib import suppress

PROMPT_ENDS = (b"to restore: ", b"to write this: ", b"to roll back: ", b"[Y/n] ", b"[y/N] ")
WAIT_FOR_AGENTS = b"snapkit takes the last step by itself"
END_OF_INPUT = "\x04"
#: An answer that ends the process, as a lost connection does.
HANG_UP = object()


def at_terminal(arguments, answers, environment, restart_agents=None):
    """Answer each prompt when it appears, and later ones with Ctrl-D. Return the exit status and the screen.

    An answer is the keys to type, `HANG_UP`, or a function that returns the keys. If the command waits for the
    restart of agents, call `restart_agents`, or else press Ctrl-C.
    """
    ours, theirs = os.openpty()
    command = [sys.executable, "-m", "snapkit", *map(str, arguments)]
    variables = os.environ | {"COLUMNS": "100"} | environment
    remaining = iter(answers)
    output = b""
    with subprocess.Popen(command, stdin=theirs, stdout=theirs, stderr=theirs, env=variables) as process:
        os.close(theirs)
        try:
            while chunk := _read(ours):
                earlier_waits = output.count(WAIT_FOR_AGENTS)
                output += chunk
                if output.count(WAIT_FOR_AGENTS) > earlier_waits:
                    if restart_agents:
                        restart_agents()
                    else:
                        process.send_signal(signal.SIGINT)
                if not output.endswith(PROMPT_ENDS):
                    continue
                answer = next(remaining, END_OF_INPUT)
                if answer is HANG_UP:
                    process.kill()
                else:
                    keys = answer() if callable(answer) else answer
                    os.write(ours, keys.encode())
        finally:
            os.close(ours)
    lines = [line.rpartition("\r\x1b[K")[2] for line in output.decode().split("\r\n")]
    return process.returncode, "\n".join(lines)


def _read(terminal):
    with suppress(OSError):  # Linux reports the end of the output as an error.
        return os.read(terminal, 4096)
    return b""
