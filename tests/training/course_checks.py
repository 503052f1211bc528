"""The folder of the course's solutions, and a listener for the results of their checks."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from snapkit.training.tutor import Exercise, Reply

SOLUTIONS = Path(__file__).parent / "solutions"


@contextmanager
def listening() -> Iterator[dict[str, Reply]]:
    """Yield the results of all checks by question, and then stop the clusters of the exercises."""
    told: dict[str, Reply] = {}
    made: list[Exercise] = []
    check, begin = Exercise.check, Exercise.__init__

    def heard(self: Exercise, question: str, answer: Any = ...) -> Reply:
        told[question] = check(self, question, answer)
        return told[question]

    def noted(self: Exercise, *args: Any) -> None:
        made.append(self)
        begin(self, *args)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Exercise, "check", heard)
        patch.setattr(Exercise, "__init__", noted)
        try:
            yield told
        finally:
            for exercise in made:
                getattr(exercise, "stop", lambda: None)()
