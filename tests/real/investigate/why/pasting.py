"""Pastes a next step of `why` into a shell."""

import os
import pty
import shlex
import subprocess
import sys

from tests.cli import environment
from tests.investigate.why.pasts import PATIENCE
from tests.support import agents
from tests.support.shells import STRICTEST


def paste(world, command):
    """Run a command on a terminal, and confirm its prompt with the cluster's address."""
    programs = f'nomad() {{ {shlex.quote(agents.binary())} "$@"; }}\n'
    programs += f'snapkit() {{ {shlex.quote(sys.executable)} -m snapkit "$@"; }}\n'
    variables = environment(NOMAD_ADDR=world.address, NOMAD_TOKEN=world.token)
    keyboard, terminal = pty.openpty()
    try:
        os.write(keyboard, f"{world.address}\n".encode())
        shell = [STRICTEST, "-c", programs + command]
        done = subprocess.run(shell, env=variables, stdin=terminal, capture_output=True, timeout=PATIENCE, check=False)
    finally:
        os.close(keyboard)
        os.close(terminal)
    assert done.returncode == 0, (command, done.stdout, done.stderr)
