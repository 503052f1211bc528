"""What the summary says after a lock-out, and what later runs list. A served snapshot stands for the cluster."""

import json
import os
import re
from pathlib import Path

import pytest

import snapkit
from snapkit import Client
from snapkit.runbooks.verdict import Table
from tests.restore.restoring import CONFIRM, THURSDAY
from tests.runbooks.lock_out.responder import (
    READS_NODES,
    READS_VARIABLES,
    answer_with,
    before_lock_out,
    new_secret,
    obey,
    put_policy,
    rows_of,
)
from tests.runbooks.running import run_cells

pytestmark = [pytest.mark.essential, pytest.mark.usefixtures("operator")]
BASELINE = "baseline.snap"
LIST = "List what to rotate"
FULL = f"{READS_VARIABLES}\n{READS_NODES}"


@pytest.fixture
def admin(operator, monkeypatch):
    answer_with(monkeypatch, obey)
    with snapkit.serve(THURSDAY) as cluster:
        monkeypatch.setenv("NOMAD_TOKEN", cluster.token)
        yield Client(cluster.address, token=cluster.token)


def run_all(admin, leaked="management", accepted=()):
    given = {"address": admin.address, "confirm": CONFIRM, "work": "work", "baseline": BASELINE}
    return run_cells("lost-token", **given, leaked=leaked, accepted=accepted)


def missing_tokens(run):
    """Return the summary's sentences on each token that is not back, by its name."""
    states = [state for _, state in rows_of(run.finish(), "State")]
    return {match[1]: state for state in states if (match := re.match(r"NOT back(?: yet)?: token (.*?) \(", state))}


def to_review(run):
    tables = [each for each in run.verdicts[LIST].details if isinstance(each, Table) and "to review" in each.title]
    return sorted(row[0].partition(" (")[0] for table in tables for row in table.rows)


def add_rule(client, selector):
    rule = {"AuthMethod": "ci", "BindType": "management", "Selector": selector}
    return client.put("/v1/acl/binding-rule", rule).value


def selectors(client):
    rules = client.get("/v1/acl/binding-rules").value
    return {client.get(f"/v1/acl/binding-rule/{rule['ID']}").value["Selector"] for rule in rules}


def test_a_passed_check_states_its_condition_and_what_is_not_revoked(admin):
    admin.save(BASELINE)
    own = run_all(admin).client
    for allocation in own.get("/v1/allocations", namespace="*").value:
        own.put(f"/v1/allocation/{allocation['ID']}/stop", {}, namespace=allocation["Namespace"])
    summary = run_all(admin).finish()
    assert summary.status == "ok"
    assert "only while strangers can't reach the servers' RPC port" in summary.text
    assert "introduction tokens" in dict(rows_of(summary, "State"))["Not revoked"]
    assert summary.details[0].always_open
    assert "verify_server_hostname" in str(summary.todo)
    assert "max_identity_ttl" in str(summary.todo)


def test_the_summary_names_each_token_that_is_not_back_and_counts_logins(admin):
    lifetime = admin.get("/v1/acl/auth-method/ci").value["MaxTokenTTL"]
    daily = [f"daily-{number}" for number in range(7)]
    for name in daily:
        new_secret(admin, name, "ops-read", ExpirationTTL=lifetime)
    new_secret(admin, "useless", "no-such-policy")
    admin.save(BASELINE)
    for _ in range(2):
        new_secret(admin, "JWT-ci", "ops-read", ExpirationTTL=lifetime)
    new_secret(admin, "JWT-ci", "ops-read", ExpirationTTL="23h")
    new_secret(admin, "planted")
    new_secret(admin, "planted-daily", ExpirationTTL="23h")

    run = run_all(admin)
    missing = missing_tokens(run)
    assert missing.keys() == {*daily, "shop deployer", "useless", "JWT-ci", "planted", "planted-daily"}
    assert all("issue it again" in state.lower() for state in missing.values())
    assert {name for name, state in missing.items() if "only if" in state} == {"JWT-ci", "planted", "planted-daily"}
    assert "2 tokens from logins" in repr(run.finish())

    new_secret(run.client, "daily-0", "ops-read", ExpirationTTL="23h")
    assert missing_tokens(run_all(admin)).keys() == missing.keys() - {"daily-0"}


@pytest.mark.parametrize("baseline", [BASELINE, ""])
def test_the_summary_names_them_without_the_way_back(admin, baseline):
    admin.save(BASELINE)
    run = before_lock_out(admin.address, os.environ["NOMAD_TOKEN"], "work")
    run.lock_out()
    run.check_lock_out(baseline)
    assert {"pager", "Bootstrap Token"} <= missing_tokens(run).keys()


def test_a_later_run_lists_what_others_wrote_and_the_secrets(admin):
    put_policy(admin, "returns", FULL, job="none")
    put_policy(admin, "reduced", FULL, job="node-exporter")
    put_policy(admin, "widened", READS_NODES, job="other")
    admin.save(BASELINE)
    put_policy(admin, "widened", FULL, job="other")
    own = run_all(admin).client

    run = run_all(admin)
    assert to_review(run) == ["widened"]
    assert run.list_secrets("management").todo == ()
    secrets = [each for each in run.verdicts[LIST].details if isinstance(each, Table) and "to rotate" in each.title]
    assert secrets
    assert not any(table.collapsed for table in secrets)

    new_secret(own, "pager")
    put_policy(own, "returns", 'operator { policy = "write" }', job="none")
    rule = add_rule(own, "value.a == b")
    assert to_review(run_all(admin)) == sorted([rule["ID"], "pager", "returns", "widened"])


def test_a_damaged_record_does_not_delay_the_list(admin):
    Path("work").mkdir()
    Path("work/lock-out.json").write_text(json.dumps({"schema": "snapkit.lock-out/1"}))
    run = snapkit.LostToken(address=admin.address, work="work")
    run.regain_access()
    assert run.list_secrets("management").status == "warning"


def test_tokens_are_reviewed_only_if_the_leaked_one_may_have_created_them(admin):
    put_policy(admin, "reader", READS_NODES)
    put_policy(admin, "demoted", 'operator { capabilities = ["snapshot-save"] }')
    new_secret(admin, "reader", "reader")
    new_secret(admin, "demoted", "demoted")
    admin.save(BASELINE)
    new_secret(admin, "newer")

    run = run_all(admin, leaked="reader")
    assert to_review(run) == []
    assert "not finished" not in run.finish().text
    put_policy(admin, "demoted", READS_NODES)
    assert to_review(run_all(admin, leaked="demoted")) == ["demoted", "newer"]


def test_a_short_id_accepts_a_binding_rule_unless_it_is_unclear(admin):
    changed = add_rule(admin, "value.a == old")
    admin.save(BASELINE)
    admin.put(f"/v1/acl/binding-rule/{changed['ID']}", changed | {"Selector": "value.a == widened"})
    new = add_rule(admin, "value.a == new")
    edited = add_rule(admin, "value.a == first")
    admin.put(f"/v1/acl/binding-rule/{edited['ID']}", edited | {"Selector": "value.a == second"})

    unclear = [changed["ID"][:8], edited["ID"][:8], "abcdef01"]
    run = run_all(admin, accepted=[new["ID"][:8], *unclear])
    assert {each for each in selectors(run.client) if each.startswith("value.a ")} == {"value.a == new"}
    for title in ("Check the lock-out", "Bring back access"):
        notes = [each for each in run.verdicts[title].details if "accepts nothing" in str(each)]
        assert [note.split("`")[1] for note in notes] == sorted(unclear)

    run = run_all(admin, accepted=f"{new['ID'][:8]},{changed['ID'][:8]}@{changed['ModifyIndex']}")
    assert {"value.a == new", "value.a == old"} <= selectors(run.client)
    assert rows_of(run.verdicts["Check the lock-out"], "Not accounted for") == []
