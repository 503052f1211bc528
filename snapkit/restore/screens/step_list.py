"""Numbers the operator's steps for a terminal. Long commands go into a file."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import groupby

from snapkit._internal.display.text import counted, listed
from snapkit.restore.clients.running_jobs import OperatorStep, StepKind
from snapkit.restore.screens.lines import Line
from snapkit.restore.screens.outcome_layout import with_commands_apart
from snapkit.restore.sticky.disk_commands import NodeCommand, node_blocks

MAX_COMMAND = 200  # characters on the screen
MAX_LISTED = 10  # nodes in a step
#: The numbers in a plan for new servers, and in the manual.
_OF_FIVE: dict[StepKind, int] = {"restart agents": 3, "put data back": 4, "repair": 5}


class StepList:
    """The steps of one outcome.

    Attributes:
        lines: The list on the screen.
        commands: The lines for the file.
        numbers: The number of the last step of each kind.
    """

    def __init__(
        self, steps: Sequence[OperatorStep], recipe: Sequence[str], names: str, *, on_new_servers: bool
    ) -> None:
        """`recipe` keeps sticky data on new servers. For `names`, see `with_commands_apart()`."""
        self.lines: list[Line] = []
        self.commands: list[str] = []
        self.numbers: dict[StepKind, int] = {}
        self._names = names
        self._recipe = recipe
        # Only a list that has nothing but the plan's steps can go on with the plan's numbers.
        kinds = [step.kind for step in steps if step.kind != "save data"]
        self.continues_plan = on_new_servers and kinds in (
            ["restart agents", "put data back", "repair"],
            ["restart agents", "repair"],
            ["put data back", "repair"],
        )
        self._next = _OF_FIVE[kinds[0]] if self.continues_plan else 1
        for kind, of_kind in groupby(steps, key=lambda step: step.kind):
            if kind == "unpack":
                self._add_unpacking(list(of_kind))
                continue
            for step in of_kind:
                self._add(step)

    def _add(self, step: OperatorStep) -> None:
        if step.kind == "save data":
            self.lines.append(Line("Sticky data not saved yet? Do it NOW: part 1 of the commands.", "warning"))
        elif step.kind == "put data back":
            self._number(step.kind, "Put the data back: part 2 of the commands.")
            self.commands += self._recipe
        elif self.continues_plan and step.kind == "restart agents":
            nodes = ", ".join(step.restart_nodes)
            text = f"Restart the agents of {nodes}, one at a time. Newer tasks stop, and their files are deleted."
            self._number(step.kind, text)
        elif self.continues_plan:
            if "put data back" not in self.numbers:
                self._number("other", "Skip this step: no job waits for sticky data.")
            self._number(step.kind, "Restart the remaining jobs:", step.command)
        elif len(step.command) > MAX_COMMAND and step.kind != "repair":
            self.commands += ["", f"# Step {self._next}", step.command]
            self._number(step.kind, f"Paste step {self._next} of the commands. {step.text}")
        else:
            self._number(step.kind, step.text, step.command)

    def _add_unpacking(self, steps: Sequence[OperatorStep]) -> None:
        nodes = listed(sorted({step.node for step in steps}), MAX_LISTED)
        blocks = node_blocks(NodeCommand(step.node, step.command) for step in steps)
        self.commands += ["", f"# Step {self._next}", *blocks]
        self._number(
            "unpack", f"Unpack {counted(len(steps), 'saved disk')} on {nodes}: step {self._next} of the commands."
        )

    def _number(self, kind: StepKind, text: str, command: str = "") -> None:
        line = Line(f"{self._next}. {text}", "item")
        if command:  # A second command on a line of its own would look like a part of the step.
            self.lines += [line, Line(command, "command")]
        else:
            self.lines += with_commands_apart(line, self._names)
        self.numbers[kind] = self._next
        self._next += 1
