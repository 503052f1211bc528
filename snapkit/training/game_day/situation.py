"""What a practice cluster reports, in the form of a runbook's verdict."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from snapkit._internal.display.text import counted
from snapkit.runbooks.verdict import Detail, Table, Verdict


@dataclass(frozen=True, slots=True, repr=False, kw_only=True)
class Situation(Verdict):
    """What a practice cluster reports. It is true if it has no problems."""

    heading: str  #: Such as ALERT, DONE, NOT REPAIRED or REPAIRED
    problems: tuple[str, ...] = ()
    seconds: float = 0.0  #: The time from the disaster to the check, or to the first check that passed
    hints: tuple[str, ...] = ()  #: Of an alert. Each gives more away. A notebook folds them, and the text omits them

    @property
    def label(self) -> str:
        """The heading."""
        return self.heading

    @property
    def ok(self) -> bool:
        """Whether the cluster works."""
        return not self.problems


def done(text: str, *details: Detail) -> Situation:
    """Report work on a machine."""
    return Situation("ok", text, details, heading="DONE")


def checked(results: Mapping[str, Sequence[str]], *, collapsed: bool = False) -> Situation:
    """Report the problems of each check."""
    problems = tuple(problem for found in results.values() for problem in found)
    rows = [(title, "failed" if found else "ok", " ".join(found)) for title, found in results.items()]
    table = Table("Checks", ("Check", "Verdict", "Problem"), rows, collapsed)
    if problems:
        return Situation("failed", problems[0], (table,), heading="BROKEN", problems=problems)
    return Situation("ok", "The cluster works.", (table,), heading="READY")


def checked_repair(
    results: Mapping[str, Sequence[str]], seconds: float, solution: str, losses: Sequence[str] = ()
) -> Situation:
    """Report a check after a disaster. Only one that has passed shows the solution, and unfolds its checks."""
    situation = replace(checked(results, collapsed=any(results.values())), seconds=seconds)
    minutes, rest = divmod(round(seconds), 60)
    when = f"{minutes} min {rest} s after the alert"
    if situation.problems:
        return replace(
            situation, heading="NOT REPAIRED", text=f"{counted(len(situation.problems), 'problem')}, {when}."
        )
    details = (*situation.details, solution)
    text = f"The cluster works again, {when}."
    if losses:
        text += f" It has lost what no backup had: {', '.join(losses)}."
    return replace(situation, heading="REPAIRED", text=text, details=details)
