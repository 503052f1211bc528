"""An object that is created again does not hide the stop or the removal of the one that the first snapshot had."""

import pytest

import snapkit
from snapkit.investigate.triage.rule_files import load_rules
from tests.investigate.triage.builders import gone, job, snapshots, variable

WATCHER = job("audit-shipper")
KEY = variable("backup/key", key="a")
RULE = """
title = "A job is new"
level = "note"
when = "Key = 'default/web' and IsNew = true"
why = "Nobody has reviewed it."
innocent = "A new project."
next = "snapkit show {file} jobs {key}"
"""


def checks(*steps):
    found = snapkit.triage(*snapshots(*steps))
    return {check.removeprefix("triage.") for finding in found.finding_list for check in finding.checks}


@pytest.mark.parametrize(
    ("check", "first", "ending"),
    [
        ("job-stopped", job(), [job(Stop=True), gone(job())]),
        ("object-removed", job(), [gone(job())]),
        ("watcher-stopped", WATCHER, [job("audit-shipper", Stop=True), gone(WATCHER)]),
        ("recovery-removed", KEY, [gone(KEY)]),
    ],
)
def test_the_end_of_an_old_object_is_flagged_although_it_is_back(check, first, ending):
    assert check in checks(first, *ending, first)
    assert check not in checks([], first, *ending, first)


def test_a_rule_of_a_user_sees_which_object_is_new(tmp_path):
    (tmp_path / "new.toml").write_text(RULE)
    series = snapshots(job(), job(Priority=60), gone(job()), job(Priority=70), job(Priority=80))
    [finding] = snapkit.triage(*series, rules=load_rules(tmp_path)).finding_list
    assert [action.version for action in finding.actions] == [0, 1]
    assert finding.start.snapshot == 3
