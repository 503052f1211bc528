"""What a change of rules now allows and no longer allows."""

from itertools import product

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

import snapkit
from snapkit._internal.model.policy_parser import parse_rules
from snapkit._internal.schema.codec import pack
from snapkit.analysis.access.acl import Acl, matches, variable
from snapkit.analysis.access.capability_words import activities
from snapkit.analysis.access.holder_changes import holder_changes
from snapkit.analysis.access.overlaps import overlap
from snapkit.analysis.access.permission_changes import compare_acls, compare_policies
from snapkit.analysis.access.scopes import EQUIVALENT, MANAGEMENT, SCOPES
from snapkit.analysis.access.who import rights_changes
from tests.analysis.access.policy_rules import BLOCKS, NAMESPACES, OTHERS, PATHS, namespace
from tests.support import samples


def acl(rules):
    return Acl([parse_rules(rules)])


def snapshot(rules, namespaces=NAMESPACES, **token):
    tables = {
        "namespaces": [{"Name": name} for name in namespaces],
        "acl_policies": [{"Name": "p", "Rules": rules}],
        "acl_tokens": [{"AccessorID": "t", "Type": "client", "Policies": ["p"], **token}],
    }
    return snapkit.open(samples.archive(tables))


WRITE = namespace("*", "write")
SHARED = namespace("shop", paths={"shared/*": ["read"]})
CASES = {
    "a read rule is removed": (
        WRITE + namespace("pay", "read"),
        WRITE,
        ["P now allows submitting jobs, and running commands in allocations, in namespace pay."],
    ),
    "a deny rule is removed": (
        WRITE + namespace("pay", "deny"),
        WRITE,
        ["P now allows seeing and submitting jobs, and running commands in allocations, in namespace pay."],
    ),
    "a read rule is added": (
        WRITE,
        WRITE + namespace("pay", "read"),
        ["P no longer allows submitting jobs, or running commands in allocations, in namespace pay."],
    ),
    "a wildcard with an exception": (
        namespace("shop", "read"),
        namespace("*", "read") + namespace("pay", "deny"),
        ["P now allows seeing jobs in all namespaces except pay (instead of only in shop)."],
    ),
    "a path is narrowed": (
        SHARED,
        namespace("shop", paths={"shared/bi/*": ["read"]}),
        ["P no longer allows listing or reading the variables shared/* in namespace shop, except shared/bi/*."],
    ),
    "two wildcards cross": (
        namespace("*", paths={"db/*": ["list"]}) + namespace("shop", paths={"*": ["deny"]}),
        namespace("*", paths={"db/*": ["list"]}),
        [
            "P now allows listing the variables db/* in namespace shop.",
            "P no longer explicitly denies access to all variables in namespace shop.",
        ],
    ),
    "single capabilities": (
        "",
        namespace("shop", capabilities=["csi-list-volume", "csi-mount-volume"]),
        ["P now allows listing and mounting CSI volumes in namespace shop."],
    ),
    "a scope without names": (
        'node { policy = "write" }',
        'node { policy = "read" }',
        ["P no longer allows draining nodes."],
    ),
    "a deny rule for other policies": (
        SHARED,
        SHARED + namespace("pay", "deny"),
        ["P now explicitly denies access to namespace pay."],
    ),
    "a redundant rule": (WRITE + namespace("pay", "write"), WRITE, []),
    "an equivalent capability stays": (
        namespace("shop", capabilities=["read-fs", "read-logs"]),
        namespace("shop", capabilities=["read-fs"]),
        [],
    ),
}


@pytest.mark.parametrize(("before", "after", "expected"), CASES.values(), ids=CASES)
def test_sentences(before, after, expected):
    assert compare_acls(acl(before), acl(after)).sentences("P", None) == expected


def test_every_capability_has_its_own_words():
    for scope in SCOPES.keys() - {MANAGEMENT}:
        phrases = {phrase for each in SCOPES[scope] for phrase in activities(scope, {each}, "x")}
        assert len(phrases) == len(SCOPES[scope]), scope


def test_rules_that_cannot_be_parsed_are_no_loss():
    assert compare_policies(pack({"Rules": WRITE}), pack({"Rules": "namespace {"})) is None


def test_many_wildcards_do_not_multiply():
    first, second = "*a" * 60 + "*", "*b" * 60 + "*"
    patterns = overlap(first, second)
    assert 0 < len(patterns) < 10
    assert all(matches(first, each) and matches(second, each) for each in patterns)


def test_only_rules_that_overlap_are_too_complex(monkeypatch):
    monkeypatch.setattr("snapkit.analysis.access.overlaps.MAX_COMPARISONS", 2_000)
    prefixes, suffixes = (acl("".join(namespace(form % n, "read") for n in range(100))) for form in ("a%d-*", "*-b%d"))
    assert len(compare_acls(Acl(), prefixes).gained) == 100
    change = compare_acls(prefixes, suffixes)
    assert change.too_complex == ("namespace",)
    assert [grant.is_uncertain for grant in change.gained] == [True] * 100, "no gain can hide among them"
    assert change.lines(None)[-1:] == change.caveats()


RULES = st.lists(st.one_of(BLOCKS, BLOCKS, BLOCKS, OTHERS), max_size=3).map("".join)


def described(grants, scope, name, path=""):
    applying = (grant for grant in grants if grant.scope == scope and grant.applies_to(name, path))
    return {capability for grant in applying for capability in grant.capabilities}


@given(RULES, RULES, RULES)
def test_each_direction_agrees_with_rights_changes(common, removed, added):
    before, after = common + removed, common + added
    rows = rights_changes(snapshot(before), snapshot(after), [("policy", "p")])
    rows = list(rows.itertuples())
    change = compare_acls(acl(before), acl(after))
    places = [("node", ""), ("operator", ""), *product(["namespace"], NAMESPACES)]
    directions = (("added", change.gained, acl(before)), ("removed", change.lost, acl(after)))
    for (direction, grants, other), (scope, name) in product(directions, places):
        listed = {row.Capability for row in rows if (row.Change, row.Scope, row.Name) == (direction, scope, name)}
        said = described(grants, scope, name)
        held = other.grants[scope].of(name)
        has_equivalent = {each for each, ways in EQUIVALENT.items() if any(held >= {*way.split()} for way in ways)}
        assert said & listed == listed - {"deny"}
        assert not listed & has_equivalent
        for capability in said - listed:
            assert listed & {*" ".join(EQUIVALENT[capability]).split()}
    lines = change.lines(None)
    assert sum(line.startswith("Now allowed") for line in lines) == len(change.gained)
    assert sum(line.startswith("No longer allowed") or " narrowed from " in line for line in lines) == len(change.lost)


@settings(max_examples=80)
@given(RULES, RULES, RULES)
def test_each_variable_gains_and_loses_what_a_server_decides(common, removed, added):
    before, after = acl(common + removed), acl(common + added)
    change = compare_acls(before, after)
    for name, path in product(NAMESPACES, PATHS):
        was, now = (each.grants["variable"].of(variable(name, path)) - {"deny"} for each in (before, after))
        assert described(change.gained, "variable", name, path) == now - was
        assert described(change.lost, "variable", name, path) == was - now


@pytest.mark.parametrize(
    ("later", "expected"),
    [
        ({"rules": WRITE, "namespaces": [*NAMESPACES, "new"]}, 'A wildcard rule also covers the new namespace "new".'),
        ({"rules": WRITE, "Type": "management"}, "Now allowed: everything (management access)"),
        ({"rules": "namespace {"}, "The permissions are unknown in "),
    ],
    ids=["new namespace", "management", "unparsable"],
)
def test_changes_of_a_token_that_are_no_loss(later, expected):
    [change] = holder_changes(snapshot(WRITE), snapshot(**later), [("token", "t")], {})
    assert change.details[0].startswith(expected)
    assert ("have the same rules" in change.sentence) == ("namespaces" in later)
    assert not any(line.startswith("No longer") for line in change.details)
