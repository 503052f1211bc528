"""What triage says about tokens: their namesakes, their uses, and their other actions."""

from __future__ import annotations

import re

import pytest

import snapkit
from tests.investigate.triage.builders import MINER, gone, job, secret_of, snapshots, token, variable

OLD, NEW = token("old", Name="admin"), token("new", Name="admin")


@pytest.mark.parametrize(
    ("steps", "is_twin"),
    [
        ((OLD, NEW), True),
        ((OLD, NEW, gone(OLD)), True),
        ((OLD, [NEW, gone(OLD)]), False),
        ((OLD, gone(OLD), NEW), False),
    ],
)
def test_a_token_has_a_namesake_only_if_a_snapshot_has_both(steps, is_twin):
    [finding] = [each for each in snapkit.triage(*snapshots(*steps)).finding_list if each.place == "acl_tokens/new"]
    assert ("triage.management-token-twin" in finding.checks) == is_twin
    assert ("the same name" in finding.what) == is_twin


def test_a_use_names_the_one_of_several_exposed_tokens_that_was_used():
    stored = variable(first=secret_of("used"), second=secret_of("unused"))
    files = snapshots([token("used"), token("unused")], stored, job(sh=MINER, by="used"))
    [exposure] = [each for each in snapkit.triage(*files).finding_list if each.is_exposure]
    assert re.findall(r"(?m)^(.*) was used on (\w+ \S+)", exposure.what) == [('Token "used"', "job default/web")]


@pytest.mark.parametrize(("count", "unlisted"), [(5, []), (8, ["3"])])
def test_a_shortened_list_of_a_token_s_other_actions_counts_the_rest(count, unlisted):
    others = [job(name, by="intern") for name in "abcdefgh"[:count]]
    files = snapshots(token("intern", "deploy"), [job(sh=MINER, by="intern"), *others])
    for text in (snapkit.triage(*files).to_text(details=False), snapkit.handout(*files).to_html()):
        assert re.findall(r"Not listed here: (\d+) more related", text) == unlisted
