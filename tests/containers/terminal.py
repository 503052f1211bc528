"""The operator's workstation: a shell on a terminal, from which `ssh root@NODE` reaches the nodes."""

import os
import re
import select
import shlex
import signal
import subprocess
from dataclasses import dataclass

TIMEOUT = 900  # seconds without output
PROMPT = re.compile(r"Type [0-9a-f]{8} to [a-z ]+: ?$")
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

    def paste(self, command, *, at_prompt=lambda _: END_OF_INPUT):
        """Run a command. At a prompt, type what `at_prompt` returns for the screen so far."""
        self._log(f"$ {command}")
        keyboard, terminal = os.openpty()
        shell = subprocess.Popen(
            ["bash", "-c", PROLOGUE + command],
            stdin=terminal,
            stdout=subprocess.PIPE,
            # A resumed restore has no prompt, so this is how it knows that the person is still there.
            stderr=terminal if "--resume" in command else subprocess.STDOUT,
            env=self._environment,
            cwd=self.folder,
            start_new_session=True,
        )
        try:
            text = _read(shell, keyboard, lambda so_far: at_prompt(Screen(command, so_far, 0)))
            shell.wait(60)
        finally:
            if shell.poll() is None:
                os.killpg(shell.pid, signal.SIGKILL)
                shell.wait()
            shell.stdout.close()
            os.close(keyboard)
            os.close(terminal)
        self._log(f"exit status {shell.returncode}", text)
        return Screen(command, text, shell.returncode)


def _read(shell, keyboard, answer):
    """Return the output of a shell, after what it has left on its terminal. Answer its prompts."""
    output = on_terminal = b""
    while ready := select.select([keyboard, shell.stdout], [], [], TIMEOUT)[0]:
        if keyboard in ready:
            on_terminal += os.read(keyboard, 4096)
            continue
        chunk = shell.stdout.read1()
        if not chunk:
            break
        output += chunk
        if PROMPT.search(so_far := output.decode(errors="replace")):
            os.write(keyboard, answer(so_far).encode())
            output += b"\n\n"
    lines = [line.rpartition("\r\x1b[K")[2] for line in on_terminal.decode(errors="replace").split("\r\n")]
    return "\n".join(lines) + output.decode()


def _ssh(nodes):
    lines = ["#!/bin/sh", 'case "$1" in']
    for node in nodes:
        lines.append(f'root@{node.name}) shift; exec {shlex.join(node.login())} "$*";;')
    lines += ["esac", 'echo "ssh: Could not resolve hostname $1" >&2', "exit 255", ""]
    return "\n".join(lines)
