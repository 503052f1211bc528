"""Access that is granted in the last snapshot is reported as gained, and never as temporary. Other access is."""

from __future__ import annotations

import re

import pytest

import snapkit
from tests.investigate.triage.builders import gone, policy, put, role, snapshots, token, variable

CLOSED = re.compile(r"revert|temporar|undid|undone|restored earlier|was revoked|only briefly|and then deleted")
POLICIES = [policy("read", name="ro"), policy("write", name="rw"), policy("write", name="rw2")]


def triage(first, *steps):
    return snapkit.triage(*snapshots([*POLICIES, first], *steps))


def capabilities(*names, **fields):
    listed = ", ".join(f'"{name}"' for name in names)
    return put("acl_policies", Name="team", Rules=f'namespace "default" {{ capabilities = [{listed}] }}', **fields)


def rule(selector="", name="rw", id="b1"):
    return put("acl_binding_rules", ID=id, AuthMethod="sso", BindType="policy", BindName=name, Selector=selector)


def method(keys="a", audiences=""):
    config = {"JWTValidationPubKeys": list(keys), "BoundAudiences": list(audiences)}
    return put("acl_auth_methods", Name="sso", Type="JWT", Config=config)


#: The narrower and the wider version of an object.
PAIRS = {
    "policy": (policy("read"), policy("write")),
    "policy that only reads": (capabilities("list-jobs"), capabilities("list-jobs", "read-logs")),
    "workload of a policy": (policy("write"), policy("write", JobACL={"Namespace": "default", "JobID": "web"})),
    "role": (role("ro"), role("ro", "rw")),
    "role with another policy": (role("ro"), role("rw")),
    "token": (token("bob", "ro"), token("bob", "ro", "rw")),
    "target of a binding rule": (rule(name="ro"), rule(name="rw")),
    "alternative in a selector": (rule("a in list.g"), rule("a in list.g or b in list.g")),
    "term in a selector": (rule("a in list.g and b in list.g"), rule("a in list.g")),
    "pattern in a selector": (rule("a in list.g"), rule('a in list.g or value.email matches "@guest"')),
    "no selector": (rule("a in list.g"), rule()),
    "key of an auth method": (method("a"), method("ab")),
    "audience of an auth method": (method(audiences="x"), method()),
}


def assert_is_gained(found, snapshot):
    [finding] = found.finding_list
    assert CLOSED.findall(found.to_text(details=True) + finding.also) == []
    assert finding.outcome == "no later change seen"
    assert finding.start.snapshot == snapshot
    return finding


@pytest.mark.parametrize("name", PAIRS)
def test_access_that_was_removed_and_given_back(name):
    narrow, wide = PAIRS[name]
    finding = assert_is_gained(triage(wide, narrow, wide), 2)
    assert finding.severity == "warning"
    assert len(finding.entries) == 2
    assert "triage.rights-put-back" not in finding.checks


@pytest.mark.parametrize("name", PAIRS)
def test_access_that_was_granted_removed_and_granted_again(name):
    narrow, wide = PAIRS[name]
    assert assert_is_gained(triage(narrow, wide, narrow, wide), 3).severity == "warning"


@pytest.mark.parametrize("name", PAIRS)
def test_access_that_is_gone_was_temporary(name):
    narrow, wide = PAIRS[name]
    [finding] = triage(narrow, wide, narrow).finding_list
    assert finding.outcome == "undone"
    assert ("triage.rights-put-back" in finding.checks) == (name != "token")


@pytest.mark.parametrize(
    "steps",
    [
        [role("ro"), role("ro", "rw"), role("ro"), role("ro", "rw2")],
        [policy("write"), policy("read"), capabilities("list-jobs", "read-job", "alloc-exec")],
        [capabilities("read-logs"), capabilities("alloc-exec"), capabilities("read-logs"), capabilities("alloc-exec")],
        [policy("write"), gone(policy("write")), policy("write")],
    ],
    ids=["other policy", "one capability", "second exchange", "deleted"],
)
def test_access_that_returns_in_another_form(steps):
    assert_is_gained(triage(*steps), len(steps) - 1)


@pytest.mark.parametrize(
    "steps",
    [
        [role("ro"), role("ro", "rw", "rw2"), role("ro", "rw2")],
        [capabilities("read-job"), capabilities("read-job", "alloc-exec", "read-fs"), capabilities("alloc-exec")],
        [token("bob", "ro"), token("bob", "ro", "rw"), token("bob", "rw")],
    ],
)
def test_a_partial_reversion_undoes_nothing(steps):
    [finding] = triage(*steps).finding_list
    assert (finding.start.snapshot, finding.outcome) == (1, "changed again")


def assert_was_temporary(found, check="triage.rights-put-back"):
    [finding] = [finding for finding in found.finding_list if finding.check == check]
    assert (finding.start.snapshot, finding.severity) == (1, "warning")
    return finding


def still_allowed(finding):
    lines = [line for line in finding.difference.splitlines() if line.startswith("Still allowed")]
    assert all(line in finding.what for line in lines)
    return lines


@pytest.mark.parametrize(
    ("original", "escalated"),
    [
        (policy("read"), put("acl_policies", Name="team", Rules='operator { policy = "write" }')),
        (capabilities("alloc-exec"), capabilities("read-logs")),
        (role("ro"), role("nodes")),
        (token("bob", "ro"), token("bob", "nodes")),
        (rule("a in list.g"), rule("evil in list.g")),
        (method("a"), method("b")),
    ],
)
def test_an_overwritten_object_that_is_restored_had_temporary_access(original, escalated):
    nodes = put("acl_policies", Name="nodes", Rules='node { policy = "write" }')
    [finding] = snapkit.triage(*snapshots([*POLICIES, nodes, original], escalated, original)).finding_list
    assert (finding.start.snapshot, finding.outcome, finding.end.snapshot) == (1, "undone", 2)
    assert finding.difference.endswith("Access that this change removed is granted again.")
    assert still_allowed(finding) == []


def test_a_revert_names_the_part_of_the_access_that_returns():
    steps = policy("read"), policy("write", "*"), policy("read"), policy("write")
    finding = assert_was_temporary(triage(*steps))
    assert len(finding.entries) == 3
    [line] = still_allowed(finding)
    assert "in namespace default: write access" in line


def test_the_revert_of_a_later_grant_does_not_hide_an_earlier_one():
    kept = capabilities("read-job", "alloc-exec")
    [finding] = triage(capabilities("read-job"), kept, policy("write"), kept).finding_list
    assert (finding.check, finding.start.snapshot) == ("triage.rights-put-back", 2)
    [line] = still_allowed(finding)
    assert "run commands" in line


def test_a_gain_is_shown_with_the_removal_before_it():
    [finding] = triage(role("ro"), role("ro", "rw"), role("ro"), role("ro", "rw2")).finding_list
    assert len(finding.entries) == 3


def test_a_narrower_successor_does_not_hide_a_deleted_policy():
    found = triage(role("ro"), policy("write"), gone(policy("write")), policy("read"))
    [line] = still_allowed(assert_was_temporary(found, "triage.rights-came-and-went"))
    assert "read access" in line


@pytest.mark.parametrize(("old", "new"), [("staff in list.g", None), ("", None), ("a in list.g", "b in list.g")])
def test_another_rule_for_the_same_policy_does_not_hide_a_deleted_one(old, new):
    guest = rule("guest in list.g", id="b2")
    later = [rule(new, id="b3")] if new else []
    finding = assert_was_temporary(triage(rule(old), guest, gone(guest), *later), "triage.rights-came-and-went")
    assert finding.outcome == "undone"
    assert still_allowed(finding) == []


@pytest.mark.parametrize(
    ("first", "second"),
    [
        ("(a in list.g or b in list.g) and x in list.g", "(a in list.g or b in list.g or c in list.g) and x in list.g"),
        ("a in list.g and x in list.g", "(a in list.g or b in list.g) and x in list.g"),
        ('value.team matches "a"', 'value.team matches "a|b"'),
    ],
)
def test_a_selector_with_parentheses_or_a_pattern_is_widened_again(first, second):
    found = triage(rule(first), rule(second), rule(first), rule(second))
    [finding] = found.finding_list
    assert finding.outcome != "undone"
    assert "No later change removes it again." in finding.entries[-1].details[-1]


def test_a_shared_finding_has_the_escalation_of_each_object():
    def roles(name):
        return [put("acl_roles", ID=id, Name=id, Policies=[{"Name": name}]) for id in "abc"]

    found = snapkit.triage(*snapshots([*POLICIES, *roles("ro")], roles("rw"), roles("ro")))
    [finding] = found.finding_list
    assert sorted(action.key[0] for action in finding.actions) == list("aabbcc")
    assert len(found.lines) == 1
    assert finding.displayed_actions == set(finding.actions)
    assert finding.outcome == "undone"


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (policy("write"), policy("write")),
        (role("rw"), put("acl_roles", ID="r2", Name="ops", Policies=[{"Name": "rw"}])),
        (rule(), rule(id="b2")),
        (method(), method()),
    ],
    ids=["policy", "role", "binding rule", "auth method"],
)
def test_an_object_that_exists_again_did_not_come_and_go(first, second):
    found = triage(policy("read", name="other"), first, gone(first), second)
    assert found.finding_list
    assert CLOSED.findall(found.to_text(details=True)) == []
    assert "undone" not in {finding.outcome for finding in found.finding_list}


@pytest.mark.parametrize(("path", "severity"), [("*", "warning"), ("app/*", "note")])
def test_a_role_that_may_now_read_all_variables_is_a_warning(path, severity):
    rules = f'namespace "pci" {{ variables {{ path "{path}" {{ capabilities = ["read"] }} }} }}'
    start = [*POLICIES, put("acl_policies", Name="secrets", Rules=rules), role("ro")]
    [finding] = snapkit.triage(*snapshots(start, role("ro", "secrets"))).finding_list
    assert (finding.check, finding.severity) == ("triage.role-sees-more", severity)
    assert ("all variables in namespace pci" in finding.difference) == (path == "*")


def test_a_recreated_variable_is_dated_at_its_deletion():
    [finding] = triage(variable(a="1"), gone(variable()), variable(a="1")).finding_list
    assert (finding.start.verb, finding.end.verb) == ("deleted", "created")
