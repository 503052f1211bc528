"""The operator's workstation: a shell on a terminal, from which `ssh root@NODE` reaches the nodes."""

import os
import shlex
import signal
import subprocess
from dataclasses import dataclass

TIMEOUT = 900  # seconds for what is pasted at once
END_OF_INPUT = "\x04"
#: Each paste has a process of its own, which takes over the variables and functions of the one before.
PROLOGUE = """
set -a; . "$HOME/session"
trap '{ export -p; declare -f; } > "$HOME/session"' EXIT
"""


@dataclass(frozen=True)
class Screen:
    command: str
    text: str  #: The output, with the errors
    status: int


class Terminal:
    """`log` is called with each paste, and with its output."""

    def __init__(self, cluster, log):
        self.folder = cluster.folder / "workstation"  #: The current directory
        self._log = log
        tools = self.folder / "bin"
        tools.mkdir(parents=True)
        (self.folder / "session").touch(mode=0o600)
        (tools / "ssh").write_text(_ssh(cluster.nodes.values()))
        (tools / "ssh").chmod(0o755)
        path = f"{tools}{os.pathsep}{cluster.environment['PATH']}"
        self._environment = cluster.environment | {"HOME": str(self.folder), "PATH": path}

    def export(self, **variables):
        """Set variables without a trace in the log, as one does with secrets."""
        with (self.folder / "session").open("a") as session:
            for name, value in variables.items():
                session.write(f"export {name}={shlex.quote(value)}\n")

    def paste(self, command, *, answer=None):
        """Run a command. At a prompt, type `answer`, or else Ctrl-D."""
        self._log(f"$ {command}")
        keyboard, terminal = os.openpty()
        os.write(keyboard, (END_OF_INPUT if answer is None else f"{answer}\n").encode())
        shell = subprocess.Popen(
            ["bash", "-c", PROLOGUE + command],
            stdin=terminal,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            env=self._environment,
            cwd=self.folder,
            text=True,
            start_new_session=True,
        )
        try:
            text, _ = shell.communicate(timeout=TIMEOUT)
        finally:
            if shell.poll() is None:
                os.killpg(shell.pid, signal.SIGKILL)
                shell.wait()
            os.close(keyboard)
            os.close(terminal)
        self._log(f"exit status {shell.returncode}", text)
        return Screen(command, text, shell.returncode)


def _ssh(nodes):
    lines = ["#!/bin/sh", 'case "$1" in']
    for node in nodes:
        lines.append(f'root@{node.name}) shift; exec {shlex.join(node.login())} "$*";;')
    lines += ["esac", 'echo "ssh: Could not resolve hostname $1" >&2', "exit 255", ""]
    return "\n".join(lines)
