"""The commands print what the golden files have, so that each change of wording is read in a diff."""

from difflib import unified_diff

import pytest

from tests.golden.transcripts import STORIES, record

pytestmark = pytest.mark.runs("always")


@pytest.mark.parametrize("story", STORIES, ids=lambda story: story.name)
def test_the_output_is_that_of_the_golden_file(story):
    expected = story.golden_file.read_text(encoding="utf-8").splitlines()
    printed = record(story).splitlines()
    if changes := list(unified_diff(expected, printed, story.golden_file.name, "printed now", lineterm="")):
        advice = "If you meant this change, run `python -m tests.golden`, and commit the files."
        pytest.fail("\n".join([*changes, advice]), pytrace=False)
