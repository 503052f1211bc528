"""Logins, trails and replication, on five snapshots of two federated regions of Nomad 1.11.3.

Five people log in each day, two of them under one token name. Mara's logins recreate the deleted policy `vendor-sync`
with more rights, give guests management access, and register `shop/helper`. The forgotten token `vendor` then changes
`finance/ledger`, and a guest changes `finance/payout`. The token `west-local` is created in the secondary region.
"""

from __future__ import annotations

import lzma

import pytest

import snapkit
from snapkit.investigate.triage.whom_to_ask import questions
from tests.investigate.triage.builders import MINER, env, gone, job, policy, put, role, secret_of, snapshots, token
from tests.investigate.triage.recorded_incidents import days
from tests.support.samples import GO_TIME

EAST, WEST = days("logins/east"), days("logins/west")


def log_of(files, folder):
    (folder / "raft.db").write_bytes(lzma.decompress(files[0].with_name("raft.db.xz").read_bytes()))
    return folder


def triage(*steps):
    return snapkit.triage(*snapshots(*steps))


def login(accessor, name, *policies):
    return token(accessor, *policies, Name=name, ExpirationTime=GO_TIME)


def followed(finding):
    return [(row.relation, row.line.place) for row in finding.follow_ups]


@pytest.mark.parametrize("has_log", [False, True])
def test_logins_are_no_finding_and_a_returning_policy_has_gained(has_log, tmp_path):
    found = snapkit.triage(EAST, log=log_of(EAST, tmp_path) if has_log else None)
    by_place = {finding.place: finding for finding in found.finding_list}
    assert [place for place in by_place if place.startswith("acl_tokens")] == []
    assert by_place["acl_policies/vendor-sync"].checks == ("triage.policy-wider",)
    assert by_place["acl_policies/vendor-sync"].difference.startswith("Now allowed in namespace finance: submit jobs\n")
    assert found.finding_list[0].difference.splitlines()[0] == 'Added to the selector: or "guests" in list.groups'
    assert found.lacks_authors != has_log


def test_the_roles_of_a_login_are_listed_by_name():
    rows = snapkit.rotation_list(EAST).query("Label == 'sso-pia'")
    assert set(rows["What"]) == {"roles shop"}


def test_an_expiring_twin_of_a_permanent_token_is_a_finding():
    [finding] = triage([], login("twin", "root")).finding_list
    assert finding.check == "triage.management-token-twin"


@pytest.mark.parametrize(("level", "has_lost"), [("read", True), ("write", False)])
@pytest.mark.parametrize("has_snapshot_between", [False, True])
def test_a_returning_policy_has_lost_only_what_it_lacks(level, has_lost, has_snapshot_between):
    deletion = gone(policy("write"))
    steps = [deletion, policy(level)] if has_snapshot_between else [[deletion, policy(level)]]
    checks = {check for finding in triage(policy("write"), *steps).finding_list for check in finding.checks}
    assert ("triage.policy-narrower" in checks) == has_lost
    assert ("triage.policy-wider" in checks) == has_snapshot_between


def test_a_role_that_returns_with_another_id_has_gained():
    wider = put("acl_roles", ID="r2", Name="ops", Policies=[{"Name": "team"}, {"Name": "more"}])
    start = [policy("write"), policy("write", "pci", "more"), role("team")]
    assert [finding.check for finding in triage(start, gone(role()), wider).finding_list] == ["triage.role-changed"]


def test_an_urgent_finding_leads_to_other_logins_and_to_the_use_of_the_access(tmp_path):
    log = log_of(EAST, tmp_path)
    found = snapkit.triage(EAST, log=log)
    urgent, *others = found.finding_list
    rows = followed(urgent)
    assert 'Token "sso-guest7 (ea6291a3)" was created' in urgent.follow_ups[2].line.what
    assert rows[:2] + rows[3:] == [
        ("same login name", "acl_policies/vendor-sync"),
        ("with other access", "jobs/finance/ledger"),
        ("with that access", "variables/finance/payout"),
        ("same login name", "jobs/shop/helper"),
    ]
    assert not any(finding.follow_ups for finding in others)
    assert "finance/ledger" in found.findings["Trail"][0]
    assert "finance/ledger" in found.to_text(details=False).partition("\n2. ")[0]
    assert "finance/ledger" in snapkit.handout(EAST, log=log).to_html().partition('title="Warning"')[0]


@pytest.mark.parametrize(("name", "count"), [("OIDC-okta", 0), ("okta-bob", 1)])
def test_the_default_name_of_logins_identifies_nobody(name, count):
    start = [put("acl_auth_methods", Name="okta", Type="OIDC"), login("a", name, "p"), login("b", name, "p")]
    urgent = triage(start, [job("plain", by="a"), job(by="b", sh=MINER)]).finding_list[0]
    assert followed(urgent) == [("same login name", "jobs/default/plain")] * count


def test_a_grant_explains_only_later_writes_in_its_namespace():
    def anonymous_job(name, namespace):
        return job(name, by="anonymous", Namespace=namespace)

    grant = policy("write", "lab", "anonymous")
    steps = [anonymous_job("early", "lab"), grant, anonymous_job("late", "lab"), anonymous_job("other", "shop")]
    assert followed(triage([], steps).finding_list[0]) == [("with that access", "jobs/lab/late")]


@pytest.mark.parametrize(("earlier_namespace", "is_a_use"), [("lab", False), ("shop", True)])
def test_who_did_the_same_before_a_grant_did_not_need_it(earlier_namespace, is_a_use):
    start = [policy("read", "lab"), token("bob", "team", "own"), job("early", by="bob", Namespace=earlier_namespace)]
    grant = policy("write", "*", JobACL={"Namespace": "ops"})
    [finding] = triage(start, grant, job("late", by="bob", Namespace="lab")).finding_list
    assert followed(finding) == [("with that access", "jobs/lab/late")] * is_a_use


def test_a_pipeline_is_not_followed_or_asked():
    releases = [[job(name, config={"image": f"app:1.{day}"}) for name in "ab"] for day in range(4)]
    urgent = triage(*releases, [job("plain"), job(sh=MINER)]).finding_list[0]
    assert urgent.follow_ups == ()
    assert "default/plain" in urgent.trail
    assert "pipeline" in questions({1: urgent})[1,]


def test_an_urgent_finding_that_sets_no_exit_status_says_so():
    exposure = env(KEY=secret_of("root"))
    for found in (triage(exposure, []), triage([], exposure)):
        assert found.worst == "error"
        assert ("exit status is 0" in found.to_text()) == found.ok


@pytest.mark.parametrize("has_log", [False, True])
def test_a_replicated_change_is_a_finding_in_the_secondary_region(has_log, tmp_path):
    found = snapkit.triage(WEST, log=log_of(WEST, tmp_path) if has_log else None)
    assert not found.ok
    assert {finding.check: finding.actions[0].is_replicated for finding in found.finding_list} == {
        "triage.login-grants-management": True,
        "triage.management-token": False,
        "triage.policy-wider": True,
    }
    assert "guests" in found.finding_list[0].difference
    assert sum(len(line.actions) for line in found.lines) == 4
