"""Notices that a notebook's parameters have changed since its run read them, as when a person has skipped a cell."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from snapkit._internal.display.text import joined
from snapkit.runbooks.engine.prompts import is_attended


class ReadParameters:
    """The values that a run works with, beside the variables of its notebook, which go on changing."""

    def __init__(self, variables: Mapping[str, Any], read_at_start: Iterable[str] = ()) -> None:
        self._variables = variables
        self._steps: list[str] = []  # their titles, in the order in which they first ran
        #: A parameter -> the position of the last step that reads it, and the value that this step got, as text.
        self._read = {name: (-1, self._current_text(name)) for name in read_at_start}
        self._at_start = {name: text for name, (_, text) in self._read.items()}

    def note_arguments(self, step: str, arguments: Mapping[str, object]) -> None:
        """Note the parameters that a step reads now. If an earlier step runs again, the plan keeps its old values."""
        if step not in self._steps:
            self._steps.append(step)
        position = self._steps.index(step)
        for name, value in arguments.items():
            if name in self._read:  # The argument may be an expression, such as `sorted(objects)`.
                is_read = self._read[name][0] <= position
            else:
                is_read = name in self._variables and self._variables[name] is value
            if is_read:
                self._read[name] = position, self._current_text(name)

    def warning(self, step: str) -> str:
        """Name the changes that a step does not use, without their values. Empty if there are none."""
        last = self._steps.index(step) if step in self._steps else len(self._steps)
        return self._warning_about({name: text for name, (position, text) in self._read.items() if position <= last})

    def summary_warning(self) -> str:
        """Return the same for the whole run. Any step may have used a value from its start."""
        return self._warning_about({name: text for name, (_, text) in self._read.items()} | self._at_start)

    def _warning_about(self, read: Mapping[str, str]) -> str:
        if not is_attended():  # papermill runs the cells in order, and a team's cell may reuse a name.
            return ""
        changed = [f"`{name}`" for name in sorted(read) if read[name] != self._current_text(name)]
        if not changed:
            return ""
        return f"This run does NOT use your change of {joined(changed)}. To use it, stop, and run all cells again."

    def _current_text(self, name: str) -> str:
        value: Any = self._variables.get(name)
        return str(value.tolist() if hasattr(value, "tolist") else value)  # pandas would shorten a Series
