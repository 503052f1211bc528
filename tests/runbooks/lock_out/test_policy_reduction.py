"""A reduced policy keeps its variables, and never allows anything that the original did not."""

import json

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from snapkit._internal.model.acl import AttachedTasks, Policy
from snapkit._internal.model.policy_parser import UNLABELLED, parse_rules
from snapkit.analysis.access.acl import Acl, variable
from snapkit.runbooks.steps.lost_token.policy_reduction import is_way_in, reduced
from tests.runbooks.lock_out.responder import READS_NODES, READS_VARIABLES

NAMES = ("prod", "pro*", "*", "dev")
PATHS = ("a", "a/*", "*", "a/b")


def policy_of_job(rules, name="p"):
    return Policy(Name=name, Rules=rules, JobACL=AttachedTasks(Namespace="shop"))


def block(template, *choices):
    return st.builds(template.format, *(st.sampled_from(each) for each in choices))


LEVELS = ("deny", "read", "write")
BLOCKS = st.one_of(
    block('{} "{}" {{ policy = "{}" }}', ("namespace", "node_pool", "host_volume"), NAMES, LEVELS),
    block('namespace "{}" {{ capabilities = ["read-logs", "{}"] }}', NAMES, ("deny", "submit-job")),
    block(
        'namespace "{}" {{ policy = "{}" variables {{ path "{}" {{ capabilities = {} }} }} }}',
        NAMES,
        LEVELS,
        PATHS,
        ("[]", '["deny"]', '["read"]', '["write", "list"]'),
    ),
    block('{} {{ policy = "{}" }}', list(UNLABELLED), LEVELS),
    block('operator {{ capabilities = ["{}"] }}', ("deny", "snapshot-save")),
)
RULES = st.lists(BLOCKS, min_size=1, max_size=4).map("\n".join)


def allowed(*rules):
    acl = Acl(map(parse_rules, rules))
    names = ["", "prod", "production", "dev", "other"]
    names += [variable(namespace, path) for namespace in names for path in ("a", "a/b", "a/c", "z")]
    permissions = set()
    for scope, grants in acl.grants.items():
        for name in names:
            permissions |= {(scope, name, capability) for capability in grants.of(name) - {"deny"}}
    return permissions


@settings(derandomize=True, max_examples=200, deadline=None)
@given(RULES, RULES)
def test_it_allows_nothing_new_with_any_other_policy(rules, other):
    reduction = reduced(policy_of_job(rules))
    assert allowed(reduction.Rules, other) <= allowed(rules, other)
    assert allowed(reduction.Rules) == {each for each in allowed(rules) if each[0] == "variable"}
    assert not is_way_in(reduction)


@pytest.mark.parametrize("path", ['a"b', "${a}\\n", "${", "é\ue123\n"])
def test_a_path_stays_text(path):
    rules = json.dumps(
        {"namespace": {"a": {"policy": "read", "variables": {"path": {path: {"capabilities": ["list"]}}}}}}
    )
    (namespace,) = parse_rules(reduced(policy_of_job(rules)).Rules)["Namespaces"]
    assert namespace["Variables"]["Paths"] == [{"PathSpec": path, "Capabilities": ["list"]}]


@pytest.mark.parametrize(
    ("rules", "expected"),
    [
        (READS_VARIABLES, False),
        (READS_VARIABLES.replace("*", "/old"), False),
        ('node { policy = "deny" }', False),
        (READS_NODES, True),
        ("not { known", True),
    ],
)
def test_a_jobs_policy_is_a_way_in_only_if_it_may_grant_more_than_variables(rules, expected):
    assert is_way_in(policy_of_job(rules)) == expected
    assert not is_way_in(Policy(Name="p", Rules=rules, JobACL=AttachedTasks()))


def test_anonymous_and_unreadable_rules_can_only_be_deleted():
    assert reduced(policy_of_job(READS_VARIABLES, "anonymous")) is None
    assert reduced(policy_of_job("not { known")) is None
