"""Spells advice for the front end that the user works in.

Advice that differs between front ends names a remedy of `remedies.toml`, which has the text for each.
"""

from __future__ import annotations

import re
import tomllib
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from pathlib import Path
from typing import Literal, TypeAlias

FrontEnd: TypeAlias = Literal["python", "command", "runbook", "wizard"]

#: The name of a remedy -> a front end -> its spelling.
REMEDIES: dict[str, dict[str, str]] = tomllib.loads(Path(__file__).with_suffix(".toml").read_text(encoding="utf-8"))

_front_end: ContextVar[FrontEnd] = ContextVar("front_end", default="python")
_resume_command: ContextVar[Callable[[], str]] = ContextVar(
    "resume_command", default=lambda: "snapkit restore --resume JOURNAL"
)


@contextmanager
def advice_for(front_end: FrontEnd) -> Iterator[None]:
    """Spell the advice of the library calls in this block for a front end."""
    previous = _front_end.set(front_end)
    try:
        yield
    finally:
        _front_end.reset(previous)


@contextmanager
def resuming_with(command: Callable[[], str]) -> Iterator[None]:
    """Have the advice in this block resume a restore with this command, whose options can change meanwhile."""
    previous = _resume_command.set(command)
    try:
        yield
    finally:
        _resume_command.reset(previous)


def remedy(name: str, /, **values: object) -> str:
    """Return the spelling of a remedy, with the values in its placeholders. The values stay text."""
    spellings = REMEDIES[name]
    spelling = spellings.get(_front_end.get(), spellings["command"])
    resume_command = _resume_command.get()
    return spelling.format(resume_command=resume_command(), **values)


def with_remedies(template: str) -> str:
    """Replace each `{name}` with that remedy. The template must be snapkit's own text, not that of a snapshot."""
    return re.sub(r"{([a-z_]+)}", lambda match: remedy(match[1]), template)
