"""Numbers the steps of an outcome, after those of the plan and of earlier outcomes. Long commands go into a file."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import groupby, pairwise
from typing import TypeAlias

from snapkit._internal.display.text import counted, listed
from snapkit._internal.remedies import remedy
from snapkit.restore.clients.running_jobs import OperatorStep, StepKind
from snapkit.restore.journal_steps import JournalStep
from snapkit.restore.planning.plan_content import has_tar_commands
from snapkit.restore.screens.lines import Line
from snapkit.restore.screens.numbering import (
    AFTER_SAVED_DISKS,
    AFTER_TAR_COMMANDS,
    PUT_BACK,
    RESTART_AGENTS,
    RESTART_JOBS,
    RESTORE,
    SAVE,
    numbered,
)
from snapkit.restore.state import client_status
from snapkit.restore.state.check_result import CheckResult
from snapkit.restore.state.session import RestoreSession
from snapkit.restore.sticky.disk_commands import NodeCommand, caption, node_blocks

MAX_COMMAND = 200  # characters on the screen
MAX_LISTED = 10  # nodes in a step
_UNNUMBERED = ("save data", "caveat")
_NUMBERS_IN_PLAN: Mapping[StepKind, int] = {"repair first": RESTORE, "put data back": PUT_BACK}

_Group: TypeAlias = Sequence[OperatorStep]  # steps of one kind that share a number


class StepList:
    """The steps of one outcome.

    Attributes:
        lines: The list on the screen.
        commands: The lines for the file.
        numbers: The number of the first step of each kind, such as `3` or `3.1`.
        first: The number with which the list begins.
        next: The number with which the outcome of the next repair begins.
    """

    def __init__(self, session: RestoreSession, checked: CheckResult, steps: Sequence[OperatorStep]) -> None:
        self._session = session
        self.lines: list[Line] = []
        self.commands: list[str] = []
        self.numbers: dict[StepKind, str] = {}
        self.first = self.next = _first_number(session, checked, steps)
        groups = list(_grouped(steps))
        kinds = [group[0].kind for group in groups]
        continues_plan = session.has_new_servers and self.first == RESTART_AGENTS
        if continues_plan and "repair" in kinds:
            position = kinds.index("repair")
            self._add_with_numbers_of_plan(groups[:position])
            self._add_last_step_of_plan(groups[position][0])
            groups = groups[position + 1 :]
        for group in groups:
            self._add(str(self.next), group)
            if group[0].kind not in _UNNUMBERED:
                self.next += 1

    def _add_with_numbers_of_plan(self, groups: Sequence[_Group]) -> None:
        """Add the steps before the repair on new servers. A step that the plan lacks is a part of the agents' step."""
        agent_steps = [group for group in groups if _is_part_of_agent_step(group[0])]
        if not agent_steps:
            self.lines.append(numbered(RESTART_AGENTS, "Skip this step: no agent needs a restart now."))
        for group in groups:
            if len(agent_steps) > 1 and group in agent_steps:
                part = agent_steps.index(group) + 1
                number = f"{RESTART_AGENTS}.{part}"
            else:
                number = str(_NUMBERS_IN_PLAN.get(group[0].kind, RESTART_AGENTS))
            self._add(number, group)
        if "put data back" not in self.numbers:
            self.lines.append(numbered(PUT_BACK, "Skip this step: no job waits for sticky data."))

    def _add_last_step_of_plan(self, repair: OperatorStep) -> None:
        text = f"Restart the remaining jobs. {remedy('same_repair_after_restart')}".strip()
        self._add(str(RESTART_JOBS), [repair._replace(text=text)])
        self.next = RESTART_JOBS + 1

    def _add(self, number: str, group: _Group) -> None:
        step = group[0]
        self.numbers.setdefault(step.kind, number)
        match step.kind:
            case "caveat":
                self._show(Line(step.text, "warning"))
            case "save data":
                reminder = Line(f"If you have skipped step {SAVE}, save the sticky data NOW:", "warning")
                self._show(reminder, self._session.sticky_script.command("save"))
            case "put data back" if not step.command:
                put_back = self._session.sticky_script.command("put-back")
                self._show(numbered(number, "Put the saved data back:"), put_back)
            case "unpack":
                disks = counted(len(group), "saved disk")
                nodes = listed(sorted({each.node for each in group}), MAX_LISTED)
                blocks = node_blocks(NodeCommand(each.node, each.command) for each in group)
                self._show_with_long_commands(number, f"Unpack {disks} on {nodes}.", blocks)
            case "other" if len(step.command) > MAX_COMMAND:
                self._show_with_long_commands(number, step.text, [step.command])
            case _:
                self._show(numbered(number, step.text), step.command)

    def _show(self, line: Line, command: str = "") -> None:
        self.lines.append(line)
        if command:
            self.lines.append(Line(command, "command"))

    def _show_with_long_commands(self, number: str, text: str, commands: Iterable[str]) -> None:
        """Add a step whose commands stand apart from the list, under a caption."""
        title = f"Step {number}"
        self.lines.append(numbered(number, f'{text} Paste the commands that are marked "{title}".'))
        self.commands += ["", caption(title), *commands]


def _is_part_of_agent_step(step: OperatorStep) -> bool:
    return step.kind not in _UNNUMBERED and step.kind not in _NUMBERS_IN_PLAN


def _grouped(steps: Sequence[OperatorStep]) -> Iterator[_Group]:
    """Yield the steps that share a number: all that unpack a disk, and each other one alone."""
    for kind, of_kind in groupby(steps, key=lambda step: step.kind):
        if kind == "unpack":
            yield list(of_kind)
        else:
            yield from ([step] for step in of_kind)


def _first_number(session: RestoreSession, checked: CheckResult, steps: Sequence[OperatorStep]) -> int:
    """Return where the list goes on. A repair ends the previous list, and a mere check repeats it."""
    if not session.has_new_servers:
        after_plan = _after_plan_on_old_servers(session)
    elif client_status.need_restart(checked) or _repairs_right_after_put_back(steps):
        return RESTART_AGENTS  # The steps of the plan are still to do.
    else:
        after_plan = RESTART_AGENTS
    earlier = session.done_since_upload(JournalStep.END)
    if not earlier:
        return after_plan
    previous_outcome = earlier[-1].details
    if checked.repair is None:
        return previous_outcome.get("first_step", after_plan)
    return previous_outcome.get("next_step", after_plan)


def _repairs_right_after_put_back(steps: Sequence[OperatorStep]) -> bool:
    """Whether the order is that of the plan, whose numbers don't fit an agent restart after the data is back."""
    kinds = [step.kind for step in steps]
    return ("put data back", "repair") in pairwise(kinds)


def _after_plan_on_old_servers(session: RestoreSession) -> int:
    plan = session.run.plan
    if session.is_rollback:  # Its screen is not stored.
        return 1 if session.disk_record is None else AFTER_SAVED_DISKS
    if not any(job.disks for job in plan.jobs):
        return 1
    return AFTER_TAR_COMMANDS if has_tar_commands(plan) else AFTER_SAVED_DISKS
