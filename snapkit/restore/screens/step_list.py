"""Numbers the steps of an outcome, after those of the plan and of earlier outcomes. Long commands go into a file."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import groupby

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
        if session.has_new_servers and self.first == RESTART_AGENTS and "repair" in kinds:
            end = kinds.index("repair")
            self._add_planned(groups[:end], groups[end][0])
            groups = groups[end + 1 :]
        for group in groups:
            self._add(str(self.next), group)
            if group[0].kind not in _UNNUMBERED:
                self.next += 1

    def _add_planned(self, groups: Sequence[Sequence[OperatorStep]], repair: OperatorStep) -> None:
        """Add the plan's steps on new servers. Whatever else the clients need is a part of their step."""
        fixed: dict[StepKind, int] = {"repair first": RESTORE, "put data back": PUT_BACK}
        parts = [group for group in groups if group[0].kind not in (*_UNNUMBERED, *fixed)]
        if not parts:
            self.lines.append(numbered(RESTART_AGENTS, "Skip this step: no agent needs a restart now."))
        for group in groups:
            number = str(fixed.get(group[0].kind, RESTART_AGENTS))
            if len(parts) > 1 and group in parts:
                number += f".{parts.index(group) + 1}"
            self._add(number, group)
        if "put data back" not in self.numbers:
            self.lines.append(numbered(PUT_BACK, "Skip this step: no job waits for sticky data."))
        text = f"Restart the remaining jobs. {remedy('same_repair_after_restart')}".strip()
        self._add(str(RESTART_JOBS), [repair._replace(text=text)])
        self.next = RESTART_JOBS + 1

    def _add(self, number: str, group: Sequence[OperatorStep]) -> None:
        step = group[0]
        self.numbers.setdefault(step.kind, number)
        if step.kind == "save data":
            self.lines += [
                Line(f"If you have skipped step {SAVE}, save the sticky data NOW:", "warning"),
                Line(self._session.sticky_script.command("save"), "command"),
            ]
        elif step.kind == "caveat":
            self.lines.append(Line(step.text, "warning"))
        elif step.kind == "put data back" and not step.command:
            command = self._session.sticky_script.command("put-back")
            self.lines += [numbered(number, "Put the saved data back:"), Line(command, "command")]
        elif step.kind == "unpack":
            nodes = listed(sorted({each.node for each in group}), MAX_LISTED)
            blocks = node_blocks(NodeCommand(each.node, each.command) for each in group)
            self.commands += ["", caption(f"Step {number}"), *blocks]
            disks = counted(len(group), "saved disk")
            self.lines.append(numbered(number, f"Unpack {disks} on {nodes}: step {number} of the commands."))
        elif len(step.command) > MAX_COMMAND and step.kind == "other":
            self.commands += ["", caption(f"Step {number}"), step.command]
            self.lines.append(numbered(number, f"{step.text} Paste step {number} of the commands."))
        else:
            self.lines.append(numbered(number, step.text))
            if step.command:
                self.lines.append(Line(step.command, "command"))


def _grouped(steps: Sequence[OperatorStep]) -> Iterator[list[OperatorStep]]:
    """Yield the steps that share a number: all that unpack a disk, and each other one alone."""
    for kind, of_kind in groupby(steps, key=lambda step: step.kind):
        if kind == "unpack":
            yield list(of_kind)
        else:
            yield from ([step] for step in of_kind)


def _first_number(session: RestoreSession, checked: CheckResult, steps: Sequence[OperatorStep]) -> int:
    """Return where the list goes on. A repair ends the previous list, and a mere check repeats it."""
    if session.has_new_servers:
        kinds = [step.kind for step in steps]
        # The plan's numbers don't fit a list that restarts agents after the data is back.
        repeats_plan = "put data back" in kinds and kinds[kinds.index("put data back") + 1] == "repair"
        if client_status.need_restart(checked) or repeats_plan:
            return RESTART_AGENTS
        after_plan = RESTART_AGENTS
    else:
        after_plan = _after_plan_on_old_servers(session)
    earlier = session.done_since_upload(JournalStep.END)
    if not earlier:
        return after_plan
    if checked.repair is None:
        return earlier[-1].details.get("first_step", after_plan)
    return earlier[-1].details.get("next_step", after_plan)


def _after_plan_on_old_servers(session: RestoreSession) -> int:
    plan = session.run.plan
    if session.is_rollback:  # Its screen is not stored.
        return 1 if session.disk_record is None else AFTER_SAVED_DISKS
    if not any(job.disks for job in plan.jobs):
        return 1
    return AFTER_TAR_COMMANDS if has_tar_commands(plan) else AFTER_SAVED_DISKS
