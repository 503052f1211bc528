"""Reports the progress of one learner in all exercises, or of each learner in a group."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from contextlib import suppress
from datetime import datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Any

from snapkit._internal.display.dates import format_date
from snapkit._internal.display.html import escaped, page, table
from snapkit._internal.display.text import counted
from snapkit._internal.files import atomic
from snapkit._internal.parameters import as_path
from snapkit.errors import SnapshotError
from snapkit.training.exercises import PLANS
from snapkit.training.first_edition import plans_of
from snapkit.training.learner import (
    CourseFolder,
    ExerciseContent,
    Question,
    coloured,
    is_copy,
    links_html,
    now,
)

if TYPE_CHECKING:
    import pandas as pd

FIRST_EXERCISE = 2  # the one before it, on the file format, is optional
PAGE = "my-course.html"  # the learner's summary


def group(folder: str | os.PathLike[str] = "..") -> pd.DataFrame:
    """Return the progress of each learner, for a trainer. Their copies of the course must share a parent directory."""
    import pandas as pd

    rows = {}
    for course_folder in sorted(filter(Path.is_dir, as_path(folder).iterdir())):
        try:
            if is_copy(course_folder):
                rows[course_folder.name] = _progress_of(CourseFolder(course_folder, private=False))
        except (SnapshotError, OSError):  # of another account, damaged, or of a newer snapkit
            rows[course_folder.name] = dict.fromkeys(map(str, PLANS), "") | {"Stuck": "unknown: snapkit can't read it"}
    if not rows:
        raise SnapshotError(
            "This directory has no copies of the course.", str(folder), "Pass the parent directory of the copies."
        )
    return pd.DataFrame.from_dict(rows, orient="index").rename_axis("Person")


def _progress_of(course_folder: CourseFolder) -> dict[str, str]:
    """Return the number of solved questions in each exercise, and the unsolved question with the most tries."""
    row, stuck = {}, [(0, "")]  # the tries for a question, and their text, such as `2b, 5 tries`
    for number, plan in plans_of(course_folder).items():
        questions = course_folder.questions(plan)
        solved = sum(bool(question.get("solved")) for question in questions.values())
        row[f"{number}"] = f"{solved} of {len(questions)}"
        stuck += [
            (entry["tries"], f"{number}{letter}, {counted(entry['tries'], 'try')}")
            for letter, entry in questions.items()
            if entry.get("tries") and not entry.get("solved")
        ]
    return row | {"Stuck": max(stuck)[1]}


class Course:
    """The progress of a learner in all exercises."""

    def __init__(self, course_folder: CourseFolder) -> None:
        self._place = course_folder

    @property
    def table(self) -> pd.DataFrame:
        """The progress by exercise."""
        import pandas as pd

        rows = [row for _, row in self._rows()]
        numbers = dict.fromkeys(["Minutes", "Right", "Questions", "Tries", "Hints"], "Int64")
        types = {"Title": "str", **numbers, "Took": "timedelta64[s]", "State": "str"}
        return pd.DataFrame(rows, index=pd.Index(list(PLANS), name="Exercise")).astype(types)

    def _rows(self) -> Iterator[tuple[ExerciseContent, dict[str, Any]]]:
        """Yield each exercise with its row of the table."""
        return ((plan, _progress_row(plan, self._place)) for plan in plans_of(self._place).values())

    def __repr__(self) -> str:
        return str(self.table.to_string())

    def _repr_html_(self) -> str:
        rows = [
            [
                str(plan.number),
                f'<a href="{plan.notebook}">{escaped(plan.title)}</a>',
                f"about {row['Minutes']} min",
                f"{row['Right']} of {row['Questions']}",
                str(row["Hints"]),
                _format_minutes(row["Took"]),
                coloured(row["State"].replace("done", "✔ done")),
            ]
            for plan, row in self._rows()
        ]
        html = table(rows, ["", "Exercise", "Time", "Correct", "Hints", "Took", "State"])
        return html + self._place.progress_note_html() + links_html(self.save_and_link())

    def save_and_link(self) -> tuple[tuple[str, str], ...]:
        """Return the title and file of the next exercise, and of the summary page. This also writes the page."""
        plans = plans_of(self._place)
        done = [number for number, plan in plans.items() if self._place.is_solved(plan)]
        after = max(done, default=FIRST_EXERCISE)
        # First those after the last one that is done, then those that were skipped.
        left = [number for number in plans if number >= FIRST_EXERCISE and number not in done]
        later = sorted(left, key=lambda number: (number < after, number))
        links = [(f"Next: {number}. {plans[number].title}", plans[number].notebook) for number in later[:1]]
        if done and self._place.private:
            with suppress(SnapshotError, OSError):  # as on a full disk
                with atomic(self._place.folder / PAGE, overwrite=True) as file:
                    file.write(self.to_html().encode("ascii"))
                links.append(("Open your course summary", PAGE))
        return tuple(links)

    def to_html(self) -> str:
        """Return the summary page: the learner's answers, times and hints used."""
        exercises = list(self._rows())
        done = sum(row["State"] == "done" for _, row in exercises)
        finished = f"I have finished {done} of the {len(exercises)} exercises on the backups of a Nomad cluster."
        parts = [f"<p>{format_date(now())}. {finished}</p>"]
        for plan, row in exercises:
            if row["State"] == "open":
                continue
            rows = [
                _summary_row(plan.questions[letter], entry) for letter, entry in self._place.questions(plan).items()
            ]
            answered = f"{row['Right']} of {row['Questions']} answered"
            if took := _format_minutes(row["Took"]):
                answered += f", in {took}"
            parts.append(f"<h2>{plan.number}. {escaped(plan.title)}</h2><p>Goal: {escaped(plan.goal)}</p>")
            parts.append(f"<p><b>{answered}.</b></p>")
            if row["Tries"]:
                parts.append(table(rows, ["Question", "My answer", "Explanation", "Hints used"]))
            if plan.ending and row["State"] == "done":
                parts.append(f"<p>{escaped(plan.ending)}</p>")
        return page("What I found in the snapkit course", parts)


def _progress_row(plan: ExerciseContent, course_folder: CourseFolder) -> dict[str, Any]:
    """Return the progress in an exercise, as a row of `Course.table`."""
    questions = course_folder.questions(plan).values()
    solved = [question["solved"] for question in questions if question.get("solved")]
    tries, hints = (sum(question.get(name, 0) for question in questions) for name in ("tries", "hints"))
    state, took = "open", None
    if tries or hints:
        state = "begun"
    if len(solved) == len(questions):
        state = "done"
        with suppress(KeyError, TypeError, ValueError):
            begun = course_folder.progress()[plan.key]["begun"]
            took = datetime.fromisoformat(max(solved)) - datetime.fromisoformat(begun)
    return {
        "Title": plan.title,
        "Minutes": plan.minutes,
        "Right": len(solved),
        "Questions": len(questions),
        "Tries": tries,
        "Hints": hints,
        "Took": took,
        "State": state,
    }


def _format_minutes(took: timedelta | None) -> str:
    return "" if took is None else f"{took.total_seconds() / 60:.0f} min"


def _summary_row(question: Question, entry: Mapping[str, Any]) -> list[str]:
    """Return a row of the summary page."""
    answer, meaning = "not yet", ""
    if entry.get("solved"):
        answer, meaning = str(entry.get("answer") or "done"), question.right
    hints = "<br>".join(map(escaped, question.hints[: entry.get("hints", 0)]))
    return [escaped(question.title), escaped(answer), escaped(meaning), hints]
