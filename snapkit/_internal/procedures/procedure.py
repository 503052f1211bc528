"""A procedure, and the selection of its steps by the facts that the caller has read."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import NamedTuple, TypeAlias

from snapkit._internal.manual import with_manual_paths

UNKNOWN_SERVER_DIRECTORY = '"${DATA_DIR:?}"/server'  # for commands; the shell stops if the variable is not set


class Condition(NamedTuple):
    """A fact on which a step depends."""

    fact: str  # its name as an argument of `instructions()`
    clause: str  # the words after "If"


class Step(NamedTuple):
    """A step as it is written. `<name>` stands for a value. With a condition, the text continues "If …, "."""

    text: str
    commands: tuple[str, ...] = ()
    condition: Condition | None = None


class Instruction(NamedTuple):
    """A step as it is shown."""

    text: str
    command: str  # shell commands that stop at the first error, or empty


#: The title of a procedure -> the steps that replace its own.
OtherSteps: TypeAlias = Mapping[str, tuple[Step, ...]]
_other_steps: ContextVar[OtherSteps] = ContextVar("other_steps")


@contextmanager
def with_other_steps(steps: OtherSteps) -> Iterator[None]:
    """Have procedures show other steps in this block. The machines of a game day have no service manager."""
    previous = _other_steps.set(steps)
    try:
        yield
    finally:
        _other_steps.reset(previous)


@dataclass(frozen=True, slots=True)
class Procedure:
    """What an operator does on a machine."""

    title: str
    steps: tuple[Step, ...]
    defaults: Mapping[str, str] = field(default_factory=dict)  # for each `<name>` whose value is unknown

    @property
    def page(self) -> str:
        """Its section of the manual, as a relative path. The text of another procedure can contain it."""
        anchor = self.title.lower().replace(" ", "-").replace(".", "")
        return f"docs/procedures.md#{anchor}"

    @property
    def reference(self) -> str:
        """The sentence that names this procedure in a finding."""
        return with_manual_paths(f"Follow {self.page}.")

    def instructions(self, values: Mapping[str, str] | None = None, /, **facts: bool | None) -> list[Instruction]:
        """Return the steps that apply.

        Args:
            values: The value of each `<name>`. The caller quotes those for commands.
            facts: True shows a step without its condition, and False omits it. Otherwise the condition is stated.
        """
        known_facts = {step.condition.fact for step in self.steps if step.condition}
        if unknown := facts.keys() - known_facts:
            raise TypeError(f"No step of {self.title!r} depends on {', '.join(sorted(unknown))}.")
        all_values = {**self.defaults, **(values or {})}
        instructions = []
        for step in _other_steps.get({}).get(self.title, self.steps):
            if text := _step_text(step, facts):
                text = _fill_template(with_manual_paths(text), all_values)
                command = _fill_template(" &&\n".join(step.commands), all_values)
                instructions.append(Instruction(text, command))
        return instructions


def _step_text(step: Step, facts: Mapping[str, bool | None]) -> str:
    """Return the text of a step, or "" if the step does not apply."""
    if step.condition is None:
        return step.text
    holds = facts.get(step.condition.fact)
    if holds is None:
        return f"If {step.condition.clause}, {step.text}"
    if holds:
        return step.text[0].upper() + step.text[1:]
    return ""


def _fill_template(template: str, values: Mapping[str, str]) -> str:
    return re.sub(r"<([a-z_]+)>", lambda match: values[match[1]], template)
