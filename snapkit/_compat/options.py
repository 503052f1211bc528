"""Translates old command lines: their options, and the commands that `--help` no longer lists."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import ExitStack
from itertools import pairwise
from typing import Any

from snapkit._compat.library import deprecation, is_adapter, resolve
from snapkit._compat.old_names import COMMANDS, IGNORED, NAMES
from snapkit.errors import SnapshotError


def old_command(parent: str, words: Sequence[str]) -> tuple[Any, str] | None:
    """Return the adapter for the arguments after `snapkit` or `snapkit fleet` and a warning, or None if unneeded."""
    name, options = words[0], [word.partition("=")[0] for word in words if word.startswith("--")]
    for old in (f"{parent} {name}", *(f"{parent} {name} {option}" for option in options)):
        if old in COMMANDS:
            return resolve("snapkit._compat.adapters.commands:command")(COMMANDS[old]), f"`{old}` is deprecated."
    return None


def with_new_options(command: str, arguments: Sequence[str], stack: ExitStack) -> tuple[list[str], list[str]]:
    """Return a command's arguments with deprecated options replaced, and a warning for each.

    For example, `--evidence FILE --check` after `snapkit verify` becomes `--check-evidence FILE`. The stack must stay
    open while the command runs.
    """
    words = list(arguments)
    notes = []
    for old, new in NAMES.items():
        if not old.startswith(f"{command} --"):
            continue
        option, *flags = old.removeprefix(f"{command} ").split()
        # A flag is only deprecated if it has no value: with a value, it can be a current option.
        # The "-" makes the last word one without a value.
        without_value = {word for word, after in pairwise([*words, "-"]) if after.startswith("-")}
        if option not in {word.partition("=")[0] for word in words} or not without_value.issuperset(flags):
            continue
        notes.append(deprecation(" ".join([option, *flags]), new))
        words = [word for word in words if word not in flags]
        if new == IGNORED:
            _take_value(words, option)
        elif is_adapter(new):
            value = _take_value(words, option)
            words = [*stack.enter_context(resolve(new)(value)), *words]
        else:
            words = [new + word.removeprefix(option) if word.partition("=")[0] == option else word for word in words]
    return words, notes


def _take_value(words: list[str], option: str) -> str:
    """Remove an option and its value from the arguments, and return the value. If it is repeated, the last one wins."""
    value = ""
    while positions := [position for position, word in enumerate(words) if word.partition("=")[0] == option]:
        _, has_value, value = words.pop(positions[0]).partition("=")
        if not has_value:
            if positions[0] == len(words):
                raise SnapshotError(f"Option {option} requires an argument.")
            value = words.pop(positions[0])
    return value
