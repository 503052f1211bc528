"""The states of a job, and `JobHealth`, which holds a state with its reasons."""

from __future__ import annotations

from typing import NamedTuple

from snapkit._internal.display.theme import tone_of
from snapkit.analysis.health.faults import Fault
from snapkit.analysis.health.reason_text import reason
from snapkit.errors import as_sentence

#: The states of a job, the worst first.
STATES = (
    *("failed", "degraded", "recovering", "unknown", "waiting"),  # these need attention
    *("deploying", "healthy", "scheduled", "finished", "scaled down", "stopped"),
)
NOT_FINE = STATES[:5]


class JobHealth(NamedTuple):
    state: str  # one of `STATES`, such as `degraded`
    why: str  # the reason, with the main fact first
    proof: tuple[str, ...] = ()  # the supporting records, such as `allocs/8f3c12ab-…`
    type: str = ""  # service, batch, system or sysbatch
    parent: str = ""  # the ID of its periodic or parameterized parent job, or ""
    #: Whether its current version does its work. None: the snapshot can't tell, for example during a deployment.
    works: bool | None = False
    faults: tuple[Fault, ...] = ()  # why it does not work, the worst first
    notes: tuple[Fault, ...] = ()  # restarts, rollbacks and spare groups, which a job that works can have, too
    missing: float = 0  # the share of its desired allocations that does not work
    is_down: bool = False  # whether it should run all the time, and no allocation does
    awaits_promotion: bool = False  # whether all its allocations run, and only healthy canaries have the new version
    sentences: tuple[str, ...] = ()  # `why` with the details of its faults. Empty: `why` can be read as a sentence
    is_run: bool = False  # whether it is a child job without a schedule of its own

    @property
    def label(self) -> str:
        """The word that people see, such as `down`. Programs read `state`."""
        return tone_of(self.state, self.is_down)[1]

    @property
    def description(self) -> tuple[str, ...]:
        """The reason and the detail of the worst fault, in whole sentences."""
        if self.sentences:
            return self.sentences
        if self.faults and self.faults[0].summary == self.why:
            return self.faults[0].sentences
        details = [fault.detail for fault in self.faults[:1] if fault.detail]
        return as_sentence(self.why), *details

    @property
    def is_critical(self) -> bool:
        """Whether it is shown in red, and raises an alert."""
        return self.is_down or self.state == "failed"

    @property
    def detail(self) -> str:
        """The reason in full sentences, or "" if `why` says everything."""
        return " ".join(dict.fromkeys(fault.detail for fault in self.faults if fault.detail))

    @property
    def note(self) -> str:
        """The notes in full sentences, or ""."""
        return " ".join(note.detail for note in self.notes)

    def with_notes(self, notes: tuple[Fault, ...]) -> JobHealth:
        """Return it with notes, which its reason mentions. They have their own sentences."""
        if not notes:
            return self
        why = reason(self.why, *(note.summary for note in notes))
        return self._replace(why=why, notes=notes, sentences=self.description)


def state_word(state: str) -> str:
    """Return a state for a sentence. A job can be `recovering` forever, although that sounds like progress."""
    return "failing" if state == "recovering" else state
