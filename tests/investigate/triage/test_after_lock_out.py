"""Triage and the report after a lock-out, after its way back, and after a restore that undoes it."""

from __future__ import annotations

import pytest

import snapkit
from tests.investigate.triage.builders import gone, job, policy, put, restore, snapshots, token
from tests.support.samples import GO_TIME

NAME = "lock-out 0a1b2c3d (done)"
LOCK_OUT = [token("lock", Name=NAME), gone(token("root")), gone(token("ci"))]
VARIABLES = 'namespace "default" { variables { path "db" { capabilities = ["read"] } } }'
ATTACHED = {"Name": "backup", "JobACL": {"Namespace": "default", "JobID": "backup"}}
FULL = put("acl_policies", Rules=f'{VARIABLES}\noperator {{ capabilities = ["snapshot-save"] }}', **ATTACHED)
REDUCED = put("acl_policies", Rules=VARIABLES, **ATTACHED)
LOGIN = token("login", ExpirationTime=GO_TIME)


def rule(id_, selector="admins in list.groups"):
    return put("acl_binding_rules", ID=id_, AuthMethod="sso", BindType="management", Selector=selector)


def findings(*steps):
    return snapkit.triage(*snapshots(*steps)).finding_list


def urgent(*steps):
    return {finding.place for finding in findings(*steps) if finding.severity == "error"}


@pytest.mark.parametrize("same_day", [False, True])
def test_the_way_back_is_not_urgent(same_day):
    lock_out = [*LOCK_OUT, REDUCED, gone(rule("old"))]
    way_back = [FULL, rule("new"), token("root-2", Name="root"), token("ci-2", "deploy", Name="ci")]
    days = [[*lock_out, *way_back]] if same_day else [lock_out, way_back]
    assert urgent([FULL, rule("old")], *days) == set()


def test_what_differs_from_the_first_snapshot_stays_urgent_after_a_token_with_the_name():
    way_back = [FULL, rule("new", "guests in list.groups")]
    expected = {"acl_policies/backup", "acl_binding_rules/new"}
    assert urgent([REDUCED, rule("old")], [*LOCK_OUT, gone(rule("old"))], way_back) == expected


def test_the_name_of_a_token_changes_no_severity():
    def severities(name):
        steps = [token("eve", Name=name), rule("new"), FULL, job("miner", by="eve", sh="xmrig -o stratum+tcp://a.b:1")]
        return {finding.place: finding.severity for finding in findings([], steps)}

    assert severities(NAME) == severities("eve")


@pytest.mark.parametrize(
    ("later", "is_credited"),
    [([LOGIN, gone(rule("a"))], True), ([gone(rule("a")), LOGIN], False), ([[gone(rule("a")), LOGIN]], False)],
)
def test_a_login_is_credited_to_a_rule_only_while_that_exists(later, is_credited):
    [finding] = [each for each in findings([], rule("a"), *later) if each.place == "acl_binding_rules/a"]
    assert ("may have used the access" in finding.trail) == is_credited


def test_a_restore_names_the_revived_access_which_is_not_undone():
    anonymous = policy("read", name="anonymous")
    found = findings([], [anonymous, token("eve")], [*LOCK_OUT, gone(anonymous), gone(token("eve"))], restore(1))
    revived = [finding for finding in found if "triage.lock-out-undone" in finding.checks]
    assert {action.key[0] for finding in revived for action in finding.actions} == {"anonymous", "eve", "ci"}
    assert {finding.severity for finding in revived} == {"error"}
    assert "undone" not in {finding.outcome for finding in revived}


def test_after_any_restore_a_live_policy_is_not_undone():
    anonymous = policy("read", name="anonymous")
    [finding] = findings([], anonymous, gone(anonymous), restore(1))
    assert finding.outcome != "undone"
    assert "triage.rights-came-and-went" not in finding.checks


@pytest.mark.parametrize(
    ("later", "advises_lock_out"),
    [(LOCK_OUT, False), (LOCK_OUT[:1], True), ([*LOCK_OUT, rule("b", "x in list.groups")], True)],
    ids=["lock-out", "only its name", "a later finding"],
)
def test_the_report_advises_no_second_lock_out(later, advises_lock_out):
    page = snapkit.handout(snapshots([], rule("a"), later)).to_html()
    assert ("consider a lock-out with the runbook lost-token" in page) == advises_lock_out
