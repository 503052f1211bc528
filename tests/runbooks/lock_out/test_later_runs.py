"""What the summary says after a lock-out, and what later runs list. A served snapshot stands for the cluster."""

import json
import os
import re
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

import snapkit
from snapkit import Client
from snapkit.runbooks.steps.lost_token import lock_out_step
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
    stop_allocations,
    token_names,
)
from tests.runbooks.running import run_cells

pytestmark = pytest.mark.usefixtures("operator")
BASELINE = "baseline.snap"
LIST = "List what to rotate"
SAVES = 'operator { capabilities = ["snapshot-save"] }'
READS_JOBS = 'namespace "empty" { policy = "read" }'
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


def delete_token(client, name):
    (token,) = (token for token in client.get("/v1/acl/tokens").value if token["Name"] == name)
    client.delete(f"/v1/acl/token/{token['AccessorID']}")


def reviews_newer_token(admin, baseline=BASELINE):
    new_secret(admin, "newer")
    run = snapkit.LostToken(address=admin.address, work="work", baseline=baseline, backup=BASELINE)
    run.regain_access()
    run.list_secrets("leaked")
    return "newer" in to_review(run)


def add_rule(client, selector):
    rule = {"AuthMethod": "ci", "BindType": "management", "Selector": selector}
    return client.put("/v1/acl/binding-rule", rule).value


def selectors(client):
    rules = client.get("/v1/acl/binding-rules").value
    return {client.get(f"/v1/acl/binding-rule/{rule['ID']}").value["Selector"] for rule in rules}


def test_a_passed_check_claims_only_what_it_has_tried(admin):
    admin.save(BASELINE)
    stop_allocations(run_all(admin).client)
    run = run_all(admin)
    assert "may store" not in repr(run.verdicts)
    assert "The list omits job files" in repr(run.verdicts[LIST])
    summary = run.finish()
    assert summary.status == "ok"
    assert "does not prove that the intruder is out, or that new secrets are safe" in summary.text
    state = dict(rows_of(summary, "State"))
    assert re.match(r"The servers reject the old ACL tokens \(\d+ tried\)", state["Old tokens"])
    assert "everything else that has leaked still works" in state["Not revoked"]
    assert summary.details[0].always_open
    assert run.verdicts["Check the lock-out"].todo[0].startswith("Restart every agent")
    assert "Restart every agent" in str(summary.todo).partition("Rotate")[0]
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
    assert all("issue it again" in missing[name].lower() for name in missing.keys() - {"shop deployer"})
    assert {name for name, state in missing.items() if "only if" in state} == {"JWT-ci", "planted", "planted-daily"}
    assert "2 tokens with the name and the lifetime of a login" in repr(run.finish())

    new_secret(run.client, "daily-0", "ops-read", ExpirationTTL="23h")
    assert missing_tokens(run_all(admin)).keys() == missing.keys() - {"daily-0"}


@pytest.mark.parametrize("baseline", [BASELINE, ""])
def test_the_summary_names_them_without_the_way_back(admin, baseline):
    admin.save(BASELINE)
    run = before_lock_out(admin.address, os.environ["NOMAD_TOKEN"], "work")
    run.lock_out()
    run.check_lock_out(baseline)
    missing = missing_tokens(run)
    assert {"pager", "Bootstrap Token"} <= missing.keys()
    assert not any(words in missing["pager"] for words in ("not in the baseline", "Accept it"))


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
    assert re.search(r"Restart the agent of each client.*procedures.md#restart-an-agent", str(run.finish().todo))
    put_policy(admin, "demoted", READS_NODES)
    assert to_review(run_all(admin, leaked="demoted")) == ["demoted", "newer"]


@pytest.mark.runs("ci", cases=2)
@pytest.mark.parametrize("event", ["nothing", "role", "policy", "no role", "no policy", "no token"])
def test_tokens_are_reviewed_if_the_leaked_one_may_have_had_other_permissions(admin, event):
    put_policy(admin, "nodes", READS_NODES)
    put_policy(admin, "saves", SAVES)
    role = admin.put("/v1/acl/role", {"Name": "team", "Policies": [{"Name": "nodes"}]}).value
    admin.put("/v1/acl/token", {"Name": "leaked", "Type": "client", "Roles": [{"ID": role["ID"]}]})
    admin.save(BASELINE)
    path = f"/v1/acl/role/{role['ID']}"
    if event == "role":
        admin.put(path, role | {"Policies": [{"Name": "saves"}]})
        admin.put(path, role)
    elif event == "policy":
        put_policy(admin, "nodes", SAVES)
        put_policy(admin, "nodes", READS_NODES)
    elif event == "no role":
        admin.delete(path)
    elif event == "no policy":
        admin.delete("/v1/acl/policy/nodes")
    elif event == "no token":
        delete_token(admin, "leaked")
    assert reviews_newer_token(admin) == (event != "nothing")


@pytest.mark.parametrize("baseline", [BASELINE, ""])
def test_only_a_chosen_baseline_vouches_for_an_earlier_change(admin, baseline):
    put_policy(admin, "own", SAVES)
    new_secret(admin, "leaked", "own")
    put_policy(admin, "own", READS_NODES)
    admin.save(BASELINE)
    assert reviews_newer_token(admin, baseline) == (not baseline)


@pytest.mark.runs("ci", cases=2)
@pytest.mark.parametrize(
    ("rules", "is_reviewed"),
    [
        (READS_JOBS, False),
        ('namespace "shop" { policy = "read" }', True),
        ('namespace "empty" { variables { path "ci/*" { capabilities = ["read"] } } }', True),
        ('namespace "empty" { capabilities = ["read-logs"] }', True),
        ('namespace "empty" { capabilities = ["dispatch-job"] }', True),
        ('node { policy = "write" }', True),
    ],
)
def test_tokens_are_reviewed_if_the_leaked_one_can_read_a_secret_or_run_something(admin, rules, is_reviewed):
    put_policy(admin, "own", rules)
    new_secret(admin, "leaked", "own")
    admin.save(BASELINE)
    assert reviews_newer_token(admin) == is_reviewed


def test_tokens_are_reviewed_if_a_job_has_a_token_under_a_harmless_name(admin):
    put_policy(admin, "own", READS_JOBS)
    new_secret(admin, "leaked", "own")
    admin.put("/v1/namespace/empty", {"Name": "empty"})
    task = {"Name": "a", "Driver": "docker", "Config": {"image": "a"}, "Meta": {"id": new_secret(admin, "deployer")}}
    job = {"ID": "a", "Name": "a", "Namespace": "empty", "TaskGroups": [{"Name": "a", "Tasks": [task]}]}
    admin.put("/v1/jobs", {"Job": job}, namespace="empty")
    admin.save(BASELINE)
    assert reviews_newer_token(admin)


def test_the_summary_names_the_tokens_that_others_wrote_after_the_lock_out(admin):
    new_secret(admin, "dropped", "ops-read")
    admin.save(BASELINE)
    own = run_all(admin).client
    stop_allocations(own)
    assert "Newer tokens" not in dict(rows_of(run_all(admin).finish(), "State"))

    delete_token(own, "dropped")
    new_secret(own, "issued", "ops-read")
    new_secret(own, "planted")
    run = run_all(admin)
    listed = rows_of(run.verdicts["Check the lock-out"], "Tokens created since")
    assert [(row[0], row[2]) for row in listed] == [("issued", "client"), ("planted", "management")]
    summary = run.finish()
    assert "planted (management), issued (policy ops-read)" in dict(rows_of(summary, "State"))["Newer tokens"]
    assert "has been deleted since" in missing_tokens(run)["dropped"]
    assert "created or changed 2 tokens" in str(summary.todo)
    assert summary.text.startswith("The lock-out has passed its check.")


def test_the_summary_names_tokens_that_were_deleted_earlier_or_only_look_like_logins(admin):
    lifetime = admin.get("/v1/acl/auth-method/ci").value["MaxTokenTTL"]
    put_policy(admin, "saves", SAVES)
    new_secret(admin, "cron", "saves")
    new_secret(admin, "JWT-ci", "saves", ExpirationTTL=lifetime)
    new_secret(admin, "JWT-ci", ExpirationTTL=lifetime)
    admin.save(BASELINE)
    delete_token(admin, "cron")

    run = run_all(admin, accepted=["cron"])
    rows = [(subject, state.partition(". ")[0]) for subject, state in rows_of(run.finish(), "State")]
    assert ("Backups", "NOT back: token cron (policy saves)") in rows
    assert ("Backups", "NOT back: token JWT-ci (policy saves)") in rows
    assert ("Other access", "NOT back: token JWT-ci (management)") in rows
    assert "cron" not in token_names(run.client)
    new_secret(run.client, "cron", "saves")
    assert "cron" not in missing_tokens(run_all(admin))


def test_the_runbooks_own_tokens_are_not_missed_but_their_namesakes_are(admin, monkeypatch):
    monkeypatch.setenv("NOMAD_TOKEN", new_secret(admin, "leaked"))
    admin.save(BASELINE)
    new_secret(admin, "on-call", "ops-read")
    run = run_all(admin, leaked="leaked")
    assert "Created the token" in run.verdicts["Create your own token"].text
    assert "on-call (management)" not in str(rows_of(run.finish(), "State"))
    assert "on-call" in missing_tokens(run)

    monkeypatch.setattr(lock_out_step, "ask_question", lambda *_: "lock out")
    states = str(rows_of(run_all(admin).finish(), "State"))
    assert "on-call (management)" not in states
    assert "token lock-out" not in states


def test_a_policy_that_was_widened_after_its_return_is_not_listed_as_back(admin):
    put_policy(admin, "scaler", FULL, job="none")
    admin.save(BASELINE)
    put_policy(run_all(admin).client, "scaler", SAVES, job="none")
    verdict = run_all(admin).verdicts["Bring back access"]
    assert "policy scaler" not in [row[0] for row in rows_of(verdict, "Back")]
    assert [row[0] for row in rows_of(verdict, "Changed since")] == ["policy scaler"]


def test_nobody_is_told_to_issue_a_token_again_that_had_expired(admin, monkeypatch):
    new_secret(admin, "expired", "ops-read", ExpirationTTL="1m")
    admin.save(BASELINE)
    later = datetime.now(UTC) + timedelta(minutes=2)
    with snapkit.open(BASELINE) as state:
        monkeypatch.setattr(type(state.meta), "created", property(lambda _: later))
    monkeypatch.setattr(snapkit.LostToken, "now", later)
    assert missing_tokens(run_all(admin))["expired"].endswith("It had expired before the lock-out.")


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
