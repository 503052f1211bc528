"""Numbers the steps of an outcome. Long commands go into a file.

The list continues the plan's, whose steps it calls done only as far as snapkit has read that. After the plan's last
step, a list begins at 1.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby, pairwise
from typing import TypeAlias

from snapkit._internal.display.text import counted, listed
from snapkit._internal.remedies import remedy
from snapkit.restore.clients.job_watch_result import OperatorStep, StepKind
from snapkit.restore.journal_steps import JournalStep
from snapkit.restore.screens import plan_progress
from snapkit.restore.screens.lines import Line
from snapkit.restore.screens.plan_steps import RESTART_AGENTS, RESTORE, numbered
from snapkit.restore.sticky_disks.disk_commands import NodeCommand, caption, node_blocks
from snapkit.restore.upload.after import clients_out_of_sync
from snapkit.restore.upload.check_result import CheckResult
from snapkit.restore.upload.session import RestoreSession

MAX_COMMAND = 200  # characters on the screen
MAX_LISTED = 10  # nodes in a step
_UNNUMBERED = ("save data", "caveat")
_AFTER_AGENTS = ("put data back", "repair")

_Group: TypeAlias = Sequence[OperatorStep]  # steps that share a number


class StepList:
    """The steps of one outcome. They have the plan's numbers until its last step has run, and then begin at 1.

    Attributes:
        earlier: What is known of the plan's steps before the first open one.
        lines: The list on the screen, from its first open step.
        commands: The lines for the file.
        numbers: The number of the first step of each kind, such as `3` or `3.1`.
        first: The number that follows the upload if the list continues the plan, and otherwise 1.
        purged_nodes: The IDs of the nodes that a step purges.
    """

    def __init__(self, session: RestoreSession, checked: CheckResult, steps: Sequence[OperatorStep]) -> None:
        self._session = session
        self.earlier: list[Line] = []
        self.lines: list[Line] = []
        self.commands: list[str] = []
        self.numbers: dict[StepKind, str] = {}
        self.first = self._next = 1
        has_purge = any(step.kind == "purge nodes" for step in steps)
        self.purged_nodes = set(clients_out_of_sync.replaced_clients(session, checked)) if has_purge else set()
        groups = list(_group_steps(steps))
        if _continues_plan(session, checked, steps):
            self.first = RESTORE + 1
            groups = self._add_steps_of_plan(checked, groups)
        for group in _join_put_back(groups):
            self._add(str(self._next), group)
            if group[0].kind not in _UNNUMBERED:
                self._next += 1

    def _add_steps_of_plan(self, checked: CheckResult, groups: list[_Group]) -> list[_Group]:
        """Add the steps that need more than the next number, and return the others."""
        session = self._session
        if about_save := plan_progress.about_save(session, checked):
            self._add_progress(about_save)
            self._add_progress(plan_progress.about_upload(session))
        self._next = RESTORE + 1
        if groups[0][0].kind == "renew identities":  # It completes the upload, and so shifts no number of the plan.
            self._add(f"{RESTORE}.1", groups[0])
            groups = groups[1:]
        kinds = [group[0].kind for group in groups]
        if session.has_new_servers:
            last = kinds.index("repair")
            same_repair = remedy("same_repair_after_restart" if last else "same_repair")
            groups[last] = [groups[last][0]._replace(text=f"Restart the remaining jobs. {same_repair}".strip())]
            end = next(position for position, kind in enumerate(kinds) if kind in _AFTER_AGENTS)
            self._add_agent_step(checked, groups[:end])
            groups = groups[end:]
        plans_put_back = session.has_new_servers and plan_progress.plans_sticky_disks(session)
        if "put data back" not in kinds and (checked.arrivals or plans_put_back):
            # The plan has one step for the data and the jobs.
            (self.lines or self.earlier).append(Line(plan_progress.about_put_back(checked), "item"))
        return groups

    def _add_agent_step(self, checked: CheckResult, groups: Sequence[_Group]) -> None:
        """Add the step that restarts the agents on new servers. A step that the plan lacks is a part of it."""
        parts = [group for group in groups if group[0].kind not in _UNNUMBERED]
        if not parts:
            self._add_progress(plan_progress.about_agents(self._session, checked))
        for group in groups:
            if len(parts) > 1 and group in parts:
                self._add(f"{RESTART_AGENTS}.{parts.index(group) + 1}", group)
            else:
                self._add(str(RESTART_AGENTS), group)
        self._next = RESTART_AGENTS + 1

    def _add_progress(self, text: str) -> None:
        """Add a step of the plan that asks for nothing now."""
        lines = self.lines or self.earlier
        lines.append(numbered(self._next, text))
        self._next += 1

    def _add(self, number: str, group: _Group) -> None:
        step = group[0]
        for each in group:
            self.numbers.setdefault(each.kind, number)
        match step.kind:
            case "caveat":
                self._show(Line(step.text, "warning"))
            case "save data":
                reminder = Line("If you have not saved the sticky data, save it NOW:", "warning")
                self._show(reminder, self._session.sticky_script.command("save"))
            case "put data back":
                self._show_put_back(number, *group)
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

    def _show_put_back(self, number: str, step: OperatorStep, repair: OperatorStep | None = None) -> None:
        """Add the step for the saved data, with the repair that follows it. In a shell, they are one command."""
        text = step.text if step.command else "Put the saved data back."
        command = step.command or self._session.sticky_script.command("put-back")
        then = f"Then {repair.text[0].lower()}{repair.text[1:]}" if repair else ""
        # Without a list of saved disks, the script can fail although the jobs can be restarted.
        if repair and step.command and not remedy("same_repair"):
            self._show(numbered(number, f"{text} {then}"), f"{command} && {repair.command}")
            return
        self._show(numbered(number, text), command)
        if repair:
            self._show(Line(then, "item"), repair.command)

    def _show_with_long_commands(self, number: str, text: str, commands: Iterable[str]) -> None:
        """Add a step whose commands stand apart from the list, under a caption."""
        title = f"Step {number}"
        self.lines.append(numbered(number, f'{text} Paste the commands that are marked "{title}".'))
        self.commands += ["", caption(title), *commands]


def _group_steps(steps: Sequence[OperatorStep]) -> Iterator[_Group]:
    """Yield the steps that share a number: all that unpack a disk, and each other one alone."""
    for kind, of_kind in groupby(steps, key=lambda step: step.kind):
        if kind == "unpack":
            yield list(of_kind)
        else:
            yield from ([step] for step in of_kind)


def _join_put_back(groups: Sequence[_Group]) -> list[_Group]:
    """Give a repair the number of the step that puts the data back, if nothing comes between them."""
    joined: list[_Group] = []
    for group in groups:
        if joined and (joined[-1][-1].kind, group[0].kind) == ("put data back", "repair"):
            group = [*joined.pop(), *group]
        joined.append(group)
    return joined


def _continues_plan(session: RestoreSession, checked: CheckResult, steps: Sequence[OperatorStep]) -> bool:
    """Whether steps of the plan are still to do. A repair ends that list, and a mere check repeats it."""
    kinds = [step.kind for step in steps]
    if "repair" not in kinds:
        return False
    if not session.has_new_servers and not plan_progress.saved_disks(session):
        return False
    if session.has_new_servers and clients_out_of_sync.need_restart(checked):
        return True
    ends = session.done_since_upload(JournalStep.END)
    earlier = [end.details["first_step"] for end in ends if "first_step" in end.details]
    if not earlier or ("put data back", "repair") in pairwise(kinds):
        return True
    return checked.repair is None and earlier[-1] == RESTORE + 1
