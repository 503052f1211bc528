"""Strings that several modules print: the findings of checks.toml, and `nomad` commands to paste."""

from __future__ import annotations

import shlex
from dataclasses import replace

from snapkit.checks.registry import read_checks

#: The checks before and after a restore, by ID. Their advice loses its final period, because stored plans have none
#: there.
CHECKS = {
    check_id: replace(check, advice_template=check.advice_template.removesuffix("."))
    for check_id, check in read_checks(__package__).items()
}


def node_path(allocation: str, path: str) -> str:
    """Return a path in an allocation's directory, as a word for a shell on its node."""
    return f'"${{DATA_DIR:?}}"/{shlex.quote(f"alloc/{allocation}/{path}")}'


def nomad_command(command: str, *arguments: str, **flags: str | bool) -> str:
    """Return a command line that a shell splits into exactly these words. Names in it are untrusted."""
    words = ["nomad", *command.split()]
    for name, value in flags.items():
        option = f"-{name.replace('_', '-')}"
        if value is not True:
            option += f"={value}"
        words.append(option)
    if any(argument.startswith("-") for argument in arguments):
        words.append("--")
    return shlex.join([*words, *arguments])
