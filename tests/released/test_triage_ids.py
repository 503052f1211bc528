"""Scripts that filter triage findings on the rule IDs of a release still find them, in `Checks`."""

from __future__ import annotations

import json

import pytest
from snapkit.analysis.triage import load_rules

import snapkit
from snapkit.snapshot.edit import Edits, edited
from tests.support.shells import quoted

from ..cli import run
from ..conftest import DATA, ROOT

WEEK = [DATA / f"v2.0.5/{day}.snap" for day in ("monday", "tuesday", "wednesday", "thursday", "friday")]
BREAK_IN = {
    "jobs/default/metrics-agent": {"triage.job-by-new-token", "triage.job-mines"},  # by 0.1.0-2, and by 0.1.0-3
    "acl_policies/anonymous": {"triage.anonymous-may-write"},
}
TOKEN = "acl_tokens/b11d19dc-ef33-7f21-5ff8-f259fc98a764"


@pytest.mark.parametrize(
    ("files", "released"),
    [
        (WEEK[1:3], BREAK_IN | {TOKEN: {"triage.management-token"}}),
        (WEEK, BREAK_IN | {TOKEN: {"triage.management-token-came-and-went"}}),
        (
            [DATA / "who-did-it/monday.snap", DATA / "who-did-it/friday.snap"],
            {
                "variables/shop/payments/psp": {"triage.variable-slightly-changed"},
                "acl_policies/anonymous": {"triage.rights-written-again"},
            },
        ),
    ],
)
def test_the_ids_of_released_errors_and_warnings_are_reported(files, released):
    findings = json.loads(run("triage", *files, "--json").out)
    assert all(finding["Check"] in finding["Checks"] for finding in findings)
    for place, ids in released.items():
        assert ids <= {id_ for finding in findings if finding["Place"] == place for id_ in finding["Checks"]}, place


def test_a_replaced_rule_keeps_its_id():
    with snapkit.open(WEEK[0]) as monday, snapkit.open(WEEK[1]) as tuesday:
        index = tuesday.meta.index
        wide = {"Name": "wide", "Rules": 'namespace "*" { policy = "write" }', "CreateIndex": index}
        edits = Edits()
        edits.put("acl_policies", wide | {"ModifyIndex": index})
        with snapkit.open(b"".join(edited(tuesday, edits=edits))) as later:
            findings = snapkit.triage(monday, later).findings.set_index("Place")
    assert "triage.policy-new-and-wide" in findings.loc["acl_policies/wide", "Checks"]


def test_a_custom_rule_gets_the_first_and_the_last_snapshot():
    [finding, *_] = snapkit.triage(*WEEK, rules=load_rules(ROOT / "tests/released/0.1.0-2/stored/rules")).finding_list
    assert finding.advice.endswith(f" {quoted(WEEK[0])} {quoted(WEEK[-1])}")
