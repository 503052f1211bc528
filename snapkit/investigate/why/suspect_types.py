"""The form of a change that can explain an outage, and its rank."""

from __future__ import annotations

from collections.abc import Iterable
from enum import IntEnum, auto
from typing import NamedTuple

from snapkit._internal.display.shell import shell_line
from snapkit._internal.display.text import capitalized
from snapkit._internal.model.jobs import JobKey
from snapkit.analysis.actions import Action

PIPE = "|"  # as the first word of a command: it reads the output of the previous one


class Rank(IntEnum):
    """How well a change explains an outage, the best first."""

    PROVEN = auto()  # Nomad reports that the job lacks what this change took away
    FITS = auto()  # it took away something that the job uses, but Nomad does not report that
    NEW_VERSION = auto()  # the job failed with this version, which is no routine release
    UNUSUAL = auto()  # it changed something that the job uses, and that rarely changes
    ROUTINE = auto()  # a routine release or rotation, with which the job has not worked
    WEAK = auto()  # the job worked for a while after it, or a better explanation exists
    LATE = auto()  # it came after the outage began, and also has to be undone
    TRIGGER = auto()  # it made the job start anew

    @property
    def role(self) -> str:
        roles = {Rank.PROVEN: "cause", Rank.LATE: "further obstacle", Rank.TRIGGER: "trigger"}
        return roles.get(self, "likely cause")


class NextStep(NamedTuple):
    """What the reader can do next."""

    text: str
    command: tuple[str, ...] = ()
    then: tuple[tuple[str, ...], ...] = ()  # the commands that follow if it succeeds
    restores: JobKey | None = None  # the job that it reverts or recovers, to a version that is not malicious
    script: str = ""  # in place of `command`: a quoted line that needs the syntax of a shell

    @property
    def command_line(self) -> str:
        """The commands as one line for a shell."""
        line = self.script or shell_line(self.command)
        for words in self.then:
            line += f" | {shell_line(words[1:])}" if words[0] == PIPE else f" && {shell_line(words)}"
        return line


class SuspectChange(NamedTuple):
    """A change that can explain an outage."""

    action: Action
    rank: Rank
    links: list[str]  # whole sentences that lead from the job to the changed object, and name both
    fields: tuple[str, ...] = ()  # the paths of the changed fields that matter. The summary starts with them
    step: NextStep | None = None  # None: undo the action
    difference: str = ""  # a few words, if they say it better than the first of `fields`
    reason: str = ""  # a clause after `because`, if it explains the outage better than the action alone
    has_exact_time: bool = True  # False: the action's time may be that of a later write

    def because(self, reason: str) -> SuspectChange:
        """Return the suspect with a reason, which is also its last link."""
        return self._replace(links=[*self.links, sentence(reason)], reason=reason)

    def at_best(self, rank: Rank) -> SuspectChange:
        """Return the suspect with a rank that is no better than this one."""
        return self._replace(rank=max(self.rank, rank))


def sentence(clause: str) -> str:
    """Return a clause as a sentence. It must not begin with a name."""
    return f"{capitalized(clause)}."


def ranked(suspects: Iterable[SuspectChange]) -> list[SuspectChange]:
    """Return each action once, with its best rank. Suspects of one rank keep their order."""
    best: dict[Action, SuspectChange] = {}
    for suspect in sorted(suspects, key=lambda each: each.rank):
        best.setdefault(suspect.action, suspect)
    return list(best.values())
