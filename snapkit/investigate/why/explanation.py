"""The result of `why()`, as text, HTML, JSON and a table."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from itertools import groupby
from typing import TYPE_CHECKING, Any, NamedTuple

from snapkit._internal.display import html
from snapkit._internal.display.dates import format_time
from snapkit._internal.display.incident_picture import Axis, Column, Mark, State, short_job_name
from snapkit._internal.display.text import counted
from snapkit._internal.display.theme import tone_of
from snapkit._internal.time_units import SECOND
from snapkit.analysis.health.job_states import state_word
from snapkit.errors import as_sentence
from snapkit.investigate.why.survey import Survey

if TYPE_CHECKING:
    import pandas as pd

#: A state -> what a sentence says of the job, unless that is `is STATE`.
_PREDICATES = {
    "absent": "does not exist",
    "failed": "has failed",
    "finished": "has finished",
    "unknown": "is in an unknown state",
}


# Programs unpack moments and changes. So later facts are attributes beside the tuple, as in `os.stat_result`.


class _MomentFields(NamedTuple):
    source: str
    time: datetime
    state: str  # as in `health()`, or `absent`
    why: str


class Moment(_MomentFields):
    """The health of the job in one snapshot."""

    is_down: bool = False  # as the column Down of `health()`


class _ChangeFields(NamedTuple):
    role: str  # `cause`, `likely cause`, `further obstacle` or `trigger`
    link: str  # how the job depends on the object
    when: str
    token: str
    summary: str
    snapshot: int  # the position of the first snapshot that has it
    place: str = ""  # the path of its object for `history()`, such as `jobs/shop/web`; empty if it has none


class Change(_ChangeFields):
    """A change that can explain the outage. The tuple has its texts, and the other attributes have their parts."""

    verb: str = ""  # as the column Action of `actions()`
    object: str = ""  # such as `policy db`
    headline: str = ""  # both as a clause: `policy db was changed`
    difference: str = ""  # such as `MemoryMB 256 → 16`; empty if there is no short one
    earliest: datetime | None = None  # to the second; None if it is unknown
    latest: datetime | None = None  # equal to `earliest` if the time is exact
    token_name: str = ""  # empty unless Nomad recorded the token
    by_nomad: bool = False  # whether Nomad itself made the change
    raft_index: int = 0  # of the write, or the highest possible one


@dataclass(frozen=True, repr=False)
class Explanation:
    """Why a job is down: when it last worked, what is wrong now, and the changes that can explain it."""

    job: str  # `namespace/ID`
    works: bool | None  # in the last snapshot. None: it can't tell
    moments: Sequence[Moment]  # oldest first
    last_worked: Moment | None
    changes: Sequence[Change]  # the most likely first
    left_out: int  # the number of further changes
    notes: Sequence[str]
    _actions: Callable[[], pd.DataFrame] = field(compare=False)  # on demand, because pandas takes long to import
    first_failed: Moment | None = None
    evidence: str = ""  # what Nomad recorded of the fault
    advice: str = ""  # the next step, without its command; empty if there is nothing to do
    command: str = ""  # the command of the next step, as one line for a shell; empty if it has none
    caveats: Sequence[str] = ()  # the notes without the next step
    needs_attention: bool = False  # whether it does not work, or a change can explain an outage
    is_new: bool = False  # whether it was registered after the first snapshot, and none shows it working
    diagnosis: str = ""  # the most likely cause if it is no change, such as `node a was restarted at …`
    start_obstacle: str = ""  # why it would not start again, although it runs
    survey: Survey | None = None  # the jobs that need attention, if the caller named no job

    @property
    def cause(self) -> Change | None:
        """The first change that is a cause or a likely cause, unless `diagnosis` is more likely."""
        if self.diagnosis:
            return None
        return next((change for change in self.changes if change.role in ("cause", "likely cause")), None)

    @property
    def answer(self) -> str:
        """The state of the job, and its most likely cause."""
        return f"Job {self.job} {self._verdict()}"

    def _verdict(self) -> str:
        """Return the answer without its subject."""
        now, cause = self.moments[-1], self.cause
        state = "is down" if now.is_down else _PREDICATES.get(now.state, f"is {state_word(now.state)}")
        if self.works and now.state == "deploying":
            return "works, and its canary awaits a promotion."
        if self.diagnosis == now.why != "":
            return f"{state}: {self.diagnosis}."
        if self.diagnosis:
            return f"{state}, probably because {self.diagnosis}."
        if cause is None and self.works is not False and self.start_obstacle:
            return f"{state}, but would not start again."
        if cause is None:
            return self._without_cause(state) if self.works is False else f"{state}."
        reason = f"{cause.headline} ({cause.difference})" if cause.difference else cause.headline
        if cause.place == f"jobs/{self.job}" and cause.verb in ("stopped", "purged"):  # there is no doubt about these
            return f"{state}: somebody {cause.verb} it."
        if self.works is not False:
            return f"{state}. A change needs attention: {reason}."
        return f"{state}, {'because' if cause.role == 'cause' else 'probably because'} {reason}."

    def _without_cause(self, state: str) -> str:
        """Return the answer for a job that does not work, if no change is a cause."""
        now = self.moments[-1]
        if now.state not in ("absent", "stopped"):  # their reason repeats the state
            state = f"{state}: {now.why}"
        sentence = as_sentence(state, capital=False)
        if self.is_new:
            return f"is new, and {sentence}"
        if self.last_worked is None:  # there was nothing to compare with
            return sentence
        return f"{sentence} No change in these snapshots explains it."

    @property
    def place(self) -> str:
        """The path of the first change's object for `history()`, or else that of the job."""
        return next((change.place for change in self.changes if change.place), f"jobs/{self.job}")

    def to_frame(self) -> pd.DataFrame:
        """Return the changes, the most likely first.

        Returns:
            The columns of `actions()`, and Dependency (str): the role of the change, and how the job depends on its
            object, such as `cause: it reads this variable`.
        """
        frame = self._actions()
        frame["Dependency"] = [f"{change.role}: {change.link}" for change in self.changes]
        return frame.astype({"Dependency": frame["Summary"].dtype})

    def to_json(self) -> dict[str, Any]:
        """Return the explanation as JSON values."""
        moments = []
        for moment in self.moments:
            moments.append({**moment._asdict(), "time": moment.time.isoformat(), "is_down": moment.is_down})
        values: dict[str, Any] = {
            "job": self.job,
            "works": self.works,
            "last_worked": self.last_worked and self.last_worked.source,
            "first_failed": self.first_failed and self.first_failed.source,
            "evidence": self.evidence,
            "snapshots": moments,
            "changes": json.loads(self.to_frame().to_json(orient="records", date_format="iso", date_unit="ns")),
            "left_out": self.left_out,
            "notes": list(self.notes),
            "advice": self.advice,
            "command": self.command,
            "diagnosis": self.diagnosis,
            "start_obstacle": self.start_obstacle,
        }
        if self.survey is not None:
            values["survey"] = {"summary": self.survey.summary, "jobs": [job._asdict() for job in self.survey.jobs]}
        return values

    def _facts(self) -> Iterator[tuple[str, str]]:
        now = self.moments[-1]
        yield "Now", f"{state_word(now.state)}: {now.why} ({_named(now)})"
        if self.evidence:
            yield "Evidence", self.evidence
        if self.last_worked is not now:
            yield "Last worked", _named(self.last_worked) if self.last_worked else "in none of these snapshots"
        first = self.first_failed
        if first is not None and first is not now:
            yield "First failed", f"{_named(first)} ({state_word(first.state)}: {first.why})"
        if len(self.moments) > 1:
            states = [state_word(moment.state) for moment in self.moments]
            runs = [(state, len(list(same))) for state, same in groupby(states)]
            yield "By snapshot", ", ".join(state if count == 1 else f"{state} ({count}x)" for state, count in runs)

    def _ending(self) -> list[str]:
        more = [f"{counted(self.left_out, 'less likely change')} left out."] if self.left_out else []
        return [*more, *self.notes]

    def to_text(self) -> str:
        """Return the explanation for a terminal."""
        if self.survey is None:
            lines = self._job_lines()
        elif self.survey.jobs:
            lines = [self.survey.summary, "", *self._job_lines(), *self.survey.others_lines()]
        else:
            lines = [self.survey.summary]
        return "".join(f"{html.plain_line(line)}\n" for line in lines)

    def _job_lines(self) -> list[str]:
        lines = [f"Job {self.job}"]
        for label, text in (("Answer", f"It {self._verdict()}"), *self._facts()):
            lines.append(f"{label + ':':<13} {text}")
        for number, change in enumerate(self.changes, 1):
            lines += ["", f"{number}. {change.role.upper()}: {change.summary}"]
            lines += [f"   Why:   {change.link}", f"   When:  {change.when}", f"   Token: {change.token}"]
        if ending := self._ending():
            lines += ["", *ending]
        return lines

    def __repr__(self) -> str:
        return self.to_text().rstrip("\n")

    def _repr_html_(self) -> str:
        """Return the answer, the picture, the facts, one command, and the evidence in a fold."""
        if self.survey is not None and not self.survey.jobs:
            return html.display(f"<p>{html.escaped(self.survey.summary)}</p>")
        axis = Axis([Column(moment.source, moment.time) for moment in self.moments])
        states = [State(*tone_of(moment.state, moment.is_down)) for moment in self.moments]
        changes = leading_changes(self)
        body = html.render(
            "why.html",
            why=self,
            name=short_job_name(self.job),
            verdict=self._verdict(),
            axis=axis,
            lane=axis.job_lane(states, marks_of(self)),
            changes=changes,
            others=len(self.changes) - len(changes) + self.left_out,
            evidence=self._evidence_html(),
        )
        return html.display(body + self._other_jobs_html())

    def _other_jobs_html(self) -> str:
        if self.survey is None or not self.survey.others:
            return ""
        rows = [list(map(html.escaped, other)) for other in self.survey.others]
        table = html.table(rows, ("Job", "Health", "Why"))
        return f'<details><summary class="sk-small">{self.survey.others_heading}</summary>{table}</details>'

    def _evidence_html(self) -> str:
        facts = [(html.label(label), html.escaped(text)) for label, text in (("Job", self.job), *self._facts())]
        parts = [html.table(facts)]
        rows = [
            [str(number), *map(html.escaped, (change.role, change.summary, change.link, change.when, change.token))]
            for number, change in enumerate(self.changes, 1)
        ]
        if rows:
            parts.append(html.table(rows, ("", "Role", "Change", "Why", "When (UTC)", "Token")))
        parts += [f"<p>{html.escaped(line)}</p>" for line in self._ending()]
        return "\n".join(parts)


def utc_time(nanoseconds: int) -> datetime:
    """Return a time in Unix nanoseconds, to the second."""
    return datetime.fromtimestamp(min(nanoseconds, 2**63) // SECOND, UTC)


def _named(moment: Moment) -> str:
    return f"{moment.source}, {format_time(moment.time)} UTC"


def leading_changes(explanation: Explanation) -> list[Change]:
    """Return the changes that belong to the answer: the first cause, and the triggers."""
    cause = explanation.cause
    return [change for change in explanation.changes if change is cause or change.role == "trigger"]


def marks_of(explanation: Explanation) -> list[Mark]:
    """Return the marks of the leading changes in the job's lane."""
    marks = []
    for change in leading_changes(explanation):
        marks.append(Mark(change.snapshot, f"{change.role}: {change.headline}", is_open=change.role == "trigger"))
    return marks
