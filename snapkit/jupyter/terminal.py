"""Keeps the command `snapkit` on the PATH of those terminals of `snapkit lab` that have a login shell.

`lab_environment()` sets the PATH, but Jupyter starts login shells if its own output is not a terminal, and their
profile can reset that variable, as Debian's does. Shells share no hook that runs after the profile, and a wrapper would
lose the profile's aliases. So the shell starts unchanged, and gets one line as its first input.
"""

from __future__ import annotations

import os
import shlex
from collections.abc import Sequence
from pathlib import Path
from typing import Any

COMMAND_DIRECTORY = "JPY_SNAPKIT_COMMAND_DIRECTORY"  # `snapkit lab` sets this variable, and no other Jupyter has it
_SHELLS = {"ash", "bash", "dash", "ksh", "sh", "zsh"}  # those that understand the line
_LOGIN_OPTIONS = {"-l", "--login", "-il", "-li"}


def extend_path_in_terminals(manager: Any) -> None:
    """Make Jupyter's terminal manager send that line to each new shell. `manager` is None if terminals are disabled."""
    directory = os.environ.get(COMMAND_DIRECTORY)
    if not directory or not is_login_shell(getattr(manager, "shell_command", ())):
        return
    start_shell = manager.new_terminal

    def new_terminal(**options: Any) -> Any:
        terminal = start_shell(**options)
        terminal.ptyproc.write(f' export PATH={shlex.quote(directory)}:"$PATH"\n')
        return terminal

    manager.new_terminal = new_terminal


def is_login_shell(command: Sequence[str]) -> bool:
    """Whether a command starts a login shell and nothing else. Another program must not get the line as its input."""
    if not command or Path(command[0]).name not in _SHELLS:
        return False
    options = command[1:]
    return not _LOGIN_OPTIONS.isdisjoint(options) and all(option.startswith("-") for option in options)
