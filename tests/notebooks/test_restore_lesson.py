"""The lesson of notebook 4."""

import re

import pytest

from ..conftest import ROOT
from .conftest import run

pytestmark = pytest.mark.filterwarnings("ignore:.*virtualenv")


def test_the_lesson_shows_that_only_a_restore_deletes_a_newer_job(shell, monkeypatch):
    monkeypatch.chdir(ROOT / "notebooks")
    text = run(shell, "04-restore", {})
    assert shell.user_ns["outcome"].ok
    assert re.findall(r"\\n +blog +2 +(\d)", text) == ["1", "3"]
    assert re.findall(r"analytics +0 +(<NA>|\d)", text) == ["<NA>", "0"]
    assert not list(shell.user_ns["journal"].parent.iterdir())
